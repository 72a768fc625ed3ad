#pragma once
// Whose key it is: the parts the policy names, and the record's identity made of them and the key.

#include <array>
#include <boost/json/object.hpp>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.hpp"
#include "core/policy/policy.hpp"
#include "core/record/record.hpp"
#include "http/message.hpp"

namespace oncegate::core {

/// What a scope part can be read from, beside the head. The texts must outlive it.
struct ScopeSource {
    std::string_view route;
    const http::RequestHead& head;
    std::string_view client_address = {};                        ///< by client_address(); empty: not known
    std::optional<std::string_view> client_cert = std::nullopt;  ///< by certificate_identity(); nothing: none was shown
    const boost::json::object* claims = nullptr;                 ///< of a verified token; null: none was sent
    const http::Fields* authorization = nullptr;  ///< what the authorisation service answered; null: not asked
};

/// One part's name ("header:Authorization") and value; an optional part that is absent has none.
struct ScopeValue {
    std::string part;
    std::optional<std::string> value;
};

/// The values in the policy's order, or the name of the first part that the request lacks.
Result<std::vector<ScopeValue>, Error> read_scope(const std::vector<ScopePart>& parts, const ScopeSource& source);

/// Whether `scope`, as read by `parts`, is what it would be by a later answer of the authorisation service.
bool auth_scope_matches(const std::vector<ScopePart>& parts, const std::vector<ScopeValue>& scope,
                        const http::Fields& authorization);

/// "header:Authorization", "route", "jwt:sub".
std::string name_of(const ScopePart& part);

/// What the ids of all records of one scope begin with, so that a store finds them together (to erase them, say).
using ScopePrefix = std::array<std::uint8_t, 8>;
ScopePrefix prefix_of(const std::vector<ScopeValue>& scope);

/// SHA-256 over the parts (name, presence, value) and the key, each length-prefixed, behind prefix_of(scope). The
/// last 24 bytes alone tell any two of them apart.
RecordId make_record_id(const std::vector<ScopeValue>& scope, std::string_view key);

}  // namespace oncegate::core
