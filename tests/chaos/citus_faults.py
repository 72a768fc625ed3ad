"""The faults of a Citus cluster. Each function takes a CitusCluster and a Fault, and returns after the recovery.

They run beside the fault schedule, because a shard move has no fixed duration and can wait for a paused proxy."""

from tests.chaos import plan as plans
from tests.harness.waiting import let_time_pass


def _interrupt(begin, seconds, end):
    begin()
    let_time_pass(seconds, "the fault lasts")
    end()


def worker_killed(citus, fault):
    worker = citus.workers[fault.target % len(citus.workers)]
    _interrupt(worker.kill, fault.seconds, worker.start)


def worker_paused(citus, fault):
    worker = citus.workers[fault.target % len(citus.workers)]
    _interrupt(worker.pause, fault.seconds, worker.resume)


def coordinator_killed(citus, fault):
    _interrupt(citus.coordinator.kill, fault.seconds, citus.coordinator.start)


def node_sessions_ended(citus, _):
    for node in citus.nodes:
        node.sql("postgres", "SELECT pg_terminate_backend(pid) FROM pg_stat_activity "
                             "WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()")


def partition_moved(citus, fault):
    """Moves a partition to another worker and back, so that a proxy's outdated placement becomes correct again."""
    schema = f"oncegate_p{fault.target}"
    port = int(citus.sql("SELECT nodeport FROM pg_dist_shard JOIN pg_dist_shard_placement USING (shardid) "
                         f"WHERE logicalrelid = '{schema}.records'::regclass"))
    source = [worker.port for worker in citus.workers].index(port)
    _interrupt(lambda: citus.move_schema(schema, citus.workers[source - 1]), fault.seconds,
               lambda: citus.move_schema(schema, citus.workers[source]))


def worker_added(citus, _):
    worker = citus.add_worker()
    citus.rebalance()
    if citus.sql(f"SELECT count(*) FROM pg_dist_shard_placement WHERE nodeport = {worker.port}") == "0":
        raise AssertionError("the rebalancer moved no shard to the new worker")


ACTIONS = {kind: globals()[kind.replace(" ", "_")] for kind in [*plans.CITUS_FAULTS, *plans.CITUS_GROWTH]}
