"""Rejects the calls that this project avoids and suggests a replacement. .clang-tidy covers the others."""

import re
import unittest

import pytest

from tests.tidy.cpp_tokens import tokenize
from tests.tidy.source_tree import CPP, Finding, files, report, read_text

pytestmark = pytest.mark.ci

EVERYWHERE = r"(src|tests)/"

# Each entry has a pattern over space-separated tokens, a pattern for the paths where it applies, and the replacement.
BANNED = [
    (r"\bdetached\b", r"src/|tests/(?!net/|codec/|upstream/|telemetry/|proxy/|idempotency/|support/)", "a TaskSet: detached tasks have no owner and drop exceptions"),
    (r"\b(enable_)?shared_from_this\b", EVERYWHERE, "a single owner with a scoped lifetime"),
    (r"\bawaitable_operators\b", r"src/", "async/parallel.hpp, which does not lose exceptions"),
    (r"\bco_await \( [^;]*(\? std :: move \( \w+ \) :|(?<!:): std :: move \( \w+ \) \))", EVERYWHERE,
     "an if statement, because GCC 16 awaits an empty task if this operand is chosen"),
    (r"\bstd :: regex\b", EVERYWHERE, "RE2, which matches in linear time"),
    # Sleeping is allowed when polling for PostgreSQL startup or for a file lock, because neither has an event to wait
    # for.
    (r"\b(sleep_for|sleep_until|usleep|nanosleep)\b|(?<!\w )\bsleep \(",
     r"src/(?!store/sqlite/file_lock\.cpp)|tests/(?!support/store/postgres_server\.cpp)", "an event or a condition variable"),
    # clang-tidy reports these only with its slow static analyzer, or together with getenv.
    (r"(?<!fmt :: )\b(strcpy|strcat|v?sprintf|strtok|gmtime|localtime|ctime) \(", EVERYWHERE, "std::string or fmt"),
    (r"\b(stoi|stol|stoul|stoull|stod) \(", r"src/", "std::from_chars, which does not throw"),
    (r"\bstd :: abort \(", r"src/(?!base/result\.cpp)", "base::fatal_error, which prints the reason and the location"),
    (r"\bload_with_rules \(", r"src/(?!config/load/load\.|routing/load\.)", "routing::load_text"),
    (r"\bgetenv \(", r"src/(?!config/|cli/|server/|net/spool\.cpp)", "a configuration setting"),
    (r"\b(SteadyClock|SystemClock) :: (coarse_)?now\b|\bunix_time_ms \(",
     r"src/(base|http|core|config|routing)/(?!clock\.)",
     "a time parameter; this layer must not read the clock"),
    # The standard clocks may only name types and convert values. An alias could hide a call of now().
    (r"(?<!using std :: chrono :: )\b(system|steady|high_resolution|file|utc)_clock\b"
     r"(?! :: (time_point|duration|rep|to_time_t|from_time_t)\b)"
     r"|_clock :: now\b|\b(clock_gettime|gettimeofday|timespec_get) \(|\btime \( (nullptr|NULL|0|& \w+) \)|\bstd :: clock \("
     r"|\b(steady|system|deadline|high_resolution)_timer\b", r"src/(?!base/clock\.cpp)",
     "base/clock.hpp or Timer, which the simulation replaces"),
    (r"\bstd :: (cout|cerr|clog)\b|(?<!\w )\bf?printf \(", r"src/(?!cli/|server/|base/result\.cpp)",
     "the log or stream that was passed in"),
    (r"\bstore :: (Complete|Release|MarkUnknown)\b(?! ::)", r"src/(?!store/|idempotency/claim\.cpp)",
     "idempotency::Claim, the only way to end a claim"),
    (r"\b(?!rlim_)[a-z_]+_(max|min)_?\b", r"src/", "the prefix max_ or min_, as the settings have"),
    # `owner_(new Thing)` is allowed, because std::make_unique cannot call a private constructor.
    (r"(?<!\( )\bnew (?!\()[A-Za-z_:]|\bdelete (?!;)[A-Za-z_*(]", r"src/", "std::make_unique"),
]
# Matches only unindented directives, because a directive inside a function does not affect other files.
USING_NAMESPACE = re.compile(r"^using namespace\b")
PYTHON_SLEEP = re.compile(r"\btime\.sleep\(|\bEvent\(\)\.wait\([^)]|wait_until\(lambda: time\.monotonic\(\)")
# Only the polling helpers may sleep, the applications whose handlers simulate work, a benchmark of an idle proxy, and
# load generators that keep a rate.
PYTHON_SLEEP_ALLOWED = re.compile(
    r"tests/harness/waiting\.py$|tests/system/apps/ledger\.py$"
    r"|tests/bench/(instructions|attackers|hostile|shared_database)\.py$")


def cpp_findings(path: str, source: str) -> list[Finding]:
    findings = []
    tokens = [token for token in tokenize(source) if token.kind != "string"]
    words, lines = [], []
    for token in tokens:
        lines.extend([token.line] * (len(token.text) + 1))
        words.append(token.text)
    text = " ".join(words) + " "
    for pattern, paths, replacement in BANNED:
        if re.match(paths, path):
            for match in re.finditer(pattern, text):
                findings.append(Finding(path, lines[match.start()], f"'{match.group().strip()}': use {replacement}"))
    for number, line in enumerate(source.splitlines(), 1):
        if path.endswith(".hpp") and USING_NAMESPACE.match(line):
            findings.append(Finding(path, number, "using namespace in a header: use an alias, or using inside a function"))
    return findings


def python_findings(path: str, source: str) -> list[Finding]:
    if PYTHON_SLEEP_ALLOWED.match(path):
        return []
    return [
        Finding(path, number, "do not sleep; wait for an event, or use let_time_pass")
        for number, line in enumerate(source.splitlines(), 1)
        if PYTHON_SLEEP.search(line)
    ]


class BannedCalls(unittest.TestCase):
    def count_findings(self, path: str, source: str) -> int:
        return len(cpp_findings(path, source))

    def test_each_banned_call_is_reported(self):
        for sample in (
            "co_spawn(ex, f(), asio::detached);",
            "struct A : std::enable_shared_from_this<A> {};",
            "using namespace asio::experimental::awaitable_operators;",
            "std::regex r(p);",
            "std::this_thread::sleep_for(1s);",
            "sleep(1);",
            "sprintf(b, f);",
            "int n = std::stoi(s);",
            "std::abort();",
            "getenv(name);",
            "std::cerr << x;",
            "auto* p = new Thing();",
            "delete p;",
            "auto t = std::chrono::steady_clock::now();",
            "using Clock = std::chrono::system_clock;",
            "clock_gettime(CLOCK_REALTIME, &now);",
            "auto t = std::time(nullptr);",
            "asio::steady_timer timer(executor);",
        ):
            self.assertEqual(self.count_findings("src/proxy/a.cpp", sample), 1, sample)
        self.assertEqual(self.count_findings("src/core/a.cpp", "auto t = base::SystemClock::now();"), 1)
        self.assertEqual(self.count_findings("src/core/a.hpp", "using namespace std;"), 1)
        self.assertEqual(len(python_findings("tests/system/a.py", "time." + "sleep(1)\n")), 1)

    def test_comments_strings_and_allowed_calls_are_ignored(self):
        for sample in (
            "// detached, std::regex, sleep(1)",
            'log("detached sleep(1)");',
            "A(const A&) = delete;",
            "void* operator new(std::size_t);",
            "std::shared_ptr<const A> a(new A(b));",
            "timer.sleep_count(3);",
        ):
            self.assertEqual(self.count_findings("src/proxy/a.cpp", sample), 0, sample)

    def test_sources_contain_no_banned_calls(self):
        findings = [f for path in files("src", "tests", suffixes=CPP) for f in cpp_findings(path, read_text(path))]
        findings += [f for path in files("tests", suffixes=(".py",)) for f in python_findings(path, read_text(path))]
        self.assertEqual(findings, [], report(findings))
