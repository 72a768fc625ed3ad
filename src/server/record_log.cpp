#include "server/record_log.hpp"

#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>

#include "base/text/time.hpp"
#include "core/record/summary.hpp"
#include "telemetry/logged_labels.hpp"

namespace oncegate::server {

void RecordLog::apply_config(const config::Log& options) { logs_labels_ = telemetry::logs_labels(options); }

std::string RecordLog::describe(const core::RecordId& id, std::string_view route, std::int64_t created_ms,
                                std::string_view summary) const {
    boost::json::object line{{"key_hash", process_.log_ids.encode_record(id)},
                             {"route", route},
                             {"created_at", base::format_time(created_ms)}};
    const auto decoded = logs_labels_ ? core::decode_summary(summary) : std::nullopt;
    if (decoded && !decoded->labels.empty()) {
        auto& labels = line["labels"].emplace_object();
        for (const auto& label : decoded->labels) labels[label.name] = label.value;
    }
    return boost::json::serialize(line);
}

void RecordLog::add_ownerless(const core::Record& record) {
    constexpr std::size_t max_pending = 10'000;
    if (pending_.size() < max_pending)
        pending_.push_back(describe(record.id, record.route, record.created_ms, record.summary));
}

void RecordLog::write_expiry(const store::ExpiredDeadLetter& expired) {
    process_.log.warning("dead letter expired without being delivered", "record",
                         describe(expired.id, expired.route, expired.created_ms, expired.summary));
}

void RecordLog::write_some() {
    constexpr int max_lines = 100;
    for (int count = 0; count < max_lines && !pending_.empty(); ++count) {
        process_.log.warning("request lost its owner, and may have executed", "record", pending_.front());
        pending_.pop_front();
    }
}

}  // namespace oncegate::server
