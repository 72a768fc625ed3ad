// Checks that exactly one claim succeeds when several threads or processes claim the same key.
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>
#include <thread>

#include "async/task.hpp"
#include "support/catch.hpp"
#include "support/store/stores.hpp"
#include "support/temporary_directory.hpp"

extern char** environ;

namespace oncegate::test::conformance_concurrency_test {
namespace {

using core::State;
using store::WriteResult;
using namespace std::chrono_literals;

/// Claims `count` IDs concurrently in a shuffled order and returns the numbers of those that it won. Adds the number of
/// store errors to `errors`.
std::vector<std::uint32_t> claim_all(Client& client, std::uint32_t first, std::uint32_t count, std::size_t& errors) {
    std::vector<std::uint32_t> won;
    std::size_t pending = count;
    for (std::uint32_t step = 0; step < count; ++step) {
        const std::uint32_t number = first + (step * 37) % count;
        auto claim = make_claim(make_id(number));
        boost::asio::co_spawn(client.io, client.store->execute(std::move(claim)),
                              [&, number](const std::exception_ptr&, store::StoreResult<store::ClaimOutcome> outcome) {
                                  --pending;
                                  if (!outcome)
                                      ++errors;
                                  else if (std::holds_alternative<store::Claimed>(*outcome))
                                      won.push_back(number);
                              });
    }
    client.io.restart();
    while (pending > 0) client.io.run_one();
    return won;
}

TEST_CASE("exactly one thread wins each concurrently claimed key") {
    const auto sut = make_store(GENERATE(values(every_store)));
    constexpr std::uint32_t ids = 101;
    std::atomic<std::size_t> total_errors = 0;
    std::vector<std::vector<std::uint32_t>> won(4);
    {
        std::vector<std::jthread> threads;
        for (auto& thread_wins : won) {
            threads.emplace_back([&] {
                Client client(sut->database());
                std::size_t errors = 0;
                thread_wins = claim_all(client, 0, ids, errors);
                total_errors += errors;
            });
        }
    }
    CHECK(total_errors == 0);
    std::map<std::uint32_t, int> winners;
    for (const auto& thread_wins : won)
        for (const auto number : thread_wins) ++winners[number];
    CHECK(winners.size() == ids);
    for (const auto& [number, count] : winners) CHECK(count == 1);
}

TEST_CASE("one queued claim for a key succeeds and the others return its record") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    std::size_t won = 0;
    std::size_t lost = 0;
    for (int count = 0; count < 100; ++count) {
        boost::asio::co_spawn(client.io, client.store->execute(make_claim(make_id(1))),
                              [&](const std::exception_ptr&, store::StoreResult<store::ClaimOutcome> outcome) {
                                  if (!outcome) return;
                                  ++(std::holds_alternative<store::Claimed>(*outcome) ? won : lost);
                              });
    }
    client.io.restart();
    while (won + lost < 100 && client.io.run_one() > 0) {
    }
    CHECK(won == 1);
    CHECK(lost == 99);
}

TEST_CASE("each completion of a batch has its own token, state and response") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    constexpr std::uint32_t ids = 48;
    const auto body = [](std::uint32_t number) { return std::string(number * 400, static_cast<char>('A' + number)); };
    const auto is_stale = [](std::uint32_t number) { return number % 5 == 1; };
    const auto has_response = [](std::uint32_t number) { return number % 7 != 2; };
    std::vector<store::Complete> completions;
    for (std::uint32_t number = 0; number < ids; ++number) {
        const auto claim = make_claim(make_id(number));
        require_claimed(client.claim(claim));
        auto& completion = completions.emplace_back(make_completion(make_token(claim), body(number)));
        if (is_stale(number)) completion.token.owner[0] ^= 1;
        if (!has_response(number)) completion = {completion.token, State::not_replayable, nullptr, {}};
    }
    std::map<std::uint32_t, store::StoreResult<WriteResult>> results;
    for (std::uint32_t number = 0; number < ids; ++number) {
        boost::asio::co_spawn(client.io, client.store->execute(completions[number]),
                              [&, number](const std::exception_ptr&, store::StoreResult<WriteResult> result) {
                                  results.emplace(number, std::move(result));
                              });
    }
    client.io.restart();
    while (results.size() < ids) client.io.run_one();

    for (const auto& [number, result] : results) {
        INFO("record " << number);
        CHECK(write_status(result) == (is_stale(number) ? WriteResult::stale : WriteResult::applied));
        const auto record = require_record(client.lookup(make_id(number)));
        const auto finished = has_response(number) ? State::completed : State::not_replayable;
        REQUIRE(record.state == (is_stale(number) ? State::in_flight : finished));
        if (record.state == State::completed) CHECK(record.response->body == body(number));
    }
}

TEST_CASE("records stay consistent under concurrent claims and completions") {
    const auto sut = make_store(GENERATE(values(every_store)));
    constexpr std::uint32_t ids = 40;
    constexpr int rounds = 30;
    std::atomic<int> completed = 0;
    std::atomic<int> failures = 0;
    {
        std::vector<std::jthread> threads;
        for (int number = 0; number < 4; ++number) {
            threads.emplace_back([&, number] {
                Client client(sut->database());
                const auto process_key = [&](std::uint32_t id) -> Task<void> {
                    auto claim = make_claim(make_id(id));
                    const auto token = make_token(claim);
                    const auto outcome = co_await client.store->execute(claim);
                    if (!outcome) co_return void(++failures);
                    if (const auto* record = std::get_if<store::Record>(&*outcome)) {
                        const bool readable = record->state == State::in_flight ||
                                              (record->response && record->response->body == std::to_string(id));
                        if (!readable) ++failures;
                        co_return;
                    }
                    auto completion = make_completion(token, std::to_string(id));
                    const auto result = co_await client.store->execute(std::move(completion));
                    if (result && *result == WriteResult::applied) {
                        ++completed;
                    } else {
                        ++failures;
                    }
                };
                for (int round = 0; round < rounds; ++round)
                    for (std::uint32_t id = 0; id < ids; ++id)
                        if (static_cast<int>(id) % 4 == (round + number) % 4) run(client.io, process_key(id));
            });
        }
    }
    CHECK(failures == 0);
    CHECK(completed == static_cast<int>(ids));
}

std::string read_env(const char* name) {
    const char* value = std::getenv(name);
    return value == nullptr ? "" : value;
}

/// A hidden test that Child runs in a subprocess. It claims all IDs and writes those that it won to a file.
TEST_CASE("child process claims every id", "[.child]") {
    store::DatabaseOptions options;
    options.url = read_env("ONCEGATE_CHILD_URL");
    options.schema = read_env("ONCEGATE_CHILD_SCHEMA");
    options.timeout = 20s;
    const auto database = store::open_database(options);
    Client client(*database);
    std::size_t errors = 0;
    const auto ids = static_cast<std::uint32_t>(std::stoul(read_env("ONCEGATE_CHILD_IDS")));
    // Connect first and wait for the parent's signal, so that both children start claiming at the same time.
    REQUIRE(client.probe().has_value());
    std::ofstream(read_env("ONCEGATE_CHILD_OUTPUT") + ".ready") << "ready\n";
    char start_byte = 0;
    REQUIRE(::read(0, &start_byte, 1) == 1);
    const auto won = claim_all(client, 0, ids, errors);
    REQUIRE(errors == 0);
    std::ofstream output(read_env("ONCEGATE_CHILD_OUTPUT"));
    for (const auto number : won) output << number << '\n';
}

class Child {
 public:
    Child(const StoreUnderTest& sut, std::string output, std::uint32_t ids) : output_(std::move(output)) {
        int pipe_fds[2];
        REQUIRE(::pipe(pipe_fds) == 0);
        start_fd_ = pipe_fds[1];
        posix_spawn_file_actions_t actions;
        posix_spawn_file_actions_init(&actions);
        posix_spawn_file_actions_adddup2(&actions, pipe_fds[0], 0);
        posix_spawn_file_actions_addclose(&actions, pipe_fds[1]);
        std::vector<std::string> variables = {
            "ONCEGATE_CHILD_URL=" + sut.url(), "ONCEGATE_CHILD_SCHEMA=" + sut.schema(),
            "ONCEGATE_CHILD_OUTPUT=" + output_, "ONCEGATE_CHILD_IDS=" + std::to_string(ids)};
        std::vector<char*> environment;
        for (auto& variable : variables) environment.push_back(variable.data());
        for (char** inherited = environ; *inherited != nullptr; ++inherited) environment.push_back(*inherited);
        environment.push_back(nullptr);
        std::string program = std::filesystem::read_symlink("/proc/self/exe");
        std::string test = "child process claims every id";
        std::vector<char*> arguments = {program.data(), test.data(), nullptr};
        // The kernel cannot start a cross-compiled program by itself.
        if (char* emulator = std::getenv("ONCEGATE_TEST_EMULATOR")) arguments.insert(arguments.begin(), emulator);
        REQUIRE(::posix_spawn(&process_, arguments[0], &actions, nullptr, arguments.data(), environment.data()) == 0);
        posix_spawn_file_actions_destroy(&actions);
        ::close(pipe_fds[0]);
    }
    ~Child() {
        ::close(start_fd_);
        if (process_ <= 0) return;
        ::kill(process_, SIGKILL);
        ::waitpid(process_, nullptr, 0);
    }
    Child(const Child&) = delete;

    void await_ready() {
        const auto deadline = std::chrono::steady_clock::now() + 60s;
        while (!std::filesystem::exists(output_ + ".ready")) {
            REQUIRE(std::chrono::steady_clock::now() < deadline);
            std::this_thread::yield();
        }
    }
    void start() { REQUIRE(::write(start_fd_, "g", 1) == 1); }

    std::vector<std::uint32_t> won() {
        int status = 0;
        ::waitpid(process_, &status, 0);
        process_ = -1;
        REQUIRE(status == 0);
        std::ifstream file(output_);
        std::vector<std::uint32_t> numbers;
        for (std::uint32_t number = 0; file >> number;) numbers.push_back(number);
        return numbers;
    }

 private:
    std::string output_;
    pid_t process_ = -1;
    int start_fd_ = -1;
};

TEST_CASE("exactly one of two processes wins each concurrently claimed key") {
    const auto sut = make_store(Kind::postgres);
    const TemporaryDirectory directory;
    constexpr std::uint32_t ids = 1009;
    std::map<std::uint32_t, int> winners;
    {
        Child first(*sut, directory.path() / "one", ids);
        Child second(*sut, directory.path() / "two", ids);
        first.await_ready();
        second.await_ready();
        first.start();
        second.start();
        for (const auto number : first.won()) ++winners[number];
        for (const auto number : second.won()) ++winners[number];
    }
    CHECK(winners.size() == ids);
    for (const auto& [number, count] : winners) CHECK(count == 1);
}

}  // namespace
}  // namespace oncegate::test::conformance_concurrency_test
