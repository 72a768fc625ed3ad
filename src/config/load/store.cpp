#include "config/load/store.hpp"

#include <algorithm>
#include <boost/url/pct_string_view.hpp>
#include <string_view>

#include "base/text/ascii.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"

namespace oncegate::config {

namespace {

bool has_valid_port_syntax(std::string_view host) {
    const auto colon = host.rfind(':');
    if (colon == std::string_view::npos || host.find(']', colon) != std::string_view::npos) return true;
    const auto port = host.substr(colon + 1);
    return std::ranges::all_of(port, base::is_digit);
}

/// Returns false if a PostgreSQL URL appears to contain unescaped credentials. Part of the password could then be
/// parsed as the host, port or database name and leak in connection errors.
bool is_unambiguous(std::string_view url) {
    if (boost::urls::make_pct_string_view(url).has_error() || url.find("%00") != std::string_view::npos) return false;
    url.remove_prefix(url.find("//") + 2);
    url = url.substr(0, url.find('?'));
    auto hosts = url.substr(0, url.find('/'));
    const auto at_sign = hosts.find('@');
    if (at_sign == std::string_view::npos && url.find('@') != std::string_view::npos) return false;
    if (at_sign != std::string_view::npos) hosts.remove_prefix(at_sign + 1);
    if (hosts.find('@') != std::string_view::npos) return false;
    for (;;) {
        const auto comma = hosts.find(',');
        if (!has_valid_port_syntax(hosts.substr(0, comma))) return false;
        if (comma == std::string_view::npos) return true;
        hosts.remove_prefix(comma + 1);
    }
}

/// Reports an invalid store URL. The message does not repeat the URL, which can contain a password.
void check_store_url(const Node& node, std::string_view url, std::string_view expected, Diagnostics& errors) {
    if (url.starts_with("postgresql://") || url.starts_with("postgres://")) {
        if (is_unambiguous(url)) return;
        return errors.add(node,
                          "invalid PostgreSQL URL; percent-encode / ? @ : and % in the user name and password as %2F "
                          "%3F %40 %3A and %25");
    }
    const bool has_host = url.starts_with("sqlite://") && !url.starts_with("sqlite:///");
    // In-memory SQLite databases are rejected because a restart would lose all idempotency records.
    if (!url.starts_with("sqlite:") || url == "sqlite:" || has_host || url.starts_with("sqlite::memory:")) {
        errors.add(node, "must {}", expected);
    }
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

void load_url(Section& section, Store& store, Diagnostics& errors) {
    const Node* url = section.find("url");
    const Node* url_file = section.find("url_file");
    if (url != nullptr && name(*url, errors)) {
        store.url = url->text;
        check_store_url(*url, store.url, "be sqlite:PATH or postgresql://USER@HOST/DATABASE", errors);
    }
    if (url_file == nullptr) return;
    if (url != nullptr) errors.add(*url_file, "cannot be combined with store.url; remove one of them");
    const auto secret = read_secret(*url_file, errors);
    if (!secret) return;
    store.url = *secret;
    check_store_url(*url_file, store.url, "contain sqlite:PATH or postgresql://USER:PASSWORD@HOST/DATABASE", errors);
}

void load_acknowledgment(const Node& node, Store& store, Diagnostics& errors) {
    const auto value = name(node, errors);
    if (!value) return;
    if (value->find('@') == std::string::npos)
        errors.add(node, "must have the form ROUTE@CODE; copy the entry from the message that refuses the change");
    store.abandon_keys.insert(*value);
}

void load_cache(const Node& node, Store::Cache& cache, Diagnostics& errors) {
    Section section(node, errors);
    section.read("size", cache.bytes, Size{});
    section.read("max_age", cache.max_age, Duration{});
    section.finish();
}

}  // namespace

void load_store(const Node& node, Store& store, Diagnostics& errors) {
    static const Choice<bool> migrations{{{"auto", true}, {"never", false}}};
    Section section(node, errors);
    load_url(section, store, errors);
    section.read("schema", store.schema, schema_name);
    section.read("connections", store.connections, Integer{});
    section.read("timeout", store.timeout, Duration{});
    section.read("required", store.required, flag);
    section.read("migrate", store.migrate, migrations);
    if (const Node* cache = section.find("cache")) load_cache(*cache, store.cache, errors);
    section.read("encryption_key_file", store.encryption_key_file, readable_file);
    if (const Node* routes = section.find("abandon_keys")) {
        for (const Node* id : list_items(*routes, errors)) load_acknowledgment(*id, store, errors);
    }
    section.finish();
}

}  // namespace oncegate::config
