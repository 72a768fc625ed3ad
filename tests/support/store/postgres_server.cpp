#include "support/store/postgres_server.hpp"

#include <arpa/inet.h>
#include <dirent.h>
#include <fcntl.h>
#include <grp.h>
#include <libpq-fe.h>
#include <netinet/in.h>
#include <pwd.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cerrno>
#include <chrono>
#include <cstdlib>
#include <fstream>
#include <memory>
#include <random>
#include <sstream>
#include <stdexcept>
#include <thread>

namespace oncegate::test {
namespace {

namespace fs = std::filesystem;

std::string selected_bin_dir() {
    const char* directory = std::getenv("ONCEGATE_TEST_POSTGRES_BIN");
    return directory == nullptr ? "" : directory;
}

/// Returns the directory of the server programs. Debian does not add it to PATH.
fs::path postgres_bin_dir() {
    if (!selected_bin_dir().empty()) return selected_bin_dir();
    std::vector<fs::path> versions;
    std::error_code ignored;
    for (const auto& entry : fs::directory_iterator("/usr/lib/postgresql", ignored))
        if (fs::exists(entry.path() / "bin" / "postgres")) versions.push_back(entry.path());
    if (versions.empty()) throw std::runtime_error("PostgreSQL is not installed");
    const auto number = [](const fs::path& path) { return std::atoi(path.filename().c_str()); };
    const auto newest = std::max_element(versions.begin(), versions.end(),
                                         [&](const fs::path& a, const fs::path& b) { return number(a) < number(b); });
    return *newest / "bin";
}

/// Reserves a port until the process exits, by locking the byte at offset `port` in a file that all test processes of
/// this user share. The path must equal RESERVATIONS_PATH in tests/harness/ports.py.
bool reserve_port(int port) {
    static const int file = ::open(("/tmp/oncegate-test-ports-" + std::to_string(::getuid())).c_str(),
                                   O_RDWR | O_CREAT | O_CLOEXEC, S_IRUSR | S_IWUSR);
    struct flock lock{};
    lock.l_type = F_WRLCK;
    lock.l_whence = SEEK_SET;
    lock.l_start = port;
    lock.l_len = 1;
    return file >= 0 && ::fcntl(file, F_SETLK, &lock) == 0;
}

/// Returns a free port below the ephemeral range, so that no outgoing connection can use it while the server is down.
int free_port() {
    constexpr int first = 10'000;
    int end = 0;
    std::ifstream("/proc/sys/net/ipv4/ip_local_port_range") >> end;
    std::random_device random;
    for (int tries = 0; tries < 1'000; ++tries) {
        const int port = end > 2 * first ? std::uniform_int_distribution(first, std::min(end, 32'768) - 1)(random) : 0;
        const int socket = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        sockaddr_in address{};
        address.sin_family = AF_INET;
        address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        address.sin_port = htons(static_cast<std::uint16_t>(port));
        socklen_t size = sizeof address;
        auto* generic = reinterpret_cast<sockaddr*>(&address);
        const bool free = ::bind(socket, generic, size) == 0 && ::getsockname(socket, generic, &size) == 0;
        ::close(socket);
        if (free && reserve_port(ntohs(address.sin_port))) return ntohs(address.sin_port);
    }
    throw std::runtime_error("no free port");
}

/// Returns the postgres user if this process is root, because PostgreSQL cannot run as root. Otherwise returns null.
const passwd* server_user() {
    if (::geteuid() != 0) return nullptr;
    const auto* user = ::getpwnam("postgres");
    if (user == nullptr) throw std::runtime_error("running the tests as root requires a user named 'postgres'");
    return user;
}

/// Starts a program as the server user and appends its output to `log`. The code between fork and exec must be
/// async-signal-safe.
pid_t spawn(const std::vector<std::string>& command, const fs::path& log) {
    std::vector<char*> arguments;
    for (const auto& argument : command) arguments.push_back(const_cast<char*>(argument.c_str()));
    arguments.push_back(nullptr);
    const auto* user = server_user();
    const auto parent = ::getpid();
    const pid_t child = ::fork();
    if (child < 0) throw std::runtime_error("fork");
    if (child > 0) return child;
    const int output = ::open(log.c_str(), O_WRONLY | O_CREAT | O_APPEND, 0644);
    ::dup2(output, 1);
    ::dup2(output, 2);
    if (user != nullptr && (::setgroups(0, nullptr) != 0 || ::setgid(user->pw_gid) != 0 || ::setuid(user->pw_uid) != 0))
        _exit(126);
    ::prctl(PR_SET_PDEATHSIG, SIGQUIT);  // stops the server if the test process crashes
    if (::getppid() != parent) _exit(125);
    ::execv(arguments.front(), arguments.data());
    _exit(127);
}

int wait_for(pid_t process) {
    int status = 0;
    while (::waitpid(process, &status, 0) < 0 && errno == EINTR) {
    }
    return status;
}

/// Sends SIGSTOP to `parent`, which must be a child of this process, and returns its children.
std::vector<pid_t> stop_and_list_children(pid_t parent) {
    ::kill(parent, SIGSTOP);
    // Wait until the process has stopped, so that it cannot fork after its children are listed.
    int status = 0;
    ::waitpid(parent, &status, WUNTRACED);
    std::vector<pid_t> children;
    std::error_code ignored;
    for (const auto& entry : fs::directory_iterator("/proc", ignored)) {
        const auto name = entry.path().filename().string();
        if (!std::all_of(name.begin(), name.end(),
                         [](unsigned char character) { return std::isdigit(character) != 0; }))
            continue;
        std::ifstream file(entry.path() / "stat");
        // The read fails if the process has exited since the file was opened. A stream iterator would then throw.
        std::string stat;
        std::getline(file, stat, '\0');
        const auto after_name = stat.rfind(')');
        if (after_name == std::string::npos) continue;
        std::istringstream fields(stat.substr(after_name + 1));
        std::string state;
        pid_t parent_pid = 0;
        fields >> state >> parent_pid;
        if (parent_pid == parent) children.push_back(static_cast<pid_t>(std::atoi(name.c_str())));
    }
    return children;
}

std::string read_all(const fs::path& path) {
    std::ifstream file(path);
    return {std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
}

/// Returns true if the postmaster `server` has bound its port and completed its startup. PQping cannot show that,
/// because any server on the port can respond to it.
bool has_started(pid_t server, const fs::path& data_directory) {
    std::ifstream file(data_directory / "postmaster.pid");
    std::vector<std::string> lines;
    for (std::string line; std::getline(file, line);) lines.push_back(line);
    // The first line is the PID, and the eighth is the status.
    return lines.size() >= 8 && lines[0] == std::to_string(server) && lines[7].starts_with("ready");
}

}  // namespace

PostgresServer::PostgresServer(const std::vector<std::string>& settings) : port_(free_port()) {
    if (const auto* user = server_user()) {
        if (::chown(folder_.path().c_str(), user->pw_uid, user->pw_gid) != 0) throw std::runtime_error("chown");
    }
    make_cluster();
    std::ofstream configuration(folder_.path() / "data" / "postgresql.conf", std::ios::app);
    configuration
        << "listen_addresses = '127.0.0.1'\nport = " << port_ << "\nunix_socket_directories = ''\n"
        << "max_connections = 200\nshared_buffers = 64MB\nlogging_collector = off\nautovacuum_naptime = 10s\n";
    for (const auto& line : settings) configuration << line << '\n';
    configuration.close();
    start();
}

void PostgresServer::make_cluster() const {
    const auto run = [&](const std::vector<std::string>& command) {
        if (wait_for(spawn(command, folder_.path() / "log")) != 0)
            throw std::runtime_error(command.front() + ": " + read_all(folder_.path() / "log"));
    };
    const char* template_dir = std::getenv("ONCEGATE_EMPTY_CLUSTER");
    // The template belongs to the default version of PostgreSQL.
    if (template_dir != nullptr && fs::exists(template_dir) && selected_bin_dir().empty())
        return run({"/bin/cp", "-a", template_dir, folder_.path() / "data"});
    run({postgres_bin_dir() / "initdb", "-N", "-A", "trust", "-U", "postgres", "-E", "UTF8", "--locale=C", "-D",
         folder_.path() / "data"});
}

PostgresServer::~PostgresServer() {
    resume();
    if (server_ > 0) {
        ::kill(server_, SIGQUIT);
        ::kill(server_, SIGCONT);  // an exception in kill() or pause() can leave the server stopped
        wait_for(server_);
    }
}

PostgresServer& PostgresServer::shared() {
    static PostgresServer server;
    return server;
}

std::string PostgresServer::url() const {
    return "postgresql://postgres@127.0.0.1:" + std::to_string(port_) + "/postgres";
}

void PostgresServer::start() {
    // Retry, because startup fails while processes of a killed server are still attached to its shared memory.
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(30);
    while (std::chrono::steady_clock::now() < deadline) {
        if (server_ < 0)
            server_ = spawn({postgres_bin_dir() / "postgres", "-D", folder_.path() / "data"}, folder_.path() / "log");
        int status = 0;
        if (::waitpid(server_, &status, WNOHANG) == server_) server_ = -1;
        if (has_started(server_, folder_.path() / "data") && PQping(url().c_str()) == PQPING_OK) return;
        std::this_thread::sleep_for(std::chrono::milliseconds(20));
    }
    throw std::runtime_error("PostgreSQL did not start: " + read_all(folder_.path() / "log"));
}

pid_t PostgresServer::running_server() {
    // With the PID -1, kill(2) would signal every process.
    if (server_ <= 0) throw std::logic_error("PostgreSQL is not running");
    resume();
    return server_;
}

void PostgresServer::stop() {
    ::kill(running_server(), SIGINT);  // a fast shutdown rolls back open transactions and closes connections
    wait_for(server_);
    server_ = -1;
}

void PostgresServer::kill() {
    // Kill the children first, because they are reparented and cannot be found after the server exits.
    for (const auto child : stop_and_list_children(running_server())) ::kill(child, SIGKILL);
    ::kill(server_, SIGKILL);
    wait_for(server_);
    server_ = -1;
}

void PostgresServer::pause() {
    paused_ = stop_and_list_children(running_server());
    for (const auto child : paused_) ::kill(child, SIGSTOP);
}

void PostgresServer::resume() {
    if (paused_.empty()) return;
    for (const auto child : paused_) ::kill(child, SIGCONT);
    ::kill(server_, SIGCONT);
    paused_.clear();
}

std::string run_sql(const std::string& url, const std::string& sql) {
    const std::unique_ptr<PGconn, decltype(&PQfinish)> connection(PQconnectdb(url.c_str()), PQfinish);
    PQsetNoticeReceiver(connection.get(), [](void*, const PGresult*) {}, nullptr);
    const std::unique_ptr<PGresult, decltype(&PQclear)> result(PQexec(connection.get(), sql.c_str()), PQclear);
    const auto status = PQresultStatus(result.get());
    if (status != PGRES_TUPLES_OK && status != PGRES_COMMAND_OK)
        throw std::runtime_error(PQerrorMessage(connection.get()));
    return PQntuples(result.get()) > 0 ? PQgetvalue(result.get(), 0, 0) : std::string();
}

}  // namespace oncegate::test
