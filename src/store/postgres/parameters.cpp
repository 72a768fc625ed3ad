#include "store/postgres/parameters.hpp"

#include <array>
#include <optional>
#include <tuple>

#include "store/legacy_reasons.hpp"
#include "store/postgres/rows.hpp"
#include "store/record_codec.hpp"

namespace oncegate::store {
namespace {

auto parameter_values(const Claim& claim) {
    return std::tuple(claim.id, claim.owner, PgText(claim.route), encode_fingerprint(claim.fingerprint),
                      PgText(claim.trace.trace()), claim.lease, claim.ttl, claim.tombstone, full_id(claim.id));
}

auto parameter_values(const Complete& operation) {
    const auto* response = operation.state == core::State::completed ? operation.response.get() : nullptr;
    const auto& token = operation.token;
    return std::tuple(token.id, token.owner, token.attempt, PgText(pg_state_name(operation.state)),
                      PgText(stored_reason(operation)), operation.by == Complete::By::upstream,
                      response ? std::optional(encode_head(*response)) : std::nullopt,
                      response ? std::optional<std::string_view>(response->body) : std::nullopt,
                      response ? response->chunks : 0, response ? response->body_bytes : 0);
}

template <class Op>
PgQuery bind_operations(Sql single, Sql batch, const std::vector<const Op*>& operations) {
    if (operations.size() == 1) {
        const auto bind = [&](const auto&... values) { return make_query(single, values...); };
        return std::apply(bind, parameter_values(*operations.front()));
    }
    std::array<PgArray, std::tuple_size_v<decltype(parameter_values(*operations.front()))>> columns;
    for (const auto* operation : operations) {
        auto column = columns.begin();
        std::apply([&](const auto&... values) { ((column++)->add(values), ...); }, parameter_values(*operation));
    }
    PgQuery query{batch, {}};
    query.parameters.reserve(columns.size());
    for (auto& column : columns) query.parameters.push_back(column.take());
    return query;
}

}  // namespace

PgQuery claim_query(const std::vector<const Claim*>& claims) {
    return bind_operations(Sql::claim, Sql::claim_batch, claims);
}

PgQuery complete_query(const std::vector<const Complete*>& completions) {
    return bind_operations(Sql::complete, Sql::complete_batch, completions);
}

}  // namespace oncegate::store
