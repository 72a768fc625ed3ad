"""The chaos runs of the test suite. See README.md."""

import pytest

from tests.harness.scripts import run_script


def run_chaos(options):
    run_script("tests.chaos.run", *options.split())


@pytest.mark.every_build
@pytest.mark.postgres
@pytest.mark.postgres18
def test_short_run():
    run_chaos("--seconds 15 --seed 1")


@pytest.mark.postgres
@pytest.mark.ci
def test_short_run_with_http2():
    run_chaos("--seconds 5 --seed 1 --protocols http2-http2")


@pytest.mark.postgres
@pytest.mark.ci
def test_outcome_probes():
    run_chaos("--seconds 10 --seed 1 --mode ask")


@pytest.mark.needs("pgbouncer")
def test_rotating_pool():
    run_chaos("--seconds 15 --seed 1 --store pgbouncer")


@pytest.mark.ci
def test_upstream_restarts():
    run_chaos("--seconds 4 --seed 1 --mode deploy")


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_upstream_restarts_with_http2():
    run_chaos("--seconds 4 --seed 1 --mode deploy --protocols http2-http2")


@pytest.mark.full
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("store", ["postgres", "sqlite", "failover"])
def test_long_run(store):
    run_chaos(f"--seconds 180 --seed 2 --store {store}")


@pytest.mark.full
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("pair", ["http1-http2", "http2-http1", "http2-http2"])
def test_long_run_with_http2(pair):
    run_chaos(f"--seconds 90 --seed 2 --protocols {pair}")


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_operator_actions():
    run_chaos("--seconds 60 --seed 2 --mode campaign --clients 32")


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_shared_database():
    run_chaos("--seconds 45 --seed 2 --mode shared")
