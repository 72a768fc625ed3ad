#include "core/record/replay_headers.hpp"

#include "http/status.hpp"

namespace oncegate::core {

std::string_view recorded_reason(const Record& record) {
    const std::string_view reason = record.response->reason;
    return reason.empty() && record.upstream_committed ? http::reason_phrase(record.response->status) : reason;
}

http::Fields for_replay(const http::Fields& stored, const ReplayRule& rule, std::string_view http_date) {
    const auto excluded = [&rule](std::string_view name) {
        return std::any_of(rule.exclude_headers.begin(), rule.exclude_headers.end(),
                           [name](const std::string& one) { return base::iequals(name, one); });
    };
    const auto asks_for_retry = [](const http::FieldView& field) {
        return base::iequals(field.value, "true") &&
               (base::iequals(field.name, "x-should-retry") || base::iequals(field.name, "Stripe-Should-Retry"));
    };
    bool date_due = rule.date == ReplayRule::Date::now;
    const bool keep_dates = !date_due;
    http::Fields fields;
    fields.reserve(stored.size() + 2, stored.memory_bytes() + rule.marker.size() + http_date.size() + 16);
    for (const auto field : stored) {
        if (excluded(field.name) || (!rule.marker.empty() && base::iequals(field.name, rule.marker))) continue;
        if (keep_dates || !base::iequals(field.name, "Date")) {
            fields.add(field.name, asks_for_retry(field) ? std::string_view("false") : field.value);
        } else if (date_due) {
            fields.add(field.name, http_date);
            date_due = false;
        }
    }
    if (date_due) fields.add("Date", http_date);
    if (!rule.marker.empty()) fields.add(rule.marker, "true");
    return fields;
}

}  // namespace oncegate::core
