-- Lists the instances that are running or that stopped without removing their row.
SELECT name, settings_ids, renewed_ms FROM instances;
