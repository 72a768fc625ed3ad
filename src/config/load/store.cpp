// The `store` section.

#include <algorithm>
#include <boost/url/pct_string_view.hpp>
#include <string_view>

#include "base/text/ascii.hpp"
#include "config/load/load.hpp"
#include "config/load/sections.hpp"
#include "config/yaml/document.hpp"

namespace oncegate::config {

namespace {

using namespace std::chrono_literals;

bool has_valid_port_syntax(std::string_view host) {
    const auto colon = host.rfind(':');
    if (colon == std::string_view::npos || host.find(']', colon) != std::string_view::npos) return true;
    const auto port = host.substr(colon + 1);
    return std::ranges::all_of(port, base::is_digit);
}

/// Returns false if a PostgreSQL URL appears to contain unescaped credentials. Part of the password could then be
/// parsed as the host, port or database name and leak in connection errors.
bool is_unambiguous(std::string_view url) {
    if (boost::urls::make_pct_string_view(url).has_error() || url.contains("%00")) return false;
    url.remove_prefix(url.find("//") + 2);
    url = url.substr(0, url.find('?'));
    auto hosts = url.substr(0, url.find('/'));
    const auto at_sign = hosts.find('@');
    if (at_sign == std::string_view::npos && url.contains('@')) return false;
    if (at_sign != std::string_view::npos) hosts.remove_prefix(at_sign + 1);
    if (hosts.contains('@')) return false;
    while (!hosts.empty()) {
        if (!has_valid_port_syntax(base::take_until(hosts, ','))) return false;
    }
    return true;
}

/// Reads the name of the PostgreSQL schema. The name must be a lower-case SQL identifier, so that it refers to the same
/// schema whether or not it is quoted in SQL.
std::optional<std::string> schema_name(const Node& node, Diagnostics& errors) {
    auto value = name(node, errors);
    if (!value) return std::nullopt;
    const bool valid =
        value->size() <= 63 && !base::is_digit(value->front()) &&
        std::ranges::all_of(*value, [](char c) { return (c >= 'a' && c <= 'z') || base::is_digit(c) || c == '_'; });
    if (valid) return value;
    return errors.reject(
        node, "must consist of at most 63 lower-case letters, digits or underscores, and must not start with a digit");
}

std::optional<std::string> store_url(const Node& node, Diagnostics& errors) {
    auto url = name(node, errors);
    if (!url || url == "none") return url;
    if (const auto valid = check_store_url(*url); !valid) errors.add(node, valid.error().message);
    return url;
}

void read_url_file(const Node& node, Diagnostics& errors, Store& store) {
    if (auto url = read_secret(node, errors)) {
        const auto valid = check_store_url(*url, "contain sqlite:PATH or postgresql://USER:PASSWORD@HOST/DATABASE");
        if (!valid) errors.add(node, valid.error().message);
        store.url = std::move(*url);
    }
    store.url_file = node.text;
}

void read_acknowledgments(const Node& node, Diagnostics& errors, std::set<std::string>& entries) {
    for (const Node* item : list_items(node, errors)) {
        if (!name(*item, errors)) continue;
        if (!item->text.contains('@'))
            errors.add(*item, "must have the form ROUTE@CODE; copy the entry from the message that refuses the change");
        entries.insert(item->text);
    }
}

std::string show_acknowledgments(const std::set<std::string>& entries) {
    return yaml_text(std::vector(entries.begin(), entries.end()));
}

constexpr ValueType store_location(std::string_view label, TextReader read) {
    return {.scalar = ValueType::Scalar::text, .selects_store = true, .label = label, .read_text = read};
}

constexpr Setting<Store::Cache> cache_settings[] = {
    {"size", member<&Store::Cache::bytes>(), byte_size(0, tib),
     "The size of the in-memory LRU response cache, or `0` to disable it."},
    {"max_age", member<&Store::Cache::max_age>(), duration(100ms, 30s),
     "How long an instance may keep replaying a response from its in-memory cache after another instance deletes the "
     "record or the database becomes unavailable."},
};

constexpr Setting<Store> store_settings[] = {
    {"url", member<&Store::url>(), store_location("URL", store_url),
     "The database in which Oncegate stores idempotency records and responses."},
    {"url_file", Access<Store>{read_url_file}, store_location("file path", read_secret), none,
     "A file that contains the store URL."},
    {"schema", member<&Store::schema>(),
     store_location("string (up to 63 lowercase letters, digits and `_`; no leading digit)", schema_name),
     "The PostgreSQL schema."},
    {"connections", member<&Store::connections>(), integer(0, 1000),
     "The maximum number of database connections per process."},
    {"max_size", member<&Store::max_size>(), byte_size(0, 1024 * tib),
     "The size of the stored data at which all new keys are refused."},
    {"timeout", member<&Store::timeout>(), duration(10ms, 1h),
     "The timeout for one store operation or connection attempt."},
    {"required", member<&Store::required>(), boolean,
     "Whether Oncegate exits if its database is unavailable at startup."},
    {"migrate", choice<&Store::migrate, true, false>("auto never"),
     "Whether to upgrade the database schema at startup."},
    {"cache", section<&Store::cache, cache_settings>(), none, "The in-memory cache of recorded responses."},
    {"encryption_key_file", member<&Store::encryption_key_file>(), nullable(file_path), none,
     "Enables encryption at rest with a file of `KEYID:BASE64` lines."},
    {"abandon_keys", member<&Store::abandon_keys, read_acknowledgments, show_acknowledgments>(),
     list_of(text_value(), "list of `ROUTE@CODE` entries"),
     "Acknowledges route changes after which retries of unexpired keys execute again."},
};

}  // namespace

constinit const Table<Store> store_table = store_settings;

Result<void, Error> check_store_url(std::string_view url, std::string_view expected) {
    if (url.starts_with("postgresql://") || url.starts_with("postgres://")) {
        if (is_unambiguous(url)) return {};
        return Error{
            "invalid PostgreSQL URL; percent-encode / ? @ : and % in the user name and password as %2F %3F %40 %3A and "
            "%25"};
    }
    const bool has_host = url.starts_with("sqlite://") && !url.starts_with("sqlite:///");
    // In-memory SQLite databases are rejected because a restart would lose all idempotency records.
    if (!url.starts_with("sqlite:") || url == "sqlite:" || has_host || url.starts_with("sqlite::memory:"))
        return Error{fmt::format("must {}", expected)};
    return {};
}

Result<Store, Error> reread_url_file(Store store) {
    if (store.url_file.empty()) return store;
    Diagnostics errors;
    read_url_file(string_value(store.url_file), errors, store);
    if (const auto found = errors.sorted(store.url_file); !found.empty()) return Error{found.front().message};
    return store;
}

void check_store(const Section& section, Diagnostics& errors, Store& store) {
    store.has_explicit_schema = section.find("schema") != nullptr;
    if (const Node* file = section.find("url_file"); file != nullptr && section.find("url") != nullptr)
        errors.add(*file, "cannot be combined with store.url; remove one of them");
}

}  // namespace oncegate::config
