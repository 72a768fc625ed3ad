#include "server/ownerless_log.hpp"

#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>

#include "base/text/time.hpp"
#include "core/record/summary.hpp"
#include "telemetry/logged_labels.hpp"

namespace oncegate::server {

void OwnerlessLog::apply_config(const config::Log& options) { logs_labels_ = telemetry::logs_labels(options); }

void OwnerlessLog::add(const core::Record& record) {
    constexpr std::size_t max_pending = 10'000;
    if (pending_.size() == max_pending) return;
    boost::json::object line{{"key_hash", process_.log_ids.encode_record(record.id)},
                             {"route", record.route},
                             {"created_at", base::format_time(record.created_ms)}};
    const auto summary = logs_labels_ ? core::decode_summary(record.summary) : std::nullopt;
    if (summary && !summary->labels.empty()) {
        auto& labels = line["labels"].emplace_object();
        for (const auto& label : summary->labels) labels[label.name] = label.value;
    }
    pending_.push_back(boost::json::serialize(line));
}

void OwnerlessLog::write_some() {
    constexpr int max_lines = 100;
    for (int count = 0; count < max_lines && !pending_.empty(); ++count) {
        process_.log.warning("request lost its owner, and may have executed", "record", pending_.front());
        pending_.pop_front();
    }
}

}  // namespace oncegate::server
