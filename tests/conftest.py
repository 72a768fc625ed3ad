"""Implements the markers in pytest.ini, distributes the tests to workers, and cleans up after each file."""

import contextlib
import functools
import gc
import importlib.util
import os
import signal
import sys
import tempfile
import unittest
from xml.etree import ElementTree

import pytest
from xdist.scheduler import LoadScopeScheduling

from tests.harness import processes, time_limits
from tests.harness.cases import OnPostgres
from tests.harness.mounts import enter_mount_namespace
from tests.harness.paths import ROOT
from tests.harness.ports import release_ports
from tests.harness.postgres import remove_shared_postgres
from tests.harness.processes import require_program, spawn, stop_children
from tests.harness.programs import NODE

IS_ISOLATED = "ONCEGATE_TEST_ISOLATED" in os.environ
declared_programs = set()  # The programs in the markers `needs` of all collected tests.


@contextlib.contextmanager
def sub_test(self, msg=None, **parameters):
    """Replaces TestCase.subTest. The first failure ends the test, and its traceback names the subtest.

    pytest alone omits the name. pytest-subtests 0.9 reports the enclosing test as passed, and cannot send arbitrary
    parameters from a worker."""
    try:
        yield
    except unittest.SkipTest as error:
        raise AssertionError("a subtest must not skip, because the later subtests would not run") from error
    except Exception as error:
        error.add_note(f"Subtest: {'' if msg is None else msg} {parameters or ''}"[:1000])
        raise


def pytest_configure():
    os.environ.setdefault("ONCEGATE_BIN", str(ROOT / "build/release/src/oncegate"))
    unittest.TestCase.subTest = sub_test


def uses_postgres(item):
    return item.cls is not None and issubclass(item.cls, OnPostgres)


def needed_programs(item):
    return {program for marker in item.iter_markers("needs") for program in marker.args}


def is_in_default_tier(item):
    markers = {marker.name for marker in item.iter_markers()}
    if markers & {"needs", "full", "manual"}:
        return False
    return "default" in markers or not ("ci" in markers or ("ci_on_postgres" in markers and uses_postgres(item)))


@pytest.hookimpl(tryfirst=True)  # The markers must exist before -m is evaluated.
def pytest_collection_modifyitems(config, items):
    postgres_files = {item.path for item in items if uses_postgres(item)}
    for folder in {item.nodeid.split("/")[0] for item in items}:
        config.addinivalue_line("markers", f"{folder}: is in this folder")
    for item in items:
        folder = item.nodeid.split("/")[0]
        item.add_marker(folder)
        if item.get_closest_marker("full_on_postgres") and uses_postgres(item):
            item.add_marker("full")
        if is_in_default_tier(item):
            item.add_marker("default")
        if folder in ("system", "harness") and not item.get_closest_marker("full"):
            item.add_marker("every_build")
            if item.path in postgres_files:
                item.add_marker("postgres")
        if item.get_closest_marker("isolated") and not IS_ISOLATED:
            item.runtest = functools.partial(run_isolated, item)
    declared_programs.update(*map(needed_programs, items))
    items.sort(key=lambda item: not item.get_closest_marker("early"))
    gc.freeze()  # Otherwise each garbage collection would traverse all test modules and pause the running test.


def run_isolated(item):
    """Runs the test in a new pytest process. A fork is unsafe, because a worker has threads."""
    with tempfile.TemporaryDirectory() as directory:
        report = f"{directory}/report.xml"
        command = [sys.executable, "-B", "-m", "pytest", "-q", "-m", "", "-o", f"cache_dir={directory}",
                   f"--junitxml={report}", f"{item.config.rootpath}/{item.nodeid}"]
        if spawn(command, env={**os.environ, "ONCEGATE_TEST_ISOLATED": "1"}).wait():
            pytest.fail("the test failed in its own process; see the captured output", pytrace=False)
        for skipped in ElementTree.parse(report).iter("skipped"):
            pytest.skip(skipped.get("message"))


def check_needs(item):
    """Fails the test if a program or module that it declares is missing."""
    # CI has all programs, so it would not notice that a test of the default tier has started to use one.
    processes.forbidden_programs = declared_programs if item.get_closest_marker("default") else set()
    for program in sorted(needed_programs(item)):
        require_program(program)
    missing = [f"the Python module {name}" for marker in item.iter_markers("needs")
               for name in marker.kwargs.get("modules", ()) if not importlib.util.find_spec(name)]
    if "node" in needed_programs(item) and not os.path.isdir(f"{NODE}/node_modules"):
        missing.append("the npm packages")
    if missing:
        pytest.fail(f"this test needs {' and '.join(missing)}; {processes.INSTALL_HINT}", pytrace=False)


def pytest_runtest_setup(item):
    check_needs(item)
    time_limits.marker_is_missing = not item.get_closest_marker("timed")
    # Repeat the signal of pytest-timeout, because a test can block again while it handles the first one.
    signal.setitimer(signal.ITIMER_REAL, signal.getitimer(signal.ITIMER_REAL)[0], 60)
    if IS_ISOLATED and item.get_closest_marker("isolated").kwargs.get("mounts") and not enter_mount_namespace():
        pytest.skip("mount namespaces are not permitted")


@pytest.fixture(scope="module", autouse=True)
def _file_resources():
    """Frees the servers, databases and ports of a file, because the worker continues with other files."""
    with contextlib.ExitStack() as cleanups:
        # These run in reverse order. pytest itself ignores unittest.addModuleCleanup.
        for cleanup in (gc.collect, release_ports, stop_children, remove_shared_postgres, unittest.doModuleCleanups):
            cleanups.callback(cleanup)
        yield


@pytest.fixture(scope="class", autouse=True)
def _class_cleanup_errors(request):
    """Reports the errors of addClassCleanup functions, which pytest 7 ignores."""
    yield
    for _, error, _ in getattr(request.cls, "tearDown_exceptions", ()):
        raise error


class Scheduler(LoadScopeScheduling):
    """Sends the tests that share servers to the same worker, in the order of collection."""

    def _split_scope(self, nodeid):
        path, name, *method = nodeid.split("::")
        # A plain function starts its own servers, and so does each class in these folders.
        return f"{path}::{name}" if not method or path.startswith(("differential/", "receipts/")) else path

    def _assign_work_unit(self, node):
        # Since version 3.5, xdist sorts the queue by the number of tests, which would override the marker `early`.
        first = next(scope for scope in map(self._split_scope, self.collection) if scope in self.workqueue)
        self.workqueue.move_to_end(first, last=False)
        super()._assign_work_unit(node)


def pytest_xdist_make_scheduler(config, log):
    return Scheduler(config, log)
