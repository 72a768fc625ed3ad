// Tests reading CPU quotas and memory limits from the file layouts that cgroups(7) and proc(5) describe.

#include "base/system_resources.hpp"

#include <sched.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>
#include <thread>

#include "support/catch.hpp"
#include "support/temporary_directory.hpp"

namespace system_resources_test {

namespace {

using Files = std::map<std::string, std::string>;

/// Returns the result of `read` for a file system with the given contents, or 0 if there is none.
std::uint64_t read_limit(const auto& read, const std::string& mounts, const std::string& cgroups, Files files) {
    const oncegate::test::TemporaryDirectory directory;
    const auto root = directory.path().string();
    files["/proc/self/mountinfo"] = mounts;
    files["/proc/self/cgroup"] = cgroups;
    for (const auto& [path, content] : files) {
        std::filesystem::create_directories(std::filesystem::path(root + path).parent_path());
        std::ofstream(root + path) << content << '\n';
    }
    return read(root).value_or(0);
}

std::uint64_t quota(const std::string& mounts, const std::string& cgroups, const Files& files) {
    return read_limit(oncegate::base::cgroup_cpu_quota, mounts, cgroups, files);
}

std::uint64_t memory(const std::string& mounts, const std::string& cgroups, const Files& files) {
    return read_limit(oncegate::base::cgroup_memory_limit, mounts, cgroups, files);
}

}  // namespace

TEST_CASE("the cgroup v2 quota is the lowest of all ancestors, rounded up") {
    const std::string mounts = "30 23 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw";
    CHECK(quota(mounts, "0::/", {{"/cg/cpu.max", "150000 100000"}}) == 2);
    CHECK(quota(mounts, "0::/", {{"/cg/cpu.max", "1000 100000"}}) == 1);
    CHECK(quota(mounts, "0::/", {{"/cg/cpu.max", "max 100000"}}) == 0);
    CHECK(quota(mounts, "0::/", {{"/cg/cpu.max", "1000 0"}}) == 0);
    CHECK(quota(mounts, "0::/a/b/c", {{"/cg/a/cpu.max", "3000 1000"}, {"/cg/a/b/cpu.max", "8000 1000"}}) == 3);
    CHECK(quota(mounts, "0::/a/b:c", {{"/cg/a/cpu.max", "3000 1000"}, {"/cg/a/b:c/cpu.max", "2000 1000"}}) == 2);
    CHECK(quota("", "", {}) == 0);
}

TEST_CASE("the cgroup v1 quota is read relative to the root of the mount") {
    const std::string mounts = R"(31 23 0:27 /pod/x /c\040g ro - cgroup cgroup rw,cpu,cpuacct)";
    std::map<std::string, std::string> files{{"/c g/cpu.cfs_quota_us", "-1"},
                                             {"/c g/cpu.cfs_period_us", "1000"},
                                             {"/c g/a/cpu.cfs_quota_us", "4000"},
                                             {"/c g/a/cpu.cfs_period_us", "1000"}};
    CHECK(quota(mounts, "3:cpuset:/pod/x\n2:cpu,cpuacct:/pod/x/a\n0::/", files) == 4);
    CHECK(quota(mounts, "2:cpu,cpuacct:/pod/x", files) == 0);
    CHECK(quota(mounts, "2:cpu,cpuacct:/pod/xy/a", files) == 0);
}

TEST_CASE("the cgroup v2 memory limit is the lowest memory.max or memory.high of all ancestors") {
    const std::string mounts = "30 23 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw";
    CHECK(memory(mounts, "0::/", {{"/cg/memory.max", "8589934592"}, {"/cg/memory.high", "max"}}) == 8ULL << 30);
    CHECK(memory(mounts, "0::/", {{"/cg/memory.max", "8192"}, {"/cg/memory.high", "4096"}}) == 4096);
    CHECK(memory(mounts, "0::/", {{"/cg/memory.max", "max"}, {"/cg/memory.high", "max"}}) == 0);
    CHECK(memory(mounts, "0::/a/b", {{"/cg/a/memory.max", "4096"}, {"/cg/a/b/memory.max", "8192"}}) == 4096);
    CHECK(memory(mounts, "0::/a", {{"/cg/b/memory.max", "4096"}}) == 0);
}

TEST_CASE("the cgroup v1 memory limit is read from the hierarchy of the memory controller") {
    const std::string mounts =
        "31 23 0:27 / /cpu ro - cgroup cgroup rw,cpu\n32 23 0:28 / /m ro - cgroup cgroup rw,memory";
    const Files files{{"/m/memory.limit_in_bytes", "9223372036854771712"},
                      {"/m/a/memory.limit_in_bytes", "4096"},
                      {"/m/b/memory.limit_in_bytes", "8192"}};
    CHECK(memory(mounts, "3:cpu:/a\n2:memory:/b", files) == 8192);
}

TEST_CASE("the affinity mask limits the available CPUs") {
    std::size_t cpus = 0;
    int status = -1;
    // The mask belongs to a thread, so a separate thread leaves other tests unaffected.
    std::thread([&] {
        cpu_set_t mask{};
        CPU_SET(static_cast<std::size_t>(sched_getcpu()), &mask);
        status = sched_setaffinity(0, sizeof(mask), &mask);
        cpus = oncegate::base::available_cpus();
    }).join();
    REQUIRE(status == 0);
    CHECK(cpus == 1);
}

}  // namespace system_resources_test
