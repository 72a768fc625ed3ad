#include "config/policy/settings.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "base/result.hpp"
#include "base/text/ascii.hpp"
#include "core/policy/presets.hpp"
#include "core/record/summary.hpp"

namespace oncegate::config {

namespace {

using namespace std::chrono_literals;
using core::AcceptedResponse;
using core::AskRule;
using core::CompleterRule;
using core::Delivery;
using core::ErrorTemplate;
using core::InFlightRule;
using core::LabelRule;
using core::OrderRule;
using core::Policy;
using core::RecordRule;
using core::ReplayRule;
using core::StatusSet;

std::optional<std::string> read_preset(const Node& node, Diagnostics& errors) {
    auto value = text(node, errors);
    if (!value || core::preset(*value)) return value;
    return errors.reject(node, "unknown preset '{}'{}", *value, name_hint(*value, core::preset_names()));
}

/// Reads whether request fingerprinting is disabled (`fingerprint: off`) or enabled (the value is a mapping). Nested
/// settings such as `fingerprint.body` are read separately.
void read_fingerprint(const Node& node, Diagnostics& errors, Policy& policy) {
    if (node.kind == Node::Kind::mapping) {
        policy.fingerprint.off = false;
    } else if (node.kind == Node::Kind::scalar && node.text == "off") {
        policy.fingerprint.off = true;
    } else {
        errors.add(node, "must be 'off' or a mapping with the keys 'include', 'body', 'ignore' or 'mismatch_status'");
    }
}

std::string show_fingerprint(const Policy& policy) { return policy.fingerprint.off ? "off" : ""; }

std::string show_wait(const InFlightRule& rule) {
    return rule.action == InFlightRule::Action::wait ? duration_text(rule.wait) : "";
}

constexpr Setting<InFlightRule> in_flight_settings[] = {
    {"action", choice<&InFlightRule::action>(),
     "How to handle a duplicate that arrives while the original request is still running."},
    {"wait", member<&InFlightRule::wait, nullptr, show_wait>(), duration(1ms, 1h), none,
     "How long a duplicate request waits for the original to finish before it is rejected with status 409."},
};

void read_scope_limit(const Node& node, Diagnostics& errors, Policy& policy) {
    auto& limit = policy.max_in_flight_per_scope;
    if (node.text == "auto") {
        limit.reset();
    } else if (node.text == "off") {
        limit = 0;
    } else if (node.text.find_first_not_of("0123456789") != std::string::npos) {
        errors.add(node, "must be auto, off or a number of requests");
    } else {
        limit = read_integer(node, errors);
    }
}

std::string show_scope_limit(const Policy& policy) {
    const auto& limit = policy.max_in_flight_per_scope;
    if (policy.delivery == Delivery::async) return {};
    if (!limit) return "auto";
    return *limit == 0 ? "off" : std::to_string(*limit);
}

/// Reads statuses (`404`), ranges (`500-504`) and classes (`5xx`). If the type of the node allows it, an entry with the
/// suffix `?` is conditional. An entry that starts with `add` or `remove` changes the inherited `statuses`.
void read_statuses(const Node& node, Diagnostics& errors, StatusSet& statuses) {
    StatusSet all, conditional, removed;
    const bool is_list = node.type->shape == ValueType::Shape::list;
    const auto items = list_items(node, errors);
    std::size_t changes = 0;
    for (const Node* item : items) {
        auto entry = text(*item, errors);
        if (!entry) continue;
        auto* set = &all;
        if (node.type->scalar == ValueType::Scalar::free_status && entry->ends_with('?')) {
            entry->pop_back();
            set = &conditional;
        }
        if (is_list && (entry->starts_with("add ") || entry->starts_with("remove "))) {
            if (entry->starts_with("remove ")) set = &removed;
            entry->erase(0, entry->find(' ') + 1);
            ++changes;
        }
        if (const auto added = add_statuses(*set, *entry); !added) errors.add(*item, added.error().message);
    }
    if (changes > 0 && changes < items.size())
        errors.add(node, "either all entries or none must start with add or remove");
    if (changes == 0) statuses = {};
    statuses.merge(all.add_conditional(conditional)).remove(removed);
}

std::optional<std::string> probe_path(const Node& node, Diagnostics& errors) {
    auto path = text(node, errors);
    if (!path || path->empty()) return path;
    if (path->starts_with('/') && path->contains('{') && path->rfind('{') < path->rfind('}') &&
        std::ranges::count(*path, '{') == std::ranges::count(*path, '}') &&
        path->find_first_of(" #\t\r\n") == std::string::npos)
        return path;
    return errors.reject(node, "must be a path that contains {{key}}, such as /payments/by-key/{{key}}");
}

std::optional<std::string> result_pointer(const Node& node, Diagnostics& errors) {
    auto pointer = json_pointer(node, errors);
    if (!pointer) return pointer;
    // With /0/ in place of /*/, the whole list would be recorded.
    if (pointer->contains("/*/") ? std::ranges::count(*pointer, '*') == 1
                                 : !pointer->contains('*') && !pointer->contains("/0/"))
        return pointer;
    return errors.reject(node, "must be like /order_id for an object, or /results/*/order_id for a list");
}

std::optional<std::string> member_name(const Node& node, Diagnostics& errors) {
    auto name = text(node, errors);
    const auto is_plain = [](char c) { return base::is_alpha(c) || base::is_digit(c) || c == '_' || c == '-'; };
    if (!name || std::ranges::all_of(*name, is_plain)) return name;
    return errors.reject(node, "must be one name of letters, digits, _ or -, such as data");
}

std::string show_ask_post(const AskRule& rule) { return rule.post ? yaml_text(rule.post->text()) : ""; }

constexpr ValueType status_type{.scalar = ValueType::Scalar::status};
constexpr ValueType free_status_type{.scalar = ValueType::Scalar::free_status};
constexpr ValueType probe_statuses = single_or_list(status_type, "status or status list");

constexpr Setting<AskRule> ask_settings[] = {
    {"get", member<&AskRule::get>(), text_value("URL path with optional query", probe_path), required,
     "The upstream URL that Oncegate requests with `GET` to find out whether an earlier request executed."},
    {"result", member<&AskRule::result>(), text_value("JSON pointer", result_pointer), none,
     "The place of the key in the response, such as `/order_id`, or `/results/*/order_id` in a list."},
    {"status", member<&AskRule::status>(), integer(200, 299), "The status with which a found result is recorded."},
    {"envelope", member<&AskRule::envelope>(), text_value("member name", member_name), none,
     "The JSON member that holds the found object in the recorded response."},
    {"release_if_empty", member<&AskRule::release_if_empty>(), boolean,
     "Declares that an empty list at `ask.result` means that the original request was not executed."},
    {"post", member<&AskRule::post, read_path, show_ask_post>(), text_value("path pattern"), described("all requests"),
     "The path of the `POST` requests whose results `ask.get` finds."},
    {"not_done", member<&AskRule::not_done, read_statuses>(), probe_statuses,
     "The statuses from the `ask.get` URL that mean the original request was not executed."},
    {"not_done_after", member<&AskRule::not_done_after>(), duration(0s, 24h),
     "How long after an attempt has ended the upstream may still be processing the request."},
};

void read_ask(const Node& node, Diagnostics& errors, AskRule& rule) {
    rule = {};
    Section section(node, errors);
    if (section.read(ask_settings, rule).has_errors()) return;
    const bool is_list = rule.result.contains('*');
    if (rule.release_if_empty && !is_list) errors.add(node, "ask.release_if_empty requires ask.result with a *");
    if (rule.not_done.contains(200)) errors.add(node, "ask.not_done cannot contain 200, which means executed");
    if (is_list && !rule.not_done.empty())
        errors.add(node, "ask.not_done cannot be used with a list, whose 404 means that the URL is wrong");
    if (rule.result.empty() && !rule.envelope.empty()) errors.add(node, "ask.envelope requires ask.result");
    if (rule.result.empty() && rule.get.find("{key}", rule.get.find('?')) != std::string::npos)
        errors.add(node, "{key} in the query requires ask.result, such as /*/id, because an empty list has status 200");
    if (rule.post && rule.post->text().ends_with("/**"))
        errors.add(node, "ask.post must name one operation, such as /orders");
}

std::string show_ask(const Policy& policy) {
    if (policy.ask.get.empty() || policy.unknown_outcome != core::UnknownOutcomeRule::ask) return {};
    return show_block<ask_settings>(policy.ask);
}

bool is_label_name(std::string_view name) {
    return !name.empty() && name.size() <= core::max_label_name_bytes && name.front() >= 'a' &&
           name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_") == std::string_view::npos;
}

std::optional<LabelRule> read_label(const Node::Entry& entry, Diagnostics& errors) {
    if (!is_label_name(entry.key)) {
        return errors.reject(
            entry.value,
            "a label name must start with a letter and have at most {} lower-case letters, digits or underscores",
            core::max_label_name_bytes);
    }
    const auto source = text(entry.value, errors);
    if (!source) return std::nullopt;
    if (*source == "key") return LabelRule{entry.key, LabelRule::Source::key, {}};
    const auto kind = source->substr(0, source->find(':'));
    if (kind == "jwt" && source->size() > kind.size() + 1)
        return LabelRule{entry.key, LabelRule::Source::jwt, {{}, source->substr(kind.size() + 1)}};
    if (kind == "auth") {
        const auto header = source->substr(std::min(kind.size() + 1, source->size()));
        if (!base::is_token(header))
            return errors.reject(entry.value, "'{}' requires a valid header name, such as auth:X-User", *source);
        return LabelRule{entry.key, LabelRule::Source::auth, {core::KeyLocation::Kind::header, header}};
    }
    if (kind != "header" && kind != "query" && kind != "json" && kind != "form") {
        const auto hint = name_hint(kind, entry.value.type->keyword_list());
        return errors.reject(entry.value, "'{}' is not a valid label source{}", *source, hint);
    }
    auto location = key_location(entry.value, errors);
    if (!location) return std::nullopt;
    return LabelRule{entry.key, LabelRule::Source::request, std::move(*location)};
}

std::optional<std::vector<LabelRule>> read_labels(const Node& node, Diagnostics& errors) {
    if (node.kind != Node::Kind::mapping)
        return errors.reject(node,
                             "expected a mapping from label names to sources, such as {{ order: json:/order_id }}");
    if (node.entries.size() > core::max_labels)
        return errors.reject(node, "must not have more than {} labels", core::max_labels);
    std::vector<LabelRule> labels;
    for (const auto& entry : node.entries) {
        if (auto label = read_label(entry, errors)) labels.push_back(std::move(*label));
    }
    return labels;
}

constexpr Setting<RecordRule> record_settings[] = {
    {"free_statuses", member<&RecordRule::free_statuses, read_statuses>(), list_of(free_status_type, "status list"),
     "The upstream response statuses that mean the request had no effect."},
    {"unknown_statuses", member<&RecordRule::unknown_statuses, read_statuses>(), list_of(status_type, "status list"),
     "The upstream response statuses that leave it uncertain whether the request executed."},
    {"upstream_decides", member<&RecordRule::upstream_decides>(), boolean,
     "Lets the upstream classify each response with an `Idempotency-Outcome` header, which overrides "
     "`record.free_statuses` and `record.unknown_statuses`."},
    {"body_limit", member<&RecordRule::body_limit>(), byte_size(0, 16 * gib),
     "The largest response body that Oncegate stores for replay."},
    {"exclude_headers", member<&RecordRule::exclude_headers>(), header_names,
     "The response headers and trailers that Oncegate does not store, and therefore does not replay to retries."},
    {"respect_no_store", member<&RecordRule::respect_no_store>(), boolean,
     "Prevents Oncegate from storing responses that have `Cache-Control: no-store`."},
    {"labels", member<&RecordRule::labels, read_labels>(),
     by_name(one_of("header:NAME query:NAME json:/POINTER form:NAME jwt:CLAIM auth:NAME key"),
             "mapping of label names to sources"),
     none, "Values from the request that are stored with its record, so that an operator can identify the request."},
};

constexpr Setting<ReplayRule> replay_settings[] = {
    {"mode", choice<&ReplayRule::mode>(),
     "Whether a retry receives the recorded response (`stored`) or the current state of the resource that the original "
     "request created (`refresh`)."},
    {"exclude_headers", member<&ReplayRule::exclude_headers>(), header_names,
     "The recorded headers to omit from replays, such as `[Set-Cookie]`."},
};

/// Reads the initial and maximum retry delay, such as `5s..5m`.
void read_backoff(const Node& node, Diagnostics& errors, CompleterRule& rule) {
    const auto value = text(node, errors);
    if (!value) return;
    const auto separator = value->find("..");
    const auto first = parse_duration(value->substr(0, separator));
    const auto longest = parse_duration(separator == std::string::npos ? "" : value->substr(separator + 2));
    const milliseconds min(node.type->min);
    const milliseconds max(node.type->max);
    if (!first || !longest || *first > *longest) {
        errors.add(node, "'{}' is not a valid duration range; use MIN..MAX, such as 5s..5m", *value);
    } else if (*first < min || *longest > max) {
        errors.add(node, "both durations must be between {} and {}", duration_text(min), duration_text(max));
    } else {
        rule.min_backoff = *first;
        rule.max_backoff = *longest;
    }
}

std::string show_backoff(const CompleterRule& rule) {
    return duration_text(rule.min_backoff) + ".." + duration_text(rule.max_backoff);
}

constexpr ValueType duration_range(ValueType type) {
    type.scalar = ValueType::Scalar::duration_range;
    return type;
}

constexpr Setting<CompleterRule> completer_settings[] = {
    {"after", member<&CompleterRule::after>(), duration(1ms, 24h, "duration ({}, below `ttl`)"),
     "The delay between the first use of a key and the first background retry."},
    {"attempts", member<&CompleterRule::attempts>(), integer(1, 1000),
     "How many times Oncegate tries to send a request in the background."},
    {"backoff", member<&CompleterRule::min_backoff, read_backoff, show_backoff>(),
     duration_range(duration(1ms, 24h, "duration range ({}, below `ttl`)")),
     "The initial and maximum delay between background attempts, written as `MIN..MAX`."},
    {"concurrency", member<&CompleterRule::concurrency>(), integer(0, 1000),
     "The maximum number of background attempts of this route that an Oncegate process runs at the same time."},
};

constexpr Setting<AcceptedResponse> accepted_settings[] = {
    {"status", member<&AcceptedResponse::status>(), integer(200, 299),
     "The HTTP status that the client receives once its request is queued on a route with `delivery: async`."},
    {"content_type", member<&AcceptedResponse::content_type>(), text_value("media type", media_type),
     "The content type of `accepted.body`."},
    {"body", member<&AcceptedResponse::body>(), text_value(), none,
     "The response body that the client receives once its request is queued on a route with `delivery: async`."},
};

void read_accepted(const Node& node, Diagnostics& errors, AcceptedResponse& response) {
    response = {};
    Section section(node, errors);
    if (section.read(accepted_settings, response).has_errors()) return;
    if ((response.status == 204 || response.status == 205) && !response.body.empty())
        errors.add(node, "a response with status {} cannot have a body", response.status);
    if (const Node* type = section.find("content_type"); type != nullptr && response.body.empty())
        errors.add(*type, "has no effect unless accepted.body is set");
}

std::string show_accepted(const Policy& policy) {
    if (policy.delivery != Delivery::async) return {};
    if (policy.accepted.body.empty()) return fmt::format("{{status: {}}}", policy.accepted.status);
    return show_block<accepted_settings>(policy.accepted);
}

/// Reads a value such as `json:/data/id` and returns its JSON pointer.
std::optional<std::string> json_source(const Node& node, Diagnostics& errors) {
    if (!text(node, errors)) return std::nullopt;
    if (!node.text.starts_with("json:/")) return errors.reject(node, "must have the form json:/POINTER");
    Node pointer = node;
    pointer.text = node.text.substr(node.text.find('/'));
    return json_pointer(pointer, errors);
}

std::string show_json_source(const std::string& pointer) { return yaml_text("json:" + pointer); }

constexpr Setting<OrderRule> order_settings[] = {
    {"entity", member<&OrderRule::entity, json_source, show_json_source>(), one_of("json:/POINTER"), required,
     "The field in the JSON request body that identifies the object that an event describes, such as an invoice ID."},
    {"sequence", member<&OrderRule::sequence, json_source, show_json_source>(), one_of("json:/POINTER"), required,
     "The field in the JSON request body that determines which of two events about the same object is newer."},
};

constexpr Setting<ErrorTemplate> template_settings[] = {
    {"content_type", member<&ErrorTemplate::content_type>(), text_value("media type", media_type),
     "The content type of the error body."},
    {"body", member<&ErrorTemplate::body>(), text_value(), required,
     "The error body, which can contain the placeholders `{code}`, `{detail}` and `{status}`."},
};

void check_template(const Section& section, Diagnostics& errors, const ErrorTemplate& error_template) {
    if (section.has_errors()) return;
    if (const auto valid = core::validate_template(error_template); !valid)
        errors.add(*section.find("body"), valid.error().message);
}

void read_errors(const Node& node, Diagnostics& errors, Policy& policy) {
    policy.errors.clear();
    if (node.kind == Node::Kind::scalar) {
        if (node.text == "json") return errors.add(node, "'json' applies to all routes; set it in server.errors");
        if (node.text != "problem") errors.add(node, "must be 'problem' or a mapping of problem types to templates");
        return;
    }
    if (node.kind != Node::Kind::mapping) return errors.add(node, "expected a mapping");
    std::vector<std::string> names;
    for (const auto kind : core::all_problem_kinds()) {
        const Node* template_node = node.find(names.emplace_back(core::fragment(kind)));
        if (template_node == nullptr) continue;
        if (!core::has_route(kind)) {
            errors.add(*template_node, "cannot be customized because this error occurs before a route is selected");
        } else {
            read_mapping<template_settings, check_template>(*template_node, errors, policy.errors[kind]);
        }
    }
    for (const auto& entry : node.entries) {
        if (!std::ranges::contains(names, entry.key)) report_unknown_key(node, entry, names, errors);
    }
}

std::string show_errors(const Policy& policy) {
    const auto entry = [](const auto& item) {
        return fmt::format("{}: {{ {} }}", core::fragment(item.first), entries_text(template_settings, item.second));
    };
    return policy.errors.empty() ? "problem" : "{ " + comma_separated(policy.errors, entry) + " }";
}

/// policy/layer reads the rows without a member, which are `policy` and the groups in add_row().
constexpr Setting<Policy> policy_rows[] = {
    {"preset", member<&Policy::preset>(), one_of(core::preset_names, read_preset),
     "The built-in group of settings, or preset, to start from."},
    {"policy", text_value(), none,
     "The name of an entry in the top-level `policies` mapping whose settings are inherited."},
    {"mode", choice<&Policy::mode>(), "Whether Oncegate deduplicates requests on the route."},
    {"scope", member<&Policy::scope, read_scope>(), list_of(one_of(scope_keywords)), described("`[\"caller?\"]`"),
     "The request attributes, such as the route and the caller's identity, that form the namespace of an idempotency "
     "key."},
    {"key", mapping_of<key_table>(), none, "The source and format of the idempotency key."},
    {"credentials", mapping_of<credential_table>(), none,
     "Adjusts the credentials that a retry must share with the original request."},
    {"fingerprint", member<&Policy::fingerprint, read_fingerprint, show_fingerprint>(),
     with_keywords(mapping_of<fingerprint_table>(), "off", "mapping or {}"), described("enabled"),
     "Detects the reuse of a key for a different request."},
    {"in_flight", mapping_of<in_flight_settings>(), none,
     "How to handle duplicates while the original request is running."},
    {"max_in_flight_per_scope", member<&Policy::max_in_flight_per_scope, read_scope_limit, show_scope_limit>(),
     with_keywords(integer(0, 1'000'000), "auto off", "`auto`, `off` or integer ({})"),
     "The maximum number of keyed requests of one scope that an Oncegate process executes at the same time."},
    {"lease", member<&Policy::lease>(), duration(1s, 24h),
     "How long an Oncegate instance's lock on a key, called a *claim*, remains valid without renewal."},
    {"unknown_outcome", choice<&Policy::unknown_outcome>(),
     "How to handle a retry when the upstream may have executed the request but no complete response was recorded."},
    {"ask", member<&Policy::ask, read_ask, show_ask>(), mapping_of<ask_settings>(), none,
     "Configures the *outcome probe* for `unknown_outcome: ask`."},
    {"receipts", member<&Policy::receipts>(), boolean,
     "Declares that the upstream saves a receipt for each operation, so that a request with an unknown outcome can be "
     "sent again."},
    {"store_down", choice<&Policy::store_down>(),
     "How to handle requests with an idempotency key while Oncegate's database (the store) is unavailable."},
    {"record", mapping_of<record_settings>(), none, "What Oncegate stores for each request."},
    {"replay", mapping_of<replay_settings>(), none, "How Oncegate replays a recorded response."},
    {"ttl", member<&Policy::ttl>(), duration(1s, 3650 * 24h, "duration ({}, at least `lease`)"),
     "How long Oncegate deduplicates requests with an idempotency key, measured from the key's first use."},
    {"tombstone", member<&Policy::tombstone>(), duration(0s, 3650 * 24h),
     "How long Oncegate remembers a key after its `ttl` has elapsed."},
    {"after_ttl", choice<&Policy::after_ttl>(),
     "Whether a request with an expired key is forwarded as a new request (`execute`) or rejected with status 412 "
     "(`reject`)."},
    {"completer", section<&Policy::completer, completer_settings>(), none,
     "Enables background retries: if a request's outcome is unknown, Oncegate resends it to the upstream without "
     "waiting for the client to retry."},
    {"delivery", choice<&Policy::delivery>(), "Whether the client waits for the upstream's response."},
    {"accepted", member<&Policy::accepted, read_accepted, show_accepted>(), mapping_of<accepted_settings>(), none,
     "The acknowledgment that the client receives on a route with `delivery: async`."},
    {"order", section<&Policy::order, order_settings>(), none,
     "Prevents an older webhook event from overwriting a newer one."},
    {"errors", member<&Policy::errors, read_errors, show_errors>(),
     collection(ValueType::Shape::by_problem_type, with_keywords(mapping_of<template_settings>(), "problem"),
                "{} or mapping"),
     "The body format of the errors that Oncegate generates."},
    {"documentation", member<&Policy::documentation>(), nullable(text_value("URL", http_url)),
     described("the built-in policy page"), "The documentation page that Oncegate's error responses link to."},
};

/// The order of the top-level keys in `oncegate explain`. A key that is not listed follows them.
constexpr std::string_view explain_order =
    "mode key scope credentials fingerprint in_flight max_in_flight_per_scope lease unknown_outcome ask ttl after_ttl "
    "tombstone store_down receipts record replay errors documentation";

/// Appends the settings of `table`, which belong to the member `group`.
template <class Rule>
void add_group(std::vector<PolicySetting>& all, std::string_view key, Rule Policy::* group,
               std::type_identity_t<Table<Rule>> table) {
    for (const auto& row : table) {
        const auto read = [&row, group](const Node& node, Diagnostics& errors, Policy& policy) {
            row.read(node, errors, policy.*group);
        };
        const auto show = [&row, group, key](const Policy& policy) {
            return key == "fingerprint" && policy.fingerprint.off ? "" : row.show(row.type, policy.*group);
        };
        all.push_back({fmt::format("{}.{}", key, row.key), read, show});
    }
}

/// Appends the setting that `row` defines, or the settings of its group.
void add_row(std::vector<PolicySetting>& all, const Setting<Policy>& row) {
    if (row.read != nullptr && row.key != "preset") {
        base::require(row.show != nullptr, "a policy setting cannot be formatted");
        all.push_back({std::string(row.key), row.read, [&row](const Policy& p) { return row.show(row.type, p); }});
    }
    if (row.key == "key") add_group(all, row.key, &Policy::key, key_table);
    if (row.key == "credentials") add_group(all, row.key, &Policy::credentials, credential_table);
    if (row.key == "fingerprint") add_group(all, row.key, &Policy::fingerprint, fingerprint_table);
    if (row.key == "in_flight") add_group(all, row.key, &Policy::in_flight, in_flight_settings);
    if (row.key == "record") add_group(all, row.key, &Policy::record, record_settings);
    if (row.key == "replay") add_group(all, row.key, &Policy::replay, replay_settings);
}

}  // namespace

constinit const Table<Policy> policy_table = policy_rows;

const std::vector<PolicySetting>& policy_settings() {
    static const auto ordered = [] {
        std::vector<PolicySetting> all;
        const auto keys = one_of(explain_order).keyword_list();
        for (const std::string_view key : keys) add_row(all, *std::ranges::find(policy_rows, key, &Definition::key));
        for (const auto& row : policy_rows) {
            if (!std::ranges::contains(keys, row.key)) add_row(all, row);
        }
        return all;
    }();
    return ordered;
}

}  // namespace oncegate::config
