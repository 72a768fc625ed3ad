#pragma once
// Runs a PostgreSQL server in a temporary directory on a free loopback port. Tests can stop, kill, pause and restart
// it. The destructor removes the directory.

#include <sys/types.h>

#include <string>
#include <vector>

#include "support/temporary_directory.hpp"

namespace oncegate::test {

/// Runs SQL on a new connection and returns the first value of the last statement, or an empty string if there are no
/// rows. Throws std::runtime_error on failure.
std::string run_sql(const std::string& url, const std::string& sql);

/// Uses the programs in the directory ONCEGATE_TEST_POSTGRES_BIN, or else the newest installed version.
class PostgresServer {
 public:
    /// Creates a cluster and starts the server. `settings` are lines for postgresql.conf. Throws on failure.
    explicit PostgresServer(const std::vector<std::string>& settings = {});
    ~PostgresServer();
    PostgresServer(const PostgresServer&) = delete;
    PostgresServer& operator=(const PostgresServer&) = delete;

    /// Returns the server that all tests in this process share. The first call starts it.
    static PostgresServer& shared();

    void start();
    /// Shuts down the server cleanly, which closes its connections.
    void stop();
    /// Sends SIGKILL to the server and all its child processes, to simulate an out-of-memory kill.
    void kill();
    /// Sends SIGSTOP to the server and all its child processes. Connections stay open but hang until resume().
    void pause();
    void resume();

    int port() const { return port_; }
    /// Returns postgresql://postgres@127.0.0.1:PORT/postgres.
    std::string url() const;

    /// Calls run_sql() as the superuser.
    std::string query(const std::string& sql) const { return run_sql(url(), sql); }

 private:
    /// Copies the template cluster that tests/run.sh created, or runs initdb if there is none.
    void make_cluster() const;
    /// Resumes the server if it is paused, and returns its PID. Throws if the server has been stopped or killed.
    pid_t running_server();

    TemporaryDirectory folder_;
    int port_ = 0;
    pid_t server_ = -1;
    std::vector<pid_t> paused_;
};

}  // namespace oncegate::test
