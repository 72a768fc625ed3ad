// `store`: which database, and how it is spoken to. Connection strings are read in full by the backend that uses them.

#include <algorithm>
#include <boost/url/pct_string_view.hpp>
#include <string_view>

#include "base/text/ascii.hpp"
#include "config/load/sections.hpp"
#include "config/yaml/readers.hpp"

namespace oncegate::config {

namespace {

bool has_port_or_none(std::string_view host) {
    const auto colon = host.rfind(':');
    if (colon == std::string_view::npos || host.find(']', colon) != std::string_view::npos) return true;
    const auto port = host.substr(colon + 1);
    return std::all_of(port.begin(), port.end(), base::is_digit);
}

/// Whether a PostgreSQL URL means what it says. One whose password has a character that should have been escaped is
/// read as another server, and complaints about that would show the password.
bool is_unambiguous(std::string_view url) {
    if (boost::urls::make_pct_string_view(url).has_error() || url.find("%00") != std::string_view::npos) return false;
    url.remove_prefix(url.find("//") + 2);
    url = url.substr(0, url.find('?'));
    auto hosts = url.substr(0, url.find('/'));
    const auto at = hosts.find('@');
    if (at == std::string_view::npos && url.find('@') != std::string_view::npos) return false;
    if (at != std::string_view::npos) hosts.remove_prefix(at + 1);
    if (hosts.find('@') != std::string_view::npos) return false;
    for (;;) {
        const auto comma = hosts.find(',');
        if (!has_port_or_none(hosts.substr(0, comma))) return false;
        if (comma == std::string_view::npos) return true;
        hosts.remove_prefix(comma + 1);
    }
}

/// What is wrong with a store's URL, without a word of it; nothing when it is one.
std::optional<std::string> objection_to(std::string_view url, std::string_view form) {
    constexpr std::string_view sqlite = "sqlite:";
    if (url.starts_with(sqlite)) {
        const auto path = url.substr(sqlite.size());
        const bool host = path.starts_with("//") && !path.starts_with("///");
        // :memory: would forget every key at a restart.
        if (!path.empty() && !host && !path.starts_with(":memory:")) return std::nullopt;
    } else if (url.starts_with("postgresql://") || url.starts_with("postgres://")) {
        if (is_unambiguous(url)) return std::nullopt;
        return "is no PostgreSQL URL: in a user's name and password / ? @ : and % are written %2F %3F %40 %3A and %25";
    }
    return std::string("must ").append(form);
}

std::optional<std::string> store_url(const Node& node, Problems& problems) {
    auto written = name(node, problems);
    if (!written) return written;
    const auto objection = objection_to(*written, "be sqlite:PATH or postgresql://USER@HOST/DATABASE");
    if (!objection) return written;
    problems.add(node, *objection);
    return std::nullopt;
}

/// A lower-case SQL identifier: it needs no quoting and is the same with it.
std::optional<std::string> schema_name(const Node& node, Problems& problems) {
    auto written = name(node, problems);
    if (!written) return std::nullopt;
    const bool valid = written->size() <= 63 && !base::is_digit(written->front()) &&
                       std::all_of(written->begin(), written->end(),
                                   [](char c) { return (c >= 'a' && c <= 'z') || base::is_digit(c) || c == '_'; });
    if (valid) return written;
    problems.add(node, "must be a lower-case SQL name of letters, digits and '_', at most 63 long");
    return std::nullopt;
}

void load_url(Section& section, Store& store, Problems& problems) {
    const Node* url = section.take("url");
    const Node* url_file = section.take_or_blank("url_file");
    if (url != nullptr) store.url = store_url(*url, problems).value_or(store.url);
    if (url_file == nullptr) return;
    if (url != nullptr) problems.add(*url_file, "store.url is written too; only one of the two may be");
    const auto secret = read_secret(*url_file, problems);
    if (!secret) return;
    store.url = *secret;
    // The content is a secret: the message names the file only.
    const auto objection = objection_to(*secret, "hold sqlite:PATH or postgresql://USER:PASSWORD@HOST/DATABASE");
    if (objection) problems.add(*url_file, *objection);
}

/// Records in memory. Above half a minute `max_age` would mean nothing: they are read anew after so long in any case.
void load_cache(const Node& node, Store::Cache& cache, Problems& problems) {
    Section section(node, problems);
    section.read("size", cache.bytes, Size{0, std::uint64_t{1} << 40});
    section.read("max_age", cache.max_age, Duration{milliseconds(100), std::chrono::seconds(30)});
    section.finish();
}

}  // namespace

void load_store(const Node& node, Store& store, Problems& problems) {
    static const Choice<bool> migrations{{{"auto", true}, {"never", false}}};
    Section section(node, problems);
    load_url(section, store, problems);
    section.read("schema", store.schema, schema_name);
    section.read("connections", store.connections, Integer{0, 1000});
    section.read("timeout", store.timeout, Duration{milliseconds(10), std::chrono::hours(1)});
    section.read("required", store.required, flag);
    section.read("migrate", store.migrate, migrations);
    if (const Node* cache = section.take("cache")) load_cache(*cache, store.cache, problems);
    section.read_or_blank("encryption_key_file", store.encryption_key_file, readable_file);
    section.finish();
}

}  // namespace oncegate::config
