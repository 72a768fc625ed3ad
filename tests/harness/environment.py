"""Keeps the user's settings away from the tests. support/environment.cpp does the same for the C++ tests."""

import pathlib
import re

# The variables of Oncegate and libpq, which can name the user's store or admin API, and LANGUAGE, which
# translates the messages of other programs.
USER_VARIABLE = re.compile(r"ONCEGATE_.*|PG[A-Z_]+|LANGUAGE")
OWN_VARIABLE = re.compile(r"ONCEGATE_(TEST_.*|BENCH_.*|BIN|OTHER_BIN|EMPTY_CLUSTER|SAVE_STORES|NO_INSTALL"
                          r"|FAULT|SEEDS?|STEP|SECONDS)")
DONE = "ONCEGATE_TEST_ENVIRONMENT_IS_CLEAN"
# No file can exist or be created below /dev/null, even for root.
NO_FILE = "/dev/null/none"
LOOPBACK = "127.0.0.1,127.0.0.0/8,localhost,::1"


def isolate(environment):
    """Changes the mapping `environment`, so that a program that inherits it does not use the user's settings.

    HOME and the proxy's address remain, because downloads need them. A process that a test has started keeps the
    variables that the test gave it."""
    if DONE in environment:
        return
    for name in list(environment):
        if USER_VARIABLE.fullmatch(name) and not OWN_VARIABLE.fullmatch(name):
            del environment[name]
    direct = environment.get("no_proxy") or environment.get("NO_PROXY")
    direct = direct if direct == "*" else ",".join(filter(None, [direct, LOOPBACK]))
    environment.update({
        DONE: "1", "no_proxy": direct, "NO_PROXY": direct, "LC_ALL": "C.UTF-8",
        # These replace ~/.pgpass, ~/.postgresql, ~/.local/state and ~/.curlrc.
        "PGPASSFILE": NO_FILE, "PGSSLROOTCERT": NO_FILE, "PGSSLCERT": NO_FILE, "XDG_STATE_HOME": NO_FILE,
        "CURL_HOME": str(pathlib.Path(__file__).resolve().parent)})
