#include "store/encryption/encrypted_store.hpp"

#include <fmt/format.h>

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "store/encryption/envelope.hpp"
#include "store/record_codec.hpp"

namespace oncegate::store {
namespace {

using core::StoredResponse;

/// The first byte of a stored chunk. A chunk is read without its response head, so the chunk itself must indicate
/// whether it is encrypted.
constexpr char encrypted_chunk = 'S';
constexpr char plain_chunk = 'P';

/// The first byte of an encrypted request head or summary. The plaintext forms start with their format version.
constexpr char encrypted_request_marker = '\0';

StoreError encryption_error(const char* subject, const std::string& detail) {
    return not_applied(StoreError::Kind::rejected, fmt::format("cannot encrypt {}: {}", subject, detail));
}

StoreError decryption_error(const RecordId& id, const std::string& detail) {
    return not_applied(StoreError::Kind::unreadable,
                       fmt::format("record {} cannot be read: {}", base::to_hex(id), detail));
}

AssociatedData response_part(AssociatedData::Kind kind, const FencingToken& token) {
    return AssociatedData{kind, token.id, token.created_ms, token.attempt, 0, 0};
}

/// Returns the associated data for encrypting a stored request. It identifies the record by ID only. The creation time
/// cannot be included because it is unknown until the claim succeeds, and the attempt number cannot because later
/// attempts must decrypt the same request.
AssociatedData request_part(AssociatedData::Kind kind, const RecordId& id) {
    return AssociatedData{kind, id, 0, 0, 0, 0};
}

/// Returns the associated data for a response head. It includes the body's length and chunk count, which ties the head
/// to the body of the same attempt.
AssociatedData head_part(AssociatedData part, const StoredResponse& response) {
    part.kind = AssociatedData::Kind::head;
    part.number = response.chunks;
    part.body_bytes = response.body_bytes;
    return part;
}

/// Does not forward peek(), because a cached record would bypass decryption. The cache must be the outermost store.
class EncryptedStore final : public Store {
 public:
    EncryptedStore(std::unique_ptr<Store> store, const base::CurrentKeys& keys, StoreObserver& observer)
        : inner_(std::move(store)),
          keys_(keys),
          key_version_(keys.version()),
          cipher_(keys.get()),
          observer_(observer) {}

    Task<CallResult> submit(Call&& call) override {
        if (const auto result = seal(call); !result) return failed(result.error());
        if (const auto* get_chunk = std::get_if<GetChunk>(&call)) return read_chunk(*get_chunk);
        const bool may_return_ciphertext =
            std::holds_alternative<TryClaim>(call) || std::holds_alternative<Lookup>(call) || !is_batched(call);
        if (may_return_ciphertext) return decrypt_result(inner_->submit(std::move(call)));
        return inner_->submit(std::move(call));
    }

    bool reachable() const override { return inner_->reachable(); }
    void disconnect() override { inner_->disconnect(); }

 private:
    static Task<CallResult> failed(StoreError error) { co_return error; }

    /// Awaits a call and decrypts the records or stored requests that it returns.
    Task<CallResult> decrypt_result(Task<CallResult> read) {
        auto outcome = co_await std::move(read);
        if (Record* record = existing_record(outcome)) {
            if (const auto result = open(*record); !result) co_return report(result.error());
            if (std::holds_alternative<ClaimOutcome>(outcome)) record->summary.clear();
            open_summary(record->id, record->summary);
        }
        if (auto* requests = std::get_if<std::vector<DueRequest>>(&outcome)) open(*requests);
        if (auto* page = std::get_if<ListRecords::Page>(&outcome)) open(*page);
        if (auto* reaped = std::get_if<Reaped>(&outcome)) {
            for (auto& expired : reaped->dead_letters) open_summary(expired.id, expired.summary);
        }
        co_return outcome;
    }

    Task<CallResult> read_chunk(GetChunk operation) {
        auto outcome = co_await inner_->submit(Call(operation));
        auto* chunk = std::get_if<std::optional<std::string>>(&outcome);
        if (chunk == nullptr || !*chunk) co_return outcome;
        if (const auto result = open(operation, **chunk); !result) co_return report(result.error());
        co_return outcome;
    }

    StoreError report(StoreError error) {
        observer_.on_error(error);
        return error;
    }

    /// Returns a cipher for the current keys. The key file may have been reloaded since the last operation.
    RecordCipher& cipher() {
        if (const auto version = keys_.version(); version != key_version_) {
            cipher_ = RecordCipher(keys_.get());
            key_version_ = version;
        }
        return cipher_;
    }

    StoreResult<void> seal(Call& call);
    StoreResult<void> seal(TryClaim& operation);
    StoreResult<void> seal(Complete& operation);
    StoreResult<void> seal(PutChunk& operation);
    StoreResult<void> open(Record& record);
    StoreResult<void> open(const GetChunk& operation, std::string& chunk);
    StoreResult<void> open(DueRequest& due);
    void open(std::vector<DueRequest>& requests);
    void open(ListRecords::Page& page);
    void open_summary(const RecordId& id, std::string& summary);
    /// Decrypts the response head and returns a response without a body.
    StoreResult<StoredResponse> open_head(const Record& record);

    std::unique_ptr<Store> inner_;
    const base::CurrentKeys& keys_;
    std::uint64_t key_version_;
    RecordCipher cipher_;
    StoreObserver& observer_;
};

/// Rejects a fencing token that lacks the record's creation time. That time is part of the associated data, so a
/// response encrypted without it could never be decrypted.
StoreResult<void> check_token(const FencingToken& token) {
    if (token.created_ms > 0) return {};
    return encryption_error("a response", "the fencing token has no creation time");
}

StoreResult<void> EncryptedStore::seal(Call& call) {
    if (auto* operation = std::get_if<TryClaim>(&call)) return seal(*operation);
    if (auto* operation = std::get_if<Complete>(&call)) return seal(*operation);
    if (auto* operation = std::get_if<PutChunk>(&call)) return seal(*operation);
    return {};
}

StoreResult<void> EncryptedStore::seal(TryClaim& operation) {
    auto& cipher = this->cipher();
    if (cipher.keys().empty()) return {};
    if (!operation.summary.empty()) {
        const auto summary = cipher.seal(request_part(AssociatedData::Kind::summary, operation.id), operation.summary);
        if (summary.has_error()) return encryption_error("a request", summary.error().message);
        operation.summary = std::string(1, encrypted_request_marker).append(*summary);
    }
    if (!operation.request) return {};
    const auto& plain = *operation.request;
    const auto head = cipher.seal(request_part(AssociatedData::Kind::request_head, operation.id), plain.head);
    if (head.has_error()) return encryption_error("a request", head.error().message);
    auto body = cipher.seal(request_part(AssociatedData::Kind::request_body, operation.id), plain.body);
    if (body.has_error()) return encryption_error("a request", body.error().message);
    auto encrypted = std::make_shared<StoredRequest>();
    encrypted->head = std::string(1, encrypted_request_marker).append(*head);
    encrypted->body = std::move(*body);
    encrypted->after = plain.after;
    encrypted->acknowledged = plain.acknowledged;
    encrypted->entity = plain.entity;
    encrypted->sequence = plain.sequence;
    operation.request = std::move(encrypted);
    return {};
}

StoreResult<void> EncryptedStore::seal(Complete& operation) {
    auto& cipher = this->cipher();
    if (cipher.keys().empty() || !operation.response) return {};
    if (const auto result = check_token(operation.token); !result) return result.error();
    const auto& plain = *operation.response;
    const auto part = response_part(AssociatedData::Kind::body, operation.token);
    auto head = cipher.seal(head_part(part, plain), encode_head(plain));
    if (head.has_error()) return encryption_error("a response", head.error().message);
    auto encrypted = std::make_shared<StoredResponse>();
    encrypted->sealed_head = std::move(*head);
    encrypted->chunks = plain.chunks;
    encrypted->body_bytes = plain.body_bytes;
    if (!plain.body.empty()) {
        auto body = cipher.seal(part, plain.body);
        if (body.has_error()) return encryption_error("a response", body.error().message);
        encrypted->body = std::move(*body);
    }
    operation.response = std::move(encrypted);
    return {};
}

StoreResult<void> EncryptedStore::seal(PutChunk& operation) {
    auto& cipher = this->cipher();
    if (cipher.keys().empty()) {
        operation.bytes.insert(0, 1, plain_chunk);
        return {};
    }
    if (const auto result = check_token(operation.token); !result) return result.error();
    auto part = response_part(AssociatedData::Kind::chunk, operation.token);
    part.number = operation.index;
    auto encrypted = cipher.seal(part, operation.bytes);
    if (encrypted.has_error()) return encryption_error("a response", encrypted.error().message);
    operation.bytes = std::string(1, encrypted_chunk).append(*encrypted);
    return {};
}

bool is_encrypted(const Record& record) { return record.response && !record.response->sealed_head.empty(); }

StoreResult<StoredResponse> EncryptedStore::open_head(const Record& record) {
    const auto& encrypted = *record.response;
    const AssociatedData part{AssociatedData::Kind::head, record.id, record.created_ms, record.attempt, 0, 0};
    const auto head = cipher().open(head_part(part, encrypted), encrypted.sealed_head);
    if (head.has_error()) return decryption_error(record.id, head.error().message);
    auto plain = decode_head(*head);
    if (!plain || !plain->sealed_head.empty())
        return decryption_error(record.id, "the response head has an unsupported format");
    plain->chunks = encrypted.chunks;
    plain->body_bytes = encrypted.body_bytes;
    return std::move(*plain);
}

StoreResult<void> EncryptedStore::open(Record& record) {
    if (!is_encrypted(record)) return {};
    auto plain = open_head(record);
    if (plain.has_error()) return plain.error();
    if (const auto& encrypted = record.response->body; !encrypted.empty()) {
        const AssociatedData part{AssociatedData::Kind::body, record.id, record.created_ms, record.attempt, 0, 0};
        auto body = cipher().open(part, encrypted);
        if (body.has_error()) return decryption_error(record.id, body.error().message);
        plain->body = std::move(*body);
    }
    // The length was authenticated with the head, so a removed body cannot be mistaken for an empty one.
    if (plain->chunks == 0 && plain->body.size() != plain->body_bytes)
        return decryption_error(record.id, "the response body is missing");
    record.response = std::make_shared<const StoredResponse>(std::move(*plain));
    return {};
}

/// Decrypts the summary, or removes it if that fails. A record must remain usable without its summary.
void EncryptedStore::open_summary(const RecordId& id, std::string& summary) {
    if (!summary.starts_with(encrypted_request_marker)) return;
    const auto sealed = std::string_view(summary).substr(1);
    auto plain = cipher().open(request_part(AssociatedData::Kind::summary, id), sealed);
    summary = plain ? std::move(*plain) : std::string();
}

/// Decrypts the response heads of a page. A record that cannot be decrypted is listed without its response. Only the
/// first error is reported, because there may be many.
void EncryptedStore::open(ListRecords::Page& page) {
    std::optional<StoreError> first_error;
    for (auto& record : page.records) {
        open_summary(record.id, record.summary);
        if (!is_encrypted(record)) continue;
        auto head = open_head(record);
        record.response = head ? std::make_shared<const StoredResponse>(std::move(*head)) : nullptr;
        if (!head && !first_error) first_error = head.error();
    }
    if (first_error) report(std::move(*first_error));
}

StoreResult<void> EncryptedStore::open(const GetChunk& operation, std::string& chunk) {
    if (chunk.starts_with(plain_chunk)) {
        chunk.erase(0, 1);
        return {};
    }
    if (!chunk.starts_with(encrypted_chunk)) return decryption_error(operation.id, "a body chunk has an unknown type");
    const AssociatedData part{AssociatedData::Kind::chunk, operation.id,    operation.created_ms,
                              operation.attempt,           operation.index, 0};
    auto plain = cipher().open(part, std::string_view(chunk).substr(1));
    if (plain.has_error()) return decryption_error(operation.id, plain.error().message);
    chunk = std::move(*plain);
    return {};
}

StoreResult<void> EncryptedStore::open(DueRequest& due) {
    auto& request = due.request;
    if (request.head.empty() || request.head.front() != encrypted_request_marker) return {};
    const auto sealed_head = std::string_view(request.head).substr(1);
    auto head = cipher().open(request_part(AssociatedData::Kind::request_head, due.id), sealed_head);
    if (head.has_error()) return decryption_error(due.id, "stored request: " + head.error().message);
    auto body = cipher().open(request_part(AssociatedData::Kind::request_body, due.id), request.body);
    if (body.has_error()) return decryption_error(due.id, "stored request: " + body.error().message);
    request.head = std::move(*head);
    request.body = std::move(*body);
    return {};
}

/// Decrypts the requests and omits those that fail, so that the others can still be delivered. An omitted request stays
/// in the store and becomes due again, by which time its encryption key may have been restored.
void EncryptedStore::open(std::vector<DueRequest>& requests) {
    std::vector<DueRequest> readable;
    for (auto& due : requests) {
        if (const auto result = open(due); !result) {
            report(result.error());
        } else {
            readable.push_back(std::move(due));
        }
    }
    requests = std::move(readable);
}

}  // namespace

std::unique_ptr<Store> make_encrypted_store(std::unique_ptr<Store> store, const base::CurrentKeys& keys,
                                            StoreObserver& observer) {
    return std::make_unique<EncryptedStore>(std::move(store), keys, observer);
}

}  // namespace oncegate::store
