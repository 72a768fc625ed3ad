#include "cli/proxy_store.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <functional>
#include <utility>

#include "base/cidr.hpp"
#include "base/crypto/hash.hpp"
#include "base/text/ascii.hpp"
#include "base/text/fold.hpp"

namespace oncegate::cli {

namespace {

bool is_name_character(char c) { return (c >= 'a' && c <= 'z') || base::is_digit(c) || c == '-'; }

}  // namespace

std::optional<std::string> schema_of_name(std::string_view name) {
    auto schema = fmt::format("oncegate_{}", name);
    // PostgreSQL would truncate a longer identifier.
    if (name.empty() || schema.size() > 63 || !std::ranges::all_of(name, is_name_character)) return std::nullopt;
    std::ranges::replace(schema, '-', '_');
    return schema;
}

std::string default_name(const base::Endpoint& server) {
    auto host = base::canonical_address(server.host).value_or(base::to_lower(server.host));
    if (host == "127.0.0.1" || host == "::1" || host == "0.0.0.0" || host == "::") host = "localhost";
    auto address = server.unix_path.empty()
                       ? fmt::format("{}:{}", host, server.port)
                       : "unix" + std::filesystem::path(server.unix_path).lexically_normal().string();
    base::Sha256 hash;
    hash.update(address);
    std::ranges::replace_if(address, std::not_fn(is_name_character), '-');
    return fmt::format("{:.37}-{:.16}", address, base::to_hex(hash.finish()));
}

std::filesystem::path state_directory() {
    for (const auto& [variable, rest] : {std::pair{"XDG_STATE_HOME", "oncegate"}, {"HOME", ".local/state/oncegate"}}) {
        const char* value = std::getenv(variable);
        if (value != nullptr && *value == '/') return std::filesystem::path(value) / rest;
    }
    return {};
}

std::optional<std::string> without_secrets(std::string_view url) {
    auto query = url;
    std::string result(base::take_until(query, '?'));
    if (query.find('@') != std::string_view::npos) return std::nullopt;
    const auto colon = result.find(':', result.find("//"));
    if (const auto at_sign = result.rfind('@'); at_sign != std::string::npos && colon < at_sign)
        result.erase(colon, at_sign - colon);
    for (char separator = '?'; !query.empty();) {
        const auto parameter = base::take_until(query, '&');
        const auto name = base::fold(parameter.substr(0, parameter.find('=')));
        if (name.ends_with("password") || name.ends_with("secret") || name.starts_with("scram_")) continue;
        result.append(1, std::exchange(separator, '&')).append(parameter);
    }
    return result;
}

}  // namespace oncegate::cli
