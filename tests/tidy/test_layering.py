"""Checks the include graph of src: layer order, library boundaries, cycles and folder sizes.

A module is a source file together with its header.
"""

import collections
import graphlib
import posixpath
import re
import unittest
from typing import Iterable, Iterator

from tests.tidy.source_tree import CPP, Finding, files, report, read_text

MAX_MODULES_PER_FOLDER = 17

# A layer may include the layers listed here and everything that they may include.
DEPENDENCIES = {
    "base": [],
    "async": ["base"],
    "http": ["base"],
    "core": ["http"],
    "config": ["core"],
    "routing": ["config"],
    "net": ["async"],
    "codec": ["http", "net"],
    "upstream": ["codec"],
    "store": ["net", "core"],
    "telemetry": ["config", "upstream", "store"],
    "observe": ["telemetry"],
    "proxy": ["observe", "routing"],
    "idempotency": ["proxy"],
    "admin": ["idempotency"],
    "server": ["admin"],
    "cli": ["server"],
}

# Folders that a layer must not include directly, although they are below it.
FORBIDDEN = {
    "proxy": ("codec/http1/", "codec/http2/", "store/"),
    "idempotency": ("codec/http1/", "codec/http2/"),
}

# Maps library headers to the only paths that may include them.
LIBRARY_USERS = {
    r"libpq-fe\.h|libpq/|postgres_ext\.h": r"src/store/postgres/",
    r"sqlite3\.h": r"src/store/sqlite/",
    r"boost/asio": r"src/(?!base/|http/|core/|config/|routing/)",
    # The umbrella headers, read.hpp and write.hpp also provide the parser or the serializer.
    r"boost/beast(/http(/(impl/)?(basic_parser|parser|serializer|chunk_encode|read|write))?)?\.[hi]pp": r"src/codec/http1/",
    r"nghttp2/": r"src/codec/http2/",
    r"yaml-cpp/": r"src/config/",
    r"spdlog/": r"src/telemetry/",
    r"prometheus/": r"src/telemetry/metric",
    r"CLI/": r"src/cli/",
    r"boost/system/result": r"src/base/result\.hpp",
    r"zlib\.h": r"src/http/content_coding\.cpp",
    r"re2/": r"src/core/",
}

INCLUDE = re.compile(r'^\s*#\s*include\s*([<"])([^">]+)[">]')


def includes(source: str) -> Iterator[tuple[int, bool, str]]:
    """Yields the line number of each include, whether it is quoted, and its path."""
    for number, line in enumerate(source.splitlines(), 1):
        if match := INCLUDE.match(line):
            yield number, match[1] == '"', match[2]


def allowed_layers(layer: str) -> set[str]:
    return {layer}.union(*map(allowed_layers, DEPENDENCIES[layer]))


def module_name(path: str) -> str:
    return posixpath.splitext(path.removeprefix("src/"))[0]


def layering_findings(path: str, source: str) -> list[Finding]:
    findings = []
    layer = path.split("/")[1]
    for number, quoted, target in includes(source):
        if quoted and layer in DEPENDENCIES and "/" in target:
            if target.split("/")[0] not in allowed_layers(layer) or target.startswith(FORBIDDEN.get(layer, ())):
                findings.append(Finding(path, number, f"{layer} must not include {target}"))
        for library, users in LIBRARY_USERS.items():
            if re.match(library, target) and not re.match(users, path):
                findings.append(Finding(path, number, f"only {users} may include {target}"))
    return findings


def find_cycle(sources: dict[str, str]) -> list[str]:
    """Returns the modules of one include cycle in include order, or an empty list."""
    graph = graphlib.TopologicalSorter()
    for path, source in sources.items():
        included = {module_name(target) for _, quoted, target in includes(source) if quoted}
        graph.add(module_name(path), *sorted(included - {module_name(path)}))
    try:
        graph.prepare()
    except graphlib.CycleError as error:
        return error.args[1][::-1]
    return []


def oversized_folders(paths: Iterable[str]) -> dict[str, int]:
    counts = collections.Counter(map(posixpath.dirname, set(map(module_name, paths))))
    return {folder: count for folder, count in counts.items() if count > MAX_MODULES_PER_FOLDER}


class Rules(unittest.TestCase):
    def test_an_include_is_accepted_only_where_it_is_allowed(self):
        for header, allowed, forbidden in (
            ('"store/store.hpp"', "idempotency", "core"),
            ('"store/store.hpp"', "admin", "net"),
            ('"store/store.hpp"', "telemetry", "proxy"),
            ('"codec/http1/parser.hpp"', "upstream", "proxy"),
            ('"codec/http1/parser.hpp"', "server", "idempotency"),
            ("<libpq-fe.h>", "store/postgres/client", "store"),
            ("<boost/asio/post.hpp>", "async", "core"),
            ("<boost/beast/http/basic_parser.hpp>", "codec/http1", "codec"),
            ("<boost/beast/http/serializer.hpp>", "codec/http1", "http"),
            ("<boost/beast.hpp>", "codec/http1", "cli"),
        ):
            with self.subTest(header=header, forbidden=forbidden):
                self.assertEqual(layering_findings(f"src/{allowed}/a.cpp", f"#include {header}"), [])
                self.assertEqual(len(layering_findings(f"src/{forbidden}/a.cpp", f"#include {header}")), 1)

    def test_a_cycle_through_a_source_file_is_detected(self):
        sources = {"src/net/a.cpp": '#include "net/a.hpp"\n#include "net/b.hpp"'}
        self.assertEqual(find_cycle(sources), [])
        self.assertEqual(set(find_cycle(sources | {"src/net/b.hpp": '#include "net/a.hpp"'})), {"net/a", "net/b"})

    def test_a_source_file_and_its_header_count_as_one_module(self):
        paths = [f"src/net/m{n}{suffix}" for n in range(MAX_MODULES_PER_FOLDER) for suffix in CPP]
        self.assertEqual(oversized_folders([*paths, "src/net/tls/a.hpp"]), {})
        self.assertEqual(oversized_folders([*paths, "src/net/a.hpp"]), {"net": MAX_MODULES_PER_FOLDER + 1})


class Layering(unittest.TestCase):
    sources = {path: read_text(path) for path in files("src", suffixes=CPP)}

    def test_every_layer_is_known(self):
        self.assertEqual({path.split("/")[1] for path in self.sources if path.count("/") > 1}, set(DEPENDENCIES))

    def test_every_include_is_allowed(self):
        findings = [finding for path, source in self.sources.items() for finding in layering_findings(path, source)]
        self.assertEqual(findings, [], report(findings))

    def test_modules_form_no_include_cycle(self):
        cycle = find_cycle(self.sources)
        self.assertEqual(cycle, [], " -> ".join(cycle))

    def test_no_folder_has_too_many_modules(self):
        self.assertEqual(oversized_folders(self.sources), {})
