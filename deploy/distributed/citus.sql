-- Tables for Citus 13. Oncegate does not currently work on Citus; see README.md.
-- The tables are colocated by record ID, so a record's claim, completion and response stay on one worker.
\ir tables.sql
SELECT create_reference_table('generations');
SELECT create_reference_table('log_secret');
SELECT create_distributed_table('records_0', 'id');
SELECT create_distributed_table('responses_0', 'id', colocate_with => 'records_0');
SELECT create_distributed_table('chunks', 'id', colocate_with => 'records_0');
SELECT create_distributed_table('withdrawn', 'id', colocate_with => 'records_0');
SELECT create_distributed_table('requests', 'id', colocate_with => 'records_0');
SELECT create_distributed_table('checkpoints', 'id', colocate_with => 'records_0');
SELECT create_distributed_table('turns', 'entity');
