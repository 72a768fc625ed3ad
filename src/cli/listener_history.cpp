#include "cli/listener_history.hpp"

#include <fmt/format.h>

#include <boost/algorithm/string/replace.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/use_future.hpp>
#include <cerrno>
#include <fstream>
#include <iostream>
#include <utility>

#include "base/text/file.hpp"
#include "cli/store_names.hpp"
#include "config/addresses.hpp"
#include "config/config.hpp"
#include "store/sqlite/database.hpp"
#include "store/sqlite/file_lock.hpp"

namespace oncegate::cli {

namespace {

/// The path of a Unix socket has slashes, which a file name cannot contain.
std::string entry_name(std::string_view bind) { return boost::replace_all_copy(std::string(bind), "/", "%2F"); }

Error unknown_last_store(const std::filesystem::path& path, std::string_view reason) {
    return Error{fmt::format("cannot read {}: {}; the last store of --listen is unknown, so select one with --name",
                             path.string(), reason)};
}

/// Replaces `entry` atomically, so that a crash leaves either the old name or the new one.
Result<void, Error> write_entry(const std::filesystem::path& entry, const std::string& name) {
    const auto folder = entry.parent_path();
    const auto temporary = folder / ("new-" + entry.filename().string());
    std::error_code error;
    create_directory(folder, folder.parent_path(), error);
    if (error) return Error{error.message()};
    if (!(std::ofstream(temporary) << name << '\n' << std::flush)) return Error{std::generic_category().message(errno)};
    if (auto synced = store::rewrite_and_sync(temporary.string()); !synced) return synced;
    rename(temporary, entry, error);
    if (error) return Error{error.message()};
    return {};
}

Task<store::StoreResult<bool>> find_unexpired_record(store::Store& reader) {
    store::ListRecords query;
    query.limit = 1;
    query.with_response_heads = false;
    do {
        auto page = co_await reader.execute(query);
        if (!page) co_return page.error();
        if (!page->records.empty()) co_return true;
        query.cursor = std::move(page->next);
    } while (!query.cursor.empty());
    co_return false;
}

store::StoreResult<bool> has_unexpired_records(const std::filesystem::path& file) {
    if (std::error_code error; !exists(file, error) && !error) return false;
    const auto reader = store::open_sqlite_reader(file.string(), config::Store().timeout);
    if (!reader) return reader.error();
    asio::io_context context(1);
    auto found = asio::co_spawn(context, find_unexpired_record(**reader), asio::use_future);
    context.run();
    return found.get();
}

}  // namespace

ListenerHistory::ListenerHistory(std::filesystem::path store, std::string bind, bool is_outgoing)
    : store_(std::move(store)),
      bind_(std::move(bind)),
      folder_(store_.parent_path() / (is_outgoing ? "outgoing" : "incoming")) {}

bool ListenerHistory::is_tracked() const {
    // An address with port 0 overlaps none, not even itself.
    return is_default_name(store_.stem().string()) && config::binds_overlap(bind_, bind_);
}

Result<std::vector<std::filesystem::path>, Error> ListenerHistory::find_entries() const {
    std::vector<std::filesystem::path> entries;
    std::error_code error;
    if (!exists(folder_, error) && !error) return entries;
    for (const std::filesystem::path& entry : std::filesystem::directory_iterator(folder_, error)) {
        if (config::binds_overlap(entry_name(bind_), entry.filename().string())) entries.push_back(entry);
    }
    if (error) return unknown_last_store(folder_, error.message());
    return entries;
}

Result<void, Error> ListenerHistory::check(std::string_view command) const {
    if (!is_tracked()) return {};
    const auto entries = find_entries();
    if (!entries) return entries.error();
    for (const auto& entry : *entries) {
        const auto name = base::read_value_file(entry.string());
        if (!name) return unknown_last_store(entry, name.error().message);
        if (!schema_of_name(*name)) return unknown_last_store(entry, "it does not contain a name");
        const auto last = store_.parent_path() / (*name + ".db");
        if (last == store_) continue;
        const auto found = has_unexpired_records(last);
        if (found && !*found) continue;
        return Error{fmt::format(
            "{0} last served another --to, whose store {1} {2}. With the store of this --to, their retries would "
            "execute again.\n"
            "If the service has moved, keep its records:\n  {3} --name {4}\n"
            "If this is a different service, give it its own store:\n  {3} --name {5}",
            bind_, last.string(),
            found ? "has unexpired records" : fmt::format("may have unexpired records ({})", found.error().detail),
            command, *name, store_.stem().string())};
    }
    return {};
}

void ListenerHistory::save() const {
    if (!is_tracked()) return;
    const auto entry = folder_ / entry_name(bind_);
    if (const auto written = write_entry(entry, store_.stem().string()); !written) {
        std::cerr << "oncegate: warning: cannot write " << entry.string() << ": " << written.error().message
                  << "; set --name, because retries would execute again after a change of --to\n";
        return;
    }
    const auto entries = find_entries();
    if (!entries) return;
    for (const auto& outdated : *entries) {
        std::error_code ignored;  // A file that remains can only cause a refusal.
        if (outdated != entry) remove(outdated, ignored);
    }
}

}  // namespace oncegate::cli
