#include "cli/init/openapi.hpp"

#include <algorithm>
#include <map>

#include "base/text/ascii.hpp"
#include "base/text/fold.hpp"
#include "cli/init/document.hpp"
#include "config/addresses.hpp"

namespace oncegate::cli::init {
namespace {

using config::Node;
using Kind = Node::Kind;

/// Stands for a member that is absent, invalid or in another file.
const Node absent;

const std::string& text_of(const Node& parent, std::string_view name) {
    const Node* member = parent.find(name);
    return (member == nullptr ? absent : *member).text;
}

bool is_true(const Node& parent, std::string_view name) { return base::iequals(text_of(parent, name), "true"); }

bool is_simple_name(std::string_view name) {
    const auto allowed = [](char c) {
        return base::is_alpha(c) || base::is_digit(c) || c == '-' || c == '_' || c == '.';
    };
    return !name.empty() && std::ranges::all_of(name, allowed);
}

bool ends_with_any(std::string_view word, std::initializer_list<std::string_view> endings) {
    return std::ranges::any_of(endings, [&](std::string_view ending) { return word.ends_with(ending); });
}

/// Returns true for a name such as `X-Tenant-Id` or `Stripe-Account`.
/// These words are narrower than core::tenant_headers, because a matching header enters the scope. There, a secret such
/// as `X-Customer-Token` would make a retry with a new token execute again.
bool selects_tenant(std::string_view name) {
    const auto letters = base::letters_of(name);
    std::string_view word = letters;
    for (const std::string_view suffix : {"uuid", "id", "name", "slug", "code", "number"}) {
        if (word.ends_with(suffix)) word.remove_suffix(suffix.size());
    }
    return ends_with_any(word, {"tenant", "account", "organization", "organisation", "org", "workspace", "company",
                                "merchant", "project", "team", "customer", "onbehalfof"});
}

/// Returns true for a credential that is clearly the same in all requests of a caller.
bool is_stable_identity(std::string_view name) {
    return selects_tenant(name) ||
           ends_with_any(base::letters_of(name),
                         {"apikey", "appkey", "applicationkey", "accesskey", "subscriptionkey", "consumerkey", "keyid",
                          "clientid", "appid", "applicationid", "userid"});
}

/// Returns true for a value that changes between retries and neither identifies nor authenticates a caller.
bool is_per_request(std::string_view name) {
    return ends_with_any(base::letters_of(name), {"timestamp", "nonce", "csrf", "xsrf", "csrftoken", "xsrftoken"}) ||
           ends_with_any("-" + base::to_lower(name), {"-date", "-time"});
}

/// Returns the path of a server URL without a trailing slash. A relative URL is taken to start at the root.
std::string server_path(std::string_view url) {
    if (const auto slash = url.find('/'); slash != std::string_view::npos && url.substr(slash, 2) == "//")
        url.remove_prefix(std::min(url.size(), url.find('/', slash + 2)));
    while (url.ends_with('/')) url.remove_suffix(1);
    return (url.empty() || url.starts_with('/') ? "" : "/") + std::string(url);
}

/// Returns "form" or "json" for the media types that can hold a key, and otherwise the type without its parameters.
std::string body_format(const std::string& media_type) {
    const auto type = base::to_lower(media_type.substr(0, media_type.find_first_of("; ")));
    if (type == "application/x-www-form-urlencoded" || type == "multipart/form-data") return "form";
    return type.ends_with("json") || type == "*/*" ? "json" : type;
}

class ApiReader {
 public:
    /// A header such as `Acme-Idempotency-Key` counts as a key only if `accepts_prefix` is set.
    ApiReader(const Node& root, bool accepts_prefix, config::Diagnostics& errors)
        : root_(root), accepts_prefix_(accepts_prefix), errors_(errors) {}

    /// Returns true if read() found one prefixed header name and no other key. Next to another key, such a header may
    /// name an earlier request, and distinct operations would then count as duplicates.
    bool needs_prefix() const { return !has_key_ && prefixed_.size() == 1; }

    Api read() {
        const Node* declared = root_.find(is_swagger_ ? "swagger" : "openapi");
        const auto version = declared == nullptr ? "" : declared->text + ".";
        if (declared == nullptr) {
            errors_.add(config::SourceLocation{1, 1}, "not an OpenAPI document: the 'openapi' field is missing");
        } else if (is_swagger_ ? version != "2.0." : !version.starts_with("3.0.") && !version.starts_with("3.1.")) {
            errors_.add(*declared, "version '{}' is not supported; use Swagger 2.0, or OpenAPI 3.0 or 3.1",
                        printable(declared->text));
        } else if (!version.starts_with("3.1") && root_.find("paths") == nullptr) {
            errors_.add(root_, "the 'paths' field is missing");
        } else {
            if (is_swagger_) read_base_path();
            const auto& schemes = is_swagger_
                                      ? get(root_, "securityDefinitions", Kind::mapping)
                                      : get(get(root_, "components", Kind::mapping), "securitySchemes", Kind::mapping);
            for (const auto& scheme : schemes.entries) read_scheme(scheme.key, resolve(scheme.value));
            if (schemes.entries.empty())
                note("scope: no security scheme is declared; the Authorization header is assumed to name the caller");
            check_security(root_, "the document");
            for (const auto& path : get(root_, "paths", Kind::mapping).entries) read_path(path);
            if (!get(root_, "webhooks", Kind::mapping).entries.empty())
                note("routes: webhooks are ignored because the API sends them; a receiver can use preset: webhook");
        }
        return std::move(api_);
    }

 private:
    template <class... Texts>
    void note(std::string_view format, const Texts&... texts) {
        api_.not_derived.insert(fmt::format(fmt::runtime(format), printable(texts)...));
    }

    /// Swagger 2.0 has no variables in `basePath`. The routes of an unrendered template would match no request.
    void read_base_path() {
        const auto& path = text_of(root_, "basePath");
        if (path.contains("{"))
            errors_.add(*root_.find("basePath"), "'basePath' is a template; download the document from the server");
        base_paths_[&root_] = {server_path(path)};
    }

    /// Accounts for a string that results from combining servers, variables and paths. Returns false above the limit.
    bool reserve(std::size_t length) {
        constexpr std::size_t max_bytes = 16 << 20;
        constexpr std::size_t overhead = 256;
        if (expanded_bytes_ > max_bytes) return false;
        expanded_bytes_ += length + overhead;
        if (expanded_bytes_ <= max_bytes) return true;
        errors_.add(root_, "the document is too large after combining its servers and paths; remove unused servers");
        return false;
    }

    /// Returns an optional member. Reports an error if it has another kind.
    const Node& get(const Node& parent, std::string_view name, Kind kind) {
        const Node* member = parent.find(name);
        if (member == nullptr || member->kind == Kind::blank) return absent;
        if (member->kind == kind) return *member;
        errors_.add(*member, "'{}' must be {}", name, kind == Kind::list ? "an array" : "an object");
        return absent;
    }

    const Node& follow(const Node& reference) {
        if (!reference.text.starts_with("#/")) {
            note("$ref {} is not a pointer into this document and was not read; bundle the document", reference.text);
            return absent;
        }
        if (const Node* target = find_fragment(root_, reference.text)) return *target;
        errors_.add(reference, "$ref '{}' does not exist", printable(reference.text));
        return absent;
    }

    /// Returns the object that `node` is or refers to.
    const Node& resolve(const Node& node) {
        const Node* current = &node;
        for (std::set<const Node*> seen; const Node* reference = current->find("$ref");) {
            if (!seen.insert(reference).second) {
                errors_.add(*reference, "$ref '{}' is circular", printable(reference->text));
                return absent;
            }
            current = &follow(*reference);
        }
        if (current->kind == Kind::mapping || current->kind == Kind::blank) return *current;
        errors_.add(*current, "expected an object");
        return absent;
    }

    /// Every scheme applies to every route, because documents often omit `security` from operations that need it.
    void read_scheme(const std::string& id, const Node& scheme) {
        schemes_.insert(id);
        const auto& type = text_of(scheme, "type");
        const auto& in = text_of(scheme, "in");
        const auto& name = text_of(scheme, "name");
        if (&scheme == &absent) {
            note("scope: the security scheme {} was not read; add its credential to the scope", id);
        } else if (type == "mutualTLS") {
            api_.scope.insert("client_cert");
            note("listener: mutualTLS needs tls.crt, tls.key and client-ca.crt; `oncegate check` fails without them");
        } else if (type == "oauth2" || type == "openIdConnect" ||
                   (type == "http" && base::iequals(text_of(scheme, "scheme"), "bearer"))) {
            note("scope: a retry with a refreshed opaque token receives 409 instead of its replay; see auth:NAME");
        } else if (type == (is_swagger_ ? "basic" : "http") ||
                   (type == "apiKey" && in == "header" && base::iequals(name, "Authorization"))) {
            return;  // Every derived policy compares Authorization.
        } else if (type != "apiKey" || (in != "header" && in != "query" && in != "cookie")) {
            errors_.add(scheme, "the security scheme '{}' has no valid '{}'", printable(id),
                        type == "apiKey" ? "in" : "type");
        } else if (!is_simple_name(name) || (in == "header" && !config::check_identity_header(name))) {
            // Omitting the credential could let its callers share records.
            errors_.add(scheme, "the API key name '{}' cannot be used to separate callers", printable(name));
        } else {
            add_credential(in, name);
        }
    }

    /// A scope value that changes makes a retry execute again, whereas a bound value that changes causes 409.
    void add_credential(const std::string& in, const std::string& name) {
        const auto source = in + ":" + (in == "header" ? base::to_lower(name) : name);
        known_sources_.insert(source);
        if (is_per_request(name)) {
            note("scope: {} ({}) is not used, because it changes between retries and identifies no caller", name, in);
        } else if (in == "query") {
            api_.credentials.insert(source);
            note("scope: the query parameter {} cannot be in a scope; a caller that reuses another's key gets 409",
                 name);
        } else if (is_stable_identity(name)) {
            api_.scope.insert(source);
            note("scope: the {} {} is assumed to be constant; a retry with another value executes again", in, name);
        } else {
            api_.credentials.insert(source);
            note("scope: the {} {} may change, so it is in credentials.include; a retry with another value gets 409",
                 in, name);
        }
    }

    /// Reads a header parameter that is not an idempotency key.
    void read_header(const std::string& name, bool required) {
        if (known_sources_.contains("header:" + base::to_lower(name))) return;
        const auto word = base::letters_of(name);
        const auto mentions = [&](std::string_view part) { return word.contains(part); };
        if (mentions("idempoten")) return;  // read_key() has listed it.
        const bool is_tenant = selects_tenant(name) || mentions("tenant") || mentions("account") || mentions("organi");
        if (is_tenant && is_simple_name(name) && config::check_identity_header(name)) {
            add_credential("header", name);
        } else if (is_tenant || required) {
            note("scope: the header {} is not used; if it selects a caller or tenant, add it to the scope", name);
        }
    }

    void check_security(const Node& owner, const std::string& owner_name) {
        for (const auto& requirement : get(owner, "security", Kind::list).items) {
            for (const auto& entry : resolve(requirement).entries) {
                if (schemes_.contains(entry.key)) continue;
                note(
                    "scope: {} names the undefined security scheme {}; add its credential to the scope, unless it is "
                    "the Authorization header",
                    owner_name, entry.key);
            }
        }
    }

    /// Returns the URLs of a server. A variable that can be any one segment remains as a placeholder.
    std::vector<std::string> expand(const Node& server) {
        constexpr std::size_t max_urls = 256;
        std::vector<std::string> urls{""};
        for (std::string_view rest = text_of(server, "url"); !rest.empty();) {
            const std::string literal(base::take_until(rest, '{'));
            const auto name = base::take_until(rest, '}');
            const auto& variable = get(get(server, "variables", Kind::mapping), name, Kind::mapping);
            std::set<std::string> values{text_of(variable, "default")};
            for (const auto& value : get(variable, "enum", Kind::list).items) values.insert(value.text);
            const bool is_segment =
                literal.ends_with('/') && (rest.empty() || rest.starts_with('/')) && !values.begin()->contains('/');
            if (!name.empty() && variable.find("enum") == nullptr && (is_segment || &variable == &absent))
                values = {fmt::format("{{{}}}", name)};
            if (urls.size() * values.size() > max_urls) {
                note("routes: the server variable {} has too many values; only its default is used", name);
                values = {text_of(variable, "default")};
            }
            std::vector<std::string> longer;
            for (const auto& url : urls) {
                for (const auto& value : values) {
                    if (!reserve(url.size() + literal.size() + value.size())) return {};
                    longer.emplace_back(url).append(literal).append(value);
                }
            }
            urls = std::move(longer);
        }
        return urls;
    }

    const std::set<std::string>& base_paths(const Node& item, const Node& operation) {
        for (const Node* owner : {&operation, &item, &root_}) {
            const auto [entry, is_new] = base_paths_.try_emplace(owner);
            for (const auto& server : (is_new ? get(*owner, "servers", Kind::list) : absent).items) {
                for (const auto& url : expand(resolve(server))) entry->second.insert(server_path(url));
            }
            if (!entry->second.empty()) return entry->second;
        }
        return base_paths_[&root_] = {""};
    }

    /// Adds a parameter or body member to `key` if it is an idempotency key. Returns true if a request must set it.
    bool read_key(const std::string& in, const std::string& name, const Node& declared, bool required, Key& key) {
        auto word = base::letters_of(name);
        if (word.starts_with('x')) word.erase(0, 1);
        const std::initializer_list<std::string_view> names{
            "idempotency",   "idempotencykey", "idempotencytoken", "idempotencyid",
            "idempotentkey", "idempotencekey", "paypalrequestid",  "repeatabilityrequestid"};
        const bool is_exact = std::ranges::contains(names, word);
        // Only headers can have a vendor prefix. A member such as `parent_idempotency_key` names another request.
        const bool has_prefix = !is_exact && in == "header" && ends_with_any(word, names);
        if (has_prefix) prefixed_.insert(word);
        const bool is_key = is_exact || (has_prefix && accepts_prefix_);
        // These names are also used for values that differ between retries or are the same in all requests.
        if (!is_exact && !has_prefix && !word.contains("idempoten") && word != "requestid" && word != "clienttoken")
            return false;
        const auto& schema = declared.kind == Kind::mapping ? resolve(declared) : absent;
        const auto& type = text_of(schema, "type");
        if (!is_key || !is_simple_name(name) || type == "boolean" || type == "object" || type == "array" ||
            is_true(schema, "readOnly") || (in != "header" && in != "query" && in != "json" && in != "form")) {
            note("key: {} ({}) is not used as an idempotency key; if it is one, set key.from", name, in);
            return false;
        }
        has_key_ = true;
        if (in == "header") known_sources_.insert("header:" + base::to_lower(name));
        key.add(in + (in == "json" ? ":/" : ":") + name);
        const auto length = base::parse_integer<std::size_t>(text_of(schema, "maxLength"));
        api_.max_key_length = std::max(api_.max_key_length, length.value_or(0));
        // A member without a single type may be null, which counts as a missing key.
        return required && (in != "json" || (!type.empty() && !is_true(schema, "nullable")));
    }

    /// Looks for keys among the top-level members of a body. Returns true if every valid body has one.
    bool read_members(const std::string& format, const Node& media, Key& key) {
        std::vector<std::pair<const Node*, bool>> schemas;  // The flag is set if the schema applies to every body.
        if (const Node* schema = media.find("schema")) schemas.emplace_back(schema, true);
        std::set<const Node*> seen;
        std::set<std::string> required;
        for (std::size_t i = 0; i < schemas.size(); ++i) {
            const auto [schema, always] = schemas[i];
            if (!seen.insert(schema).second) continue;
            if (const Node* reference = schema->find("$ref")) schemas.emplace_back(&follow(*reference), always);
            for (const std::string_view keyword : {"allOf", "oneOf", "anyOf"}) {
                for (const auto& part : get(*schema, keyword, Kind::list).items)
                    schemas.emplace_back(&part, always && keyword == "allOf");
            }
            if (const Node* names = schema->find("required"); names != nullptr && always) {
                for (const auto& name : names->items) required.insert(name.text);
            }
        }
        bool has_key = false;
        for (const auto& [schema, always] : schemas) {
            if (seen.erase(schema) == 0) continue;
            for (const auto& member : get(*schema, "properties", Kind::mapping).entries)
                has_key |= read_key(format, member.key, member.value, always && required.contains(member.key), key);
        }
        return has_key;
    }

    /// Applies read_members() to a Swagger 2.0 body parameter. Without `consumes`, the body is assumed to be JSON.
    bool read_body_parameter(const Node& operation, const Node& parameter, Key& key) {
        const auto& types =
            get(operation.find("consumes") != nullptr ? operation : root_, "consumes", Kind::list).items;
        bool has_key = !types.empty() || read_members("json", parameter, key);
        for (const auto& type : types) has_key &= read_members(body_format(type.text), parameter, key);
        return has_key && is_true(parameter, "required");
    }

    Key read_operation_key(const Node& item, const Node& operation) {
        std::map<std::pair<std::string, std::string>, const Node*> parameters;
        for (const Node* owner : {&item, &operation}) {
            for (const auto& declared : get(*owner, "parameters", Kind::list).items) {
                const auto& parameter = resolve(declared);
                const auto& in = text_of(parameter, "in");
                const auto& name = text_of(parameter, "name");
                if (&parameter != &absent && (in.empty() || name.empty()))
                    errors_.add(parameter, "a parameter requires 'name' and 'in'");
                if (in != "path") parameters[{in, in == "header" ? base::to_lower(name) : name}] = &parameter;
            }
        }
        Key key;
        for (const auto& [id, parameter] : parameters) {
            if (is_swagger_ && id.first == "body") {
                key.required |= read_body_parameter(operation, *parameter, key);
                continue;
            }
            const Node* schema = is_swagger_ ? parameter : parameter->find("schema");
            key.required |= read_key(id.first == "formData" ? "form" : id.first, text_of(*parameter, "name"),
                                     schema == nullptr ? absent : *schema, is_true(*parameter, "required"), key);
            if (id.first == "header") read_header(text_of(*parameter, "name"), is_true(*parameter, "required"));
        }
        const auto& body = resolve(get(operation, "requestBody", Kind::mapping));
        const auto& content = get(body, "content", Kind::mapping).entries;
        bool always_in_body = is_true(body, "required") && !content.empty();
        for (const auto& media : content) always_in_body &= read_members(body_format(media.key), media.value, key);
        key.required |= always_in_body;
        return key;
    }

    void read_path(const Node::Entry& path) {
        if (path.key.starts_with("x-")) return;
        if (!path.key.starts_with('/')) return errors_.add(path.location, "a path must start with '/'");
        const auto& item = resolve(path.value);
        for (const auto method : write_methods) {
            const auto& operation = get(item, base::to_lower(method), Kind::mapping);
            if (&operation == &absent) continue;
            check_security(operation, fmt::format("{} {}", method, path.key));
            const auto key = read_operation_key(item, operation);
            std::size_t length = path.key.size();
            for (const auto& source : key.sources) length += sizeof(std::string) + source.size();
            for (const auto& base_path : base_paths(item, operation)) {
                if (!reserve(base_path.size() + length)) return;
                api_.operations.push_back({std::string(method), base_path, path.key, key});
            }
        }
    }

    const Node& root_;
    bool is_swagger_ = root_.find("swagger") != nullptr;
    bool accepts_prefix_;
    config::Diagnostics& errors_;
    std::set<std::string> schemes_;
    /// Keys and credentials that were already read, and the header parameters that OpenAPI ignores.
    std::set<std::string> known_sources_{"header:accept", "header:authorization", "header:content-type"};
    std::set<std::string> prefixed_;
    bool has_key_ = false;
    std::map<const Node*, std::set<std::string>> base_paths_;  ///< By the object that has the `servers`.
    std::size_t expanded_bytes_ = 0;
    Api api_;
};

}  // namespace

void Key::add(const std::string& source) {
    const auto same = [&](const std::string& other) {
        return source.starts_with("header:") ? base::iequals(source, other) : source == other;
    };
    if (std::ranges::any_of(sources, same)) return;
    const auto is_header = [](const std::string& other) { return other.starts_with("header:"); };
    sources.insert(same("header:Idempotency-Key") ? std::ranges::find_if(sources, is_header) : sources.end(), source);
}

Api read_api(const Node& root, config::Diagnostics& errors) {
    ApiReader reader(root, false, errors);
    auto api = reader.read();
    if (errors.count() == 0 && reader.needs_prefix()) return ApiReader(root, true, errors).read();
    return api;
}

std::string printable(std::string_view text) {
    constexpr std::size_t max_length = 100;
    std::string out(text.substr(0, max_length));
    std::ranges::replace_if(out, [](char c) { return c < ' ' || c > '~'; }, '?');
    return text.size() > max_length ? out + "..." : out;
}

}  // namespace oncegate::cli::init
