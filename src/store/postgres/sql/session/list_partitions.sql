-- Lists the partitions with their nodes, or nothing for a single server. All columns are text.
SELECT schema, host, port, database FROM partition_nodes();
