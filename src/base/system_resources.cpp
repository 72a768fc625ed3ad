#include "base/system_resources.hpp"

#include <sched.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdint>
#include <fstream>
#include <sstream>
#include <thread>
#include <vector>

#include "base/text/ascii.hpp"

namespace oncegate::base {

namespace {

struct CgroupMount {
    std::string cgroup;  ///< The cgroup that appears at `directory`. Empty for the root of the hierarchy.
    std::string directory;
    bool v2 = false;
};

struct CgroupDirectory {
    std::string path;
    bool v2 = false;
};

bool lists_controller(const std::string& list, const std::string& controller) {
    const auto enclosed = [](const std::string& text) { return std::string(",").append(text).append(","); };
    return enclosed(list).contains(enclosed(controller));
}

/// Decodes the octal escapes of mountinfo, such as \040 for a space.
std::string unescape_mount_path(std::string path) {
    for (std::size_t i = 0; i + 3 < path.size(); ++i) {
        if (path[i] != '\\') continue;
        std::from_chars(path.data() + i + 1, path.data() + i + 4, path[i], 8);
        path.erase(i + 1, 3);
    }
    return path;
}

/// Parses a line of /proc/self/mountinfo (see proc(5)). Returns nullopt unless the mount can contain `controller`.
std::optional<CgroupMount> parse_cgroup_mount(const std::string& line, const std::string& controller) {
    std::istringstream fields(line);
    std::string skipped, cgroup, directory, type, options;
    fields >> skipped >> skipped >> skipped >> cgroup >> directory;
    while (fields && skipped != "-") fields >> skipped;
    fields >> type >> skipped >> options;
    if (type != "cgroup2" && !(type == "cgroup" && lists_controller(options, controller))) return std::nullopt;
    return CgroupMount{cgroup == "/" ? "" : unescape_mount_path(cgroup), unescape_mount_path(directory),
                       type == "cgroup2"};
}

/// Returns the path of the process's cgroup below `mount`, with a slash at both ends, or an empty string if the mount
/// does not contain that cgroup.
std::string cgroup_below(const CgroupMount& mount, const std::string& controller, const std::string& root) {
    std::ifstream file(root + "/proc/self/cgroup");
    std::string id, controllers, path;
    while (std::getline(file, id, ':') && std::getline(file, controllers, ':') && std::getline(file, path)) {
        if (mount.v2 ? id != "0" : !lists_controller(controllers, controller)) continue;
        path += '/';
        if (path.starts_with(mount.cgroup + '/')) return path.substr(mount.cgroup.size());
    }
    return "";
}

/// Returns the directories of the process's cgroups for `controller` and of their visible ancestors.
std::vector<CgroupDirectory> cgroup_directories(const std::string& controller, const std::string& root) {
    std::vector<CgroupDirectory> directories;
    std::ifstream mounts(root + "/proc/self/mountinfo");
    for (std::string line; std::getline(mounts, line);) {
        const auto mount = parse_cgroup_mount(line, controller);
        if (!mount) continue;
        const auto path = cgroup_below(*mount, controller, root);
        for (auto end = path.find('/'); end != std::string::npos; end = path.find('/', end + 1))
            directories.push_back({root + mount->directory + path.substr(0, end), mount->v2});
    }
    return directories;
}

std::optional<std::size_t> read_cpu_quota(const std::string& directory, bool v2) {
    std::int64_t quota = 0;  // An unlimited cgroup has "max" (v2), which is read as 0, or -1 (v1).
    std::int64_t period = 0;
    if (v2) {
        std::ifstream(directory + "/cpu.max") >> quota >> period;
    } else {
        std::ifstream(directory + "/cpu.cfs_quota_us") >> quota;
        std::ifstream(directory + "/cpu.cfs_period_us") >> period;
    }
    if (quota <= 0 || period <= 0) return std::nullopt;
    return static_cast<std::size_t>((quota - 1) / period + 1);
}

}  // namespace

const std::string& host_name() {
    static const auto name = [] {
        std::array<char, 256> buffer{};
        std::string text = ::gethostname(buffer.data(), buffer.size() - 1) == 0 ? buffer.data() : "";
        std::ranges::replace_if(text, [](char c) { return !is_visible(c); }, '?');
        return text;
    }();
    return name;
}

std::optional<std::size_t> cgroup_cpu_quota(const std::string& root) {
    std::optional<std::size_t> lowest;
    for (const auto& [path, v2] : cgroup_directories("cpu", root)) {
        if (const auto quota = read_cpu_quota(path, v2)) lowest = std::min(*quota, lowest.value_or(*quota));
    }
    return lowest;
}

std::size_t available_cpus() {
    std::array<cpu_set_t, 8> mask{};  // One set holds 1024 CPUs, and Linux supports 8192.
    std::size_t cpus = std::thread::hardware_concurrency();
    if (sched_getaffinity(0, sizeof(mask), mask.data()) == 0)
        cpus = static_cast<std::size_t>(CPU_COUNT_S(sizeof(mask), mask.data()));
    return std::max<std::size_t>(1, std::min(cpus, cgroup_cpu_quota().value_or(cpus)));
}

std::optional<std::uint64_t> cgroup_memory_limit(const std::string& root) {
    std::optional<std::uint64_t> lowest;
    for (const auto& directory : cgroup_directories("memory", root)) {
        for (const auto* file : {"/memory.max", "/memory.high", "/memory.limit_in_bytes"}) {
            std::uint64_t bytes = 0;  // A missing file and "max" are read as 0.
            std::ifstream(directory.path + file) >> bytes;
            if (bytes > 0) lowest = std::min(bytes, lowest.value_or(bytes));
        }
    }
    return lowest;
}

std::uint64_t available_memory() {
    const auto physical =
        static_cast<std::uint64_t>(sysconf(_SC_PHYS_PAGES)) * static_cast<std::uint64_t>(sysconf(_SC_PAGESIZE));
    return std::min(physical, cgroup_memory_limit().value_or(physical));
}

}  // namespace oncegate::base
