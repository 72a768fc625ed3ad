#include "store/encryption/encrypted_store.hpp"

#include <fmt/format.h>

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "store/encryption/envelope.hpp"
#include "store/forwarding_store.hpp"
#include "store/record_codec.hpp"

namespace oncegate::store {
namespace {

using core::StoredResponse;

/// A piece is read without the head that would say whether it is sealed. So it says it itself: behind the mark stands
/// what it is, and a plain piece that happens to begin with the mark gets one too. Others lie as they are.
constexpr std::string_view chunk_marker("\0oncegate piece ", 16);
constexpr char encrypted_chunk = 'S';
constexpr char plain_chunk = 'P';

/// A kept request's sealed head begins with this, where a plain one has its version (record_codec).
constexpr char sealed_request = '\0';

StoreError encryption_error(const char* what, const std::string& detail) {
    return not_applied(StoreError::Kind::refused, fmt::format("{} cannot be sealed: {}", what, detail));
}

StoreError decryption_error(const RecordId& id, const std::string& detail) {
    return not_applied(StoreError::Kind::unreadable,
                       fmt::format("record {} cannot be read: {}", base::to_hex(id), detail));
}

AssociatedData part_of(AssociatedData::Kind kind, const FencingToken& token) {
    return AssociatedData{kind, token.id, token.created_ms, token.attempt, 0, 0};
}

/// Bound to its record's id alone: which life of the key it begins is not known before the claim is granted, and
/// whoever takes over changes owner and attempt.
AssociatedData request_part(AssociatedData::Kind kind, const RecordId& id) {
    return AssociatedData{kind, id, 0, 0, 0, 0};
}

/// A body is moved together with its head or not at all: one attempt has one of each.
AssociatedData head_part(AssociatedData part, const StoredResponse& response) {
    part.kind = AssociatedData::Kind::head;
    part.number = response.chunks;
    part.body_bytes = response.body_bytes;
    return part;
}

class EncryptedStore final : public ForwardingStore {
 public:
    EncryptedStore(std::unique_ptr<Store> below, const base::CurrentKeys& keys, StoreObserver& observer)
        : ForwardingStore(std::move(below)),
          keys_(keys),
          key_version_(keys.version()),
          cipher_(keys.get()),
          observer_(observer) {}

    Task<StoreResult<ClaimOutcome>> claim(Claim operation) override {
        if (const auto result = seal(operation); !result) return failed<ClaimOutcome>(result.error());
        return decrypt_result(inner().claim(std::move(operation)));
    }

    Task<StoreResult<WriteResult>> complete(Complete operation) override {
        if (const auto result = seal(operation); !result) return failed<WriteResult>(result.error());
        return inner().complete(std::move(operation));
    }

    Task<StoreResult<WriteResult>> put_chunk(PutChunk operation) override {
        if (const auto result = seal(operation); !result) return failed<WriteResult>(result.error());
        return inner().put_chunk(std::move(operation));
    }

    Task<StoreResult<std::optional<Record>>> lookup(Lookup operation) override {
        return decrypt_result(inner().lookup(operation));
    }

    Task<StoreResult<std::optional<std::string>>> get_chunk(GetChunk operation) override {
        auto outcome = co_await inner().get_chunk(operation);
        if (outcome.has_error() || !*outcome) co_return outcome;
        if (const auto result = open(operation, **outcome); !result) co_return report(result.error());
        co_return outcome;
    }

    Task<StoreResult<CommandResult>> run(Command command) override {
        auto outcome = co_await inner().run(std::move(command));
        if (outcome.has_error()) co_return outcome;
        if (auto* taken = std::get_if<std::vector<DueRequest>>(&*outcome)) open(*taken);
        if (auto* page = std::get_if<ListRecords::Page>(&*outcome)) open(*page);
        co_return outcome;
    }

 private:
    template <class T>
    static Task<StoreResult<T>> failed(StoreError error) {
        co_return error;
    }

    /// Awaits a claim or lookup and decrypts the record that it finds.
    template <class T>
    Task<StoreResult<T>> decrypt_result(Task<StoreResult<T>> read) {
        auto outcome = co_await std::move(read);
        Record* record = outcome ? existing_record(*outcome) : nullptr;
        if (record == nullptr) co_return outcome;
        if (const auto result = open(*record); !result) co_return report(result.error());
        co_return outcome;
    }

    StoreError report(StoreError error) {
        observer_.on_error(error);
        return error;
    }

    /// With the keys of now: the file may have been read again since the last operation.
    RecordCipher& cipher() {
        if (const auto edition = keys_.version(); edition != key_version_) {
            cipher_ = RecordCipher(keys_.get());
            key_version_ = edition;
        }
        return cipher_;
    }

    StoreResult<void> seal(Claim& operation);
    StoreResult<void> seal(Complete& operation);
    StoreResult<void> seal(PutChunk& operation);
    StoreResult<void> open(Record& record);
    StoreResult<void> open(const GetChunk& wanted, std::string& piece);
    StoreResult<void> open(DueRequest& due);
    void open(std::vector<DueRequest>& taken);
    void open(ListRecords::Page& page);
    /// The response without its body.
    StoreResult<StoredResponse> open_head(const Record& record);

    const base::CurrentKeys& keys_;
    std::uint64_t key_version_;
    RecordCipher cipher_;
    StoreObserver& observer_;
};

/// A hold that does not say whose it is would seal what nobody can open.
StoreResult<void> check(const FencingToken& token) {
    if (token.created_ms > 0) return {};
    return encryption_error("a response", "its hold does not name the life of the key");
}

StoreResult<void> EncryptedStore::seal(Claim& operation) {
    auto& cipher = this->cipher();
    if (cipher.keys().empty() || !operation.request) return {};
    const auto& plain = *operation.request;
    const auto head = cipher.seal(request_part(AssociatedData::Kind::request_head, operation.id), plain.head);
    if (head.has_error()) return encryption_error("a request", head.error().detail);
    auto body = cipher.seal(request_part(AssociatedData::Kind::request_body, operation.id), plain.body);
    if (body.has_error()) return encryption_error("a request", body.error().detail);
    auto sealed = std::make_shared<StoredRequest>();
    sealed->head = std::string(1, sealed_request).append(*head);
    sealed->body = std::move(*body);
    sealed->after = plain.after;
    sealed->acknowledged = plain.acknowledged;
    sealed->entity = plain.entity;
    sealed->sequence = plain.sequence;
    operation.request = std::move(sealed);
    return {};
}

StoreResult<void> EncryptedStore::seal(Complete& operation) {
    auto& cipher = this->cipher();
    if (cipher.keys().empty() || !operation.response) return {};
    if (const auto result = check(operation.token); !result) return result.error();
    const auto& plain = *operation.response;
    const auto part = part_of(AssociatedData::Kind::body, operation.token);
    auto head = cipher.seal(head_part(part, plain), encode_head(plain));
    if (head.has_error()) return encryption_error("a response", head.error().detail);
    auto sealed = std::make_shared<StoredResponse>();
    sealed->sealed_head = std::move(*head);
    sealed->chunks = plain.chunks;
    sealed->body_bytes = plain.body_bytes;
    if (!plain.body.empty()) {
        auto body = cipher.seal(part, plain.body);
        if (body.has_error()) return encryption_error("a response", body.error().detail);
        sealed->body = std::move(*body);
    }
    operation.response = std::move(sealed);
    return {};
}

StoreResult<void> EncryptedStore::seal(PutChunk& operation) {
    auto& cipher = this->cipher();
    if (cipher.keys().empty()) {
        if (operation.bytes.starts_with(chunk_marker))
            operation.bytes.insert(0, std::string(chunk_marker).append(1, plain_chunk));
        return {};
    }
    if (const auto result = check(operation.token); !result) return result.error();
    auto part = part_of(AssociatedData::Kind::piece, operation.token);
    part.number = operation.index;
    auto sealed = cipher.seal(part, operation.bytes);
    if (sealed.has_error()) return encryption_error("a response", sealed.error().detail);
    operation.bytes = std::string(chunk_marker).append(1, encrypted_chunk).append(*sealed);
    return {};
}

bool is_sealed(const Record& record) { return record.response && !record.response->sealed_head.empty(); }

StoreResult<StoredResponse> EncryptedStore::open_head(const Record& record) {
    const auto& sealed = *record.response;
    const AssociatedData part{AssociatedData::Kind::head, record.id, record.created_ms, record.attempt, 0, 0};
    const auto head = cipher().open(head_part(part, sealed), sealed.sealed_head);
    if (head.has_error()) return decryption_error(record.id, head.error().detail);
    auto plain = decode_head(*head);
    if (!plain || !plain->sealed_head.empty()) return decryption_error(record.id, "its head is of a version not known");
    plain->chunks = sealed.chunks;
    plain->body_bytes = sealed.body_bytes;
    return std::move(*plain);
}

StoreResult<void> EncryptedStore::open(Record& record) {
    if (!is_sealed(record)) return {};
    auto plain = open_head(record);
    if (plain.has_error()) return plain.error();
    if (const auto& sealed = record.response->body; !sealed.empty()) {
        const AssociatedData part{AssociatedData::Kind::body, record.id, record.created_ms, record.attempt, 0, 0};
        auto body = cipher().open(part, sealed);
        if (body.has_error()) return decryption_error(record.id, body.error().detail);
        plain->body = std::move(*body);
    }
    // The head has vouched for the length: a body that was taken away is not an empty one.
    if (plain->chunks == 0 && plain->body.size() != plain->body_bytes)
        return decryption_error(record.id, "its body is not there");
    record.response = std::make_shared<const StoredResponse>(std::move(*plain));
    return {};
}

/// Whoever lists records is to see those too whose responses nobody can open. One is told of: there may be many.
void EncryptedStore::open(ListRecords::Page& page) {
    std::optional<StoreError> first;
    for (auto& record : page.records) {
        if (!is_sealed(record)) continue;
        auto head = open_head(record);
        record.response = head ? std::make_shared<const StoredResponse>(std::move(*head)) : nullptr;
        if (!head && !first) first = head.error();
    }
    if (first) report(std::move(*first));
}

StoreResult<void> EncryptedStore::open(const GetChunk& wanted, std::string& piece) {
    if (!piece.starts_with(chunk_marker) || piece.size() == chunk_marker.size()) return {};
    const char kind = piece[chunk_marker.size()];
    if (kind == plain_chunk) piece.erase(0, chunk_marker.size() + 1);
    if (kind != encrypted_chunk) return {};
    const AssociatedData part{
        AssociatedData::Kind::piece, wanted.id, wanted.created_ms, wanted.attempt, wanted.index, 0};
    auto plain = cipher().open(part, std::string_view(piece).substr(chunk_marker.size() + 1));
    if (plain.has_error()) return decryption_error(wanted.id, plain.error().detail);
    piece = std::move(*plain);
    return {};
}

StoreResult<void> EncryptedStore::open(DueRequest& due) {
    auto& request = due.request;
    if (request.head.empty() || request.head.front() != sealed_request) return {};
    const auto sealed_head = std::string_view(request.head).substr(1);
    auto head = cipher().open(request_part(AssociatedData::Kind::request_head, due.id), sealed_head);
    if (head.has_error()) return decryption_error(due.id, "its request: " + head.error().detail);
    auto body = cipher().open(request_part(AssociatedData::Kind::request_body, due.id), request.body);
    if (body.has_error()) return decryption_error(due.id, "its request: " + body.error().detail);
    request.head = std::move(*head);
    request.body = std::move(*body);
    return {};
}

/// What cannot be opened is left out, so that the others go on. It stays where it is, and is due again later: by then
/// its key may be back.
void EncryptedStore::open(std::vector<DueRequest>& taken) {
    std::vector<DueRequest> readable;
    for (auto& due : taken) {
        if (const auto result = open(due); !result) {
            report(result.error());
        } else {
            readable.push_back(std::move(due));
        }
    }
    taken = std::move(readable);
}

}  // namespace

std::unique_ptr<Store> make_encrypted_store(std::unique_ptr<Store> below, const base::CurrentKeys& keys,
                                            StoreObserver& observer) {
    return std::make_unique<EncryptedStore>(std::move(below), keys, observer);
}

}  // namespace oncegate::store
