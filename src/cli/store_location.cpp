#include "cli/store_location.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <filesystem>
#include <optional>
#include <ranges>

#include "store/backend.hpp"

namespace oncegate::cli {

namespace {

constexpr const char* packaged_config_folder = "/etc/oncegate";
constexpr const char* packaged_store_folder = "/var/lib/oncegate";

/// Returns the path in `url` if it is relative and has no file in the working directory.
std::optional<std::filesystem::path> missing_relative_path(const std::string& url) {
    if (!url.starts_with("sqlite:") || url.starts_with("sqlite:/")) return std::nullopt;
    std::filesystem::path path = store::sqlite_path(url);
    std::error_code error;
    if (exists(path, error) || error) return std::nullopt;  // The store reports a file that it cannot reach.
    return path;
}

/// Returns the folder of `config_file` and, because the file may be a symbolic link, that of its target.
std::vector<std::filesystem::path> config_folders(const std::string& config_file) {
    std::error_code error;
    std::vector folders{std::filesystem::absolute(config_file, error).parent_path()};
    if (const auto target = std::filesystem::canonical(config_file, error); !error)
        folders.push_back(target.parent_path());
    return folders;
}

bool contains_folder(const std::vector<std::filesystem::path>& folders, const std::filesystem::path& wanted) {
    return std::ranges::any_of(folders, [&](const auto& folder) {
        std::error_code ignored;
        return equivalent(folder, wanted, ignored);
    });
}

std::string advice_for_store(const OtherStore& other) {
    if (!other.error) return "to use the existing store, set store.url to sqlite:" + other.path;
    return fmt::format("a store may exist at {}, which this user cannot inspect ({}), so run the command as its owner",
                       other.path, other.error.message());
}

}  // namespace

std::vector<OtherStore> find_other_stores(const std::string& url, const std::string& config_file) {
    const auto path = missing_relative_path(url);
    if (!path) return {};
    auto folders = config_folders(config_file);
    if (contains_folder(folders, packaged_config_folder)) folders.emplace(folders.begin(), packaged_store_folder);
    std::vector<OtherStore> stores;
    for (const auto& folder : folders) {
        auto file = folder / *path;
        std::error_code error;
        if (!exists(file, error) && !error) continue;
        std::error_code unresolved;
        if (auto resolved = canonical(file, unresolved); !unresolved) file = std::move(resolved);
        if (!std::ranges::contains(stores, file.string(), &OtherStore::path)) stores.emplace_back(file.string(), error);
    }
    return stores;
}

Result<void, Error> check_store_location(const std::string& url, const std::string& config_file) {
    const auto path = missing_relative_path(url);
    if (!path) return {};
    auto advice =
        find_other_stores(url, config_file) | std::views::transform(advice_for_store) | std::ranges::to<std::vector>();
    if (advice.empty()) {
        auto folders = config_folders(config_file);
        folders.emplace_back(packaged_store_folder);
        if (contains_folder(folders, ".")) return {};
        advice.emplace_back("if you have a store, set store.url to its absolute path");
    }
    std::error_code ignored;
    return Error{fmt::format(
        "store.url is relative to the working directory, but {0} does not exist, and with an empty store, retries "
        "execute again; {1}; to create a new store, set it to sqlite:{0}",
        absolute(*path, ignored).lexically_normal().string(), fmt::join(advice, "; "))};
}

}  // namespace oncegate::cli
