#include "cli/keys/export_match.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <string_view>
#include <unordered_set>

#include "base/json/document.hpp"
#include "base/text/ascii.hpp"
#include "cli/keys/api.hpp"
#include "cli/keys/label_spelling.hpp"
#include "cli/keys/output.hpp"
#include "core/record/summary.hpp"

namespace oncegate::cli {

namespace json = boost::json;

namespace {

ListedRecord::Kind listed_kind(const json::object& record) {
    using enum ListedRecord::Kind;
    const auto state = string_at(record, "state");
    const bool needs_operator = record.at("operation_id").is_null() && record.at("delivery").is_null();
    if (state == "unknown" && needs_operator) return blocked;
    if (state == "in_flight" && needs_operator) return running;
    const auto* status = record.at("status").if_int64();
    const bool is_success = status != nullptr && *status / 100 == 2 && !record.contains("server_error");
    return state == "completed" && is_success ? succeeded : other;
}

/// Returns the `match` that the service may have written for a record. For example, the line of a record with the label
/// " 7.0" can have 7, and must not be used for another record with the label 7.
std::string likely_match(const ListedRecord& record) {
    if (record.is_exact) return match_text(record.label);
    const auto text = base::trim_ows(record.label);
    const auto number = base::json_text_at(text, "");
    return number.kind == base::JsonText::Kind::number ? number.value : match_text(text);
}

/// The number of listed records that have one label.
struct LabelCount {
    std::size_t all = 0;
    std::size_t succeeded = 0;
};

/// The lines and records whose labels have one loose_form().
struct Spellings {
    std::size_t spare_line = 0;   ///< A line that no successful record accounts for, or 0.
    std::string_view unlisted{};  ///< The label of a record that has no line, although the file is newer.
};

/// What the export and the other records say about the label of a blocked record.
struct LabelUses {
    const ExportLine* line = nullptr;
    Spellings similar;
    std::size_t records = 0;  ///< The number of records with the label.
};

/// Returns why the export proves nothing about a blocked record, or an empty string.
std::string ambiguity(const ListedRecord& record, const std::string& name, const std::string& written_at,
                      const LabelUses& uses) {
    const auto [line, similar, records] = uses;
    if (record.created_at > written_at) return "it is newer than the file; export again";
    if (record.label.empty()) return fmt::format("it has no label {}", name);
    const auto label = format_label(name, record.label);
    if (!record.is_exact)
        return fmt::format(
            "the service may spell {} differently, because the value is truncated, escaped, surrounded "
            "by spaces, or a number with a simpler form",
            label);
    if (records > 1) return fmt::format("{} records have {}", records, label);
    if (line != nullptr && line->count > 1)
        return fmt::format("{} lines have {}, of which line {} is the first", line->count, label, line->number);
    if (line != nullptr && !similar.unlisted.empty())
        return fmt::format("line {} may have another spelling of {}", line->number,
                           format_label(name, similar.unlisted));
    if (line == nullptr && similar.spare_line > 0)
        return fmt::format("line {} may have another spelling of {}", similar.spare_line, label);
    if (line == nullptr && may_be_converted(record.label))
        return fmt::format("no line has {}, but the service may have converted its special characters", label);
    if (line == nullptr && has_fraction(record.label))
        return fmt::format("no line has {}, but the service may have rounded it", label);
    return {};
}

}  // namespace

ListedRecord::ListedRecord(const json::object& record, const std::string& label_name)
    : kind(listed_kind(record)),
      created_at(string_at(record, "created_at")),
      label(string_at(record.at("labels").as_object(), label_name)) {
    core::RequestSummary summary;
    summary.labels.push_back({label_name, label});
    is_exact = !core::exact_label(summary, label_name).empty();
    if (kind == Kind::blocked) details = record;
}

ExportMatch match_export(const ServiceExport& listed, const ListedRecords& records, const std::string& label_name) {
    using Kind = ListedRecord::Kind;
    const auto& lines = listed.lines;
    std::vector<const ListedRecord*> by_time;
    std::unordered_map<std::string, LabelCount> uses;
    std::unordered_map<std::string, Spellings> spellings;
    const PossibleLosses losses(lines);
    std::string_view newest_blocked;
    for (const auto& [id, record] : records) {
        by_time.push_back(&record);
        const auto text = likely_match(record);
        auto& count = uses[text];
        ++count.all;
        count.succeeded += record.kind == Kind::succeeded ? 1 : 0;
        if (!text.empty() && record.created_at <= listed.written_at && !lines.contains(text)) {
            for (const auto& form : losses.forms_of(text)) spellings[form].unlisted = record.label;
        }
        if (record.kind == Kind::blocked)
            newest_blocked = std::max<std::string_view>(newest_blocked, record.created_at);
    }
    std::ranges::sort(by_time, {}, &ListedRecord::created_at);
    for (const auto& [text, line] : lines) {
        const auto found = uses.find(text);
        if (found == uses.end() || line.count > found->second.succeeded)
            spellings[loose_form(text)].spare_line = line.number;
    }

    ExportMatch match;
    std::unordered_set<const ExportLine*> used;
    for (const auto* record : by_time) {
        const auto text = likely_match(*record);
        const auto found = lines.find(text);
        const auto* line = found == lines.end() ? nullptr : &found->second;
        if (record->kind == Kind::running) match.running.push_back(record->created_at);
        // A later record can be missing from a correct export, because the service is still in use.
        if (record->kind == Kind::succeeded && record->is_exact && record->created_at < newest_blocked) {
            ++match.checked;
            if (line == nullptr) match.missing.push_back(format_label(label_name, record->label));
        }
        if (record->kind != Kind::blocked) continue;
        used.insert(line);
        const auto& details = record->details;
        LabelUses label_uses{line, spellings[loose_form(text)], uses.at(text).all};
        for (const auto& form : losses.forms_of(text))
            label_uses.similar.spare_line = std::max(label_uses.similar.spare_line, spellings[form].spare_line);
        if (const auto detail = ambiguity(*record, label_name, listed.written_at, label_uses); !detail.empty()) {
            match.ambiguous.push_back(
                json::object{{"id", details.at("id")}, {"key_hash", details.at("key_hash")}, {"detail", detail}});
        } else if (line == nullptr) {
            match.unlisted.push_back(details);
        } else {
            match.resolvable.push_back(details);
            match.responses.push_back(line->response);
        }
    }
    for (const auto& [text, line] : lines) match.unused_lines += used.contains(&line) ? 0 : line.count;
    return match;
}

}  // namespace oncegate::cli
