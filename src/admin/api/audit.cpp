#include "admin/api/audit.hpp"

#include <boost/json/serialize.hpp>
#include <utility>

namespace oncegate::admin {

namespace json = boost::json;

Deed read_deed(std::string_view action, Members& members) {
    constexpr std::size_t reason_bytes_max = 1000;
    constexpr std::size_t name_bytes_max = 200;
    Deed deed{std::string(action), {}, {}};
    deed.reason = members.need_text("reason", reason_bytes_max);
    deed.by = members.text("by", name_bytes_max);
    return deed;
}

Deed read_deed(std::string_view action, const core::RecordId& id, const Call& call, Members& members) {
    auto deed = read_deed(action, members);
    deed.record = base::to_hex(id);
    deed.key_hash = call.services.log_names.of_record(id);
    return deed;
}

Answer ended(const Call& call, const Deed& deed, End end) {
    json::object line{{"action", deed.action}, {"record", deed.record}};
    if (!deed.key_hash.empty()) line["key_hash"] = deed.key_hash;
    if (!deed.route.empty()) line["route"] = deed.route;
    line["outcome"] = end.outcome;
    line["reason"] = deed.reason;
    if (!deed.by.empty()) line["by"] = deed.by;
    line["from"] = call.peer;
    call.services.log.audit(json::serialize(line));
    return std::move(end.answer);
}

}  // namespace oncegate::admin
