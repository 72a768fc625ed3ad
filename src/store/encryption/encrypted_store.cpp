#include "store/encryption/encrypted_store.hpp"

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

/// A piece is read without the head that would say whether it is sealed. So it says it itself: behind the mark stands
/// what it is, and a plain piece that happens to begin with the mark gets one too. Others lie as they are.
constexpr std::string_view piece_mark("\0oncegate piece ", 16);
constexpr char sealed_piece = 'S';
constexpr char plain_piece = 'P';

/// A kept request's sealed head begins with this, where a plain one has its version (record_codec).
constexpr char sealed_request = '\0';

StoreError store_error(StoreError::Kind kind, std::string detail) {
    return StoreError{kind, StoreError::Certainty::not_applied, std::move(detail)};
}

StoreError not_sealed(const char* what, const std::string& detail) {
    return store_error(StoreError::Kind::refused, std::string(what).append(" cannot be sealed: ").append(detail));
}

StoreError unreadable(const RecordId& id, const std::string& detail) {
    return store_error(StoreError::Kind::unreadable,
                       std::string("record ").append(base::to_hex(id)).append(" cannot be read: ").append(detail));
}

SealedPart part_of(SealedPart::Kind kind, const FencingToken& hold) {
    return SealedPart{kind, hold.id, hold.created_ms, hold.attempt, 0, 0};
}

/// Bound to its record's id alone: which life of the key it begins is not known before the claim is granted, and
/// whoever takes over changes owner and attempt.
SealedPart request_part(SealedPart::Kind kind, const RecordId& id) { return SealedPart{kind, id, 0, 0, 0, 0}; }

/// A body is moved together with its head or not at all: one attempt has one of each.
SealedPart head_part(SealedPart part, const StoredResponse& response) {
    part.kind = SealedPart::Kind::head;
    part.number = response.chunks;
    part.body_bytes = response.body_bytes;
    return part;
}

class SealedStore final : public Store {
 public:
    SealedStore(std::unique_ptr<Store> below, const base::CurrentKeys& keys, StoreObserver& observer)
        : below_(std::move(below)), keys_(keys), edition_(keys.version()), sealer_(keys.get()), observer_(observer) {}

    Task<StoreResult<ClaimOutcome>> claim(Claim operation) override {
        if (auto fault = seal(operation)) co_return std::move(*fault);
        auto outcome = co_await below_->claim(std::move(operation));
        auto* standing = outcome.has_value() ? std::get_if<Record>(&*outcome) : nullptr;
        if (standing == nullptr) co_return outcome;
        if (auto fault = open(*standing)) co_return told(std::move(*fault));
        co_return outcome;
    }

    Task<StoreResult<WriteResult>> complete(Complete operation) override {
        if (auto fault = seal(operation)) return refused(std::move(*fault));
        return below_->complete(std::move(operation));
    }

    Task<StoreResult<WriteResult>> put_chunk(PutChunk operation) override {
        if (auto fault = seal(operation)) return refused(std::move(*fault));
        return below_->put_chunk(std::move(operation));
    }

    Task<StoreResult<std::optional<Record>>> lookup(Lookup operation) override {
        auto outcome = co_await below_->lookup(operation);
        if (outcome.has_error() || !*outcome) co_return outcome;
        if (auto fault = open(**outcome)) co_return told(std::move(*fault));
        co_return outcome;
    }

    Task<StoreResult<std::optional<std::string>>> get_chunk(GetChunk operation) override {
        const GetChunk wanted = operation;
        auto outcome = co_await below_->get_chunk(operation);
        if (outcome.has_error() || !*outcome) co_return outcome;
        if (auto fault = open(wanted, **outcome)) co_return told(std::move(*fault));
        co_return outcome;
    }

    Task<StoreResult<WriteResult>> release(Release operation) override { return below_->release(operation); }
    Task<StoreResult<WriteResult>> mark_unknown(MarkUnknown operation) override {
        return below_->mark_unknown(std::move(operation));
    }
    Task<StoreResult<WriteResult>> renew(Renew operation) override { return below_->renew(operation); }
    Task<StoreResult<WriteResult>> withdraw(Delete operation) override {
        return below_->withdraw(std::move(operation));
    }
    Task<StoreResult<CommandResult>> run(Command errand) override {
        auto outcome = co_await below_->run(std::move(errand));
        if (outcome.has_error()) co_return outcome;
        if (auto* taken = std::get_if<std::vector<DueRequest>>(&*outcome)) open(*taken);
        if (auto* page = std::get_if<ListRecords::Page>(&*outcome)) open(*page);
        co_return outcome;
    }
    Task<StoreResult<Invalidations>> withdrawn() override { return below_->withdrawn(); }
    Task<StoreResult<Reaped>> reap(std::size_t limit) override { return below_->reap(limit); }
    Task<std::string> probe() override { return below_->probe(); }
    bool reachable() const override { return below_->reachable(); }

 private:
    static Task<StoreResult<WriteResult>> refused(StoreError fault) { co_return fault; }

    StoreError told(StoreError fault) {
        observer_.fault(fault);
        return fault;
    }

    /// With the keys of now: the file may have been read again since the last operation.
    Sealer& sealer() {
        if (const auto edition = keys_.version(); edition != edition_) {
            sealer_ = Sealer(keys_.get());
            edition_ = edition;
        }
        return sealer_;
    }

    std::optional<StoreError> seal(Claim& operation);
    std::optional<StoreError> seal(Complete& operation);
    std::optional<StoreError> seal(PutChunk& operation);
    std::optional<StoreError> open(Record& record);
    std::optional<StoreError> open(const GetChunk& wanted, std::string& piece);
    std::optional<StoreError> open(DueRequest& due);
    void open(std::vector<DueRequest>& taken);
    void open(ListRecords::Page& page);
    /// The response without its body.
    StoreResult<StoredResponse> open_head(const Record& record);

    std::unique_ptr<Store> below_;
    const base::CurrentKeys& keys_;
    std::uint64_t edition_;
    Sealer sealer_;
    StoreObserver& observer_;
};

/// A hold that does not say whose it is would seal what nobody can open.
std::optional<StoreError> check(const FencingToken& hold) {
    if (hold.created_ms > 0) return std::nullopt;
    return not_sealed("a response", "its hold does not name the life of the key");
}

std::optional<StoreError> SealedStore::seal(Claim& operation) {
    auto& sealer = this->sealer();
    if (sealer.keys().empty() || !operation.request) return std::nullopt;
    const auto& plain = *operation.request;
    const auto head = sealer.seal(request_part(SealedPart::Kind::request_head, operation.id), plain.head);
    if (head.has_error()) return not_sealed("a request", head.error().detail);
    auto body = sealer.seal(request_part(SealedPart::Kind::request_body, operation.id), plain.body);
    if (body.has_error()) return not_sealed("a request", body.error().detail);
    auto sealed = std::make_shared<StoredRequest>();
    sealed->head = std::string(1, sealed_request).append(*head);
    sealed->body = std::move(*body);
    sealed->after = plain.after;
    sealed->acknowledged = plain.acknowledged;
    sealed->entity = plain.entity;
    sealed->sequence = plain.sequence;
    operation.request = std::move(sealed);
    return std::nullopt;
}

std::optional<StoreError> SealedStore::seal(Complete& operation) {
    auto& sealer = this->sealer();
    if (sealer.keys().empty() || !operation.response) return std::nullopt;
    if (auto fault = check(operation.hold)) return fault;
    const auto& plain = *operation.response;
    const auto part = part_of(SealedPart::Kind::body, operation.hold);
    auto head = sealer.seal(head_part(part, plain), encode_head(plain));
    if (head.has_error()) return not_sealed("a response", head.error().detail);
    auto sealed = std::make_shared<StoredResponse>();
    sealed->sealed_head = std::move(*head);
    sealed->chunks = plain.chunks;
    sealed->body_bytes = plain.body_bytes;
    if (!plain.body.empty()) {
        auto body = sealer.seal(part, plain.body);
        if (body.has_error()) return not_sealed("a response", body.error().detail);
        sealed->body = std::move(*body);
    }
    operation.response = std::move(sealed);
    return std::nullopt;
}

std::optional<StoreError> SealedStore::seal(PutChunk& operation) {
    auto& sealer = this->sealer();
    if (sealer.keys().empty()) {
        if (operation.bytes.starts_with(piece_mark))
            operation.bytes.insert(0, std::string(piece_mark).append(1, plain_piece));
        return std::nullopt;
    }
    if (auto fault = check(operation.hold)) return fault;
    auto part = part_of(SealedPart::Kind::piece, operation.hold);
    part.number = operation.index;
    auto sealed = sealer.seal(part, operation.bytes);
    if (sealed.has_error()) return not_sealed("a response", sealed.error().detail);
    operation.bytes = std::string(piece_mark).append(1, sealed_piece).append(*sealed);
    return std::nullopt;
}

bool is_sealed(const Record& record) { return record.response && !record.response->sealed_head.empty(); }

StoreResult<StoredResponse> SealedStore::open_head(const Record& record) {
    const auto& sealed = *record.response;
    const SealedPart part{SealedPart::Kind::head, record.id, record.created_ms, record.attempt, 0, 0};
    const auto head = sealer().open(head_part(part, sealed), sealed.sealed_head);
    if (head.has_error()) return unreadable(record.id, head.error().detail);
    auto plain = decode_head(*head);
    if (!plain || !plain->sealed_head.empty()) return unreadable(record.id, "its head is of a version not known");
    plain->chunks = sealed.chunks;
    plain->body_bytes = sealed.body_bytes;
    return std::move(*plain);
}

std::optional<StoreError> SealedStore::open(Record& record) {
    if (!is_sealed(record)) return std::nullopt;
    auto plain = open_head(record);
    if (plain.has_error()) return plain.error();
    if (const auto& sealed = record.response->body; !sealed.empty()) {
        const SealedPart part{SealedPart::Kind::body, record.id, record.created_ms, record.attempt, 0, 0};
        auto body = sealer().open(part, sealed);
        if (body.has_error()) return unreadable(record.id, body.error().detail);
        plain->body = std::move(*body);
    }
    // The head has vouched for the length: a body that was taken away is not an empty one.
    if (plain->chunks == 0 && plain->body.size() != plain->body_bytes)
        return unreadable(record.id, "its body is not there");
    record.response = std::make_shared<const StoredResponse>(std::move(*plain));
    return std::nullopt;
}

/// Whoever lists records is to see those too whose responses nobody can open. One is told of: there may be many.
void SealedStore::open(ListRecords::Page& page) {
    std::optional<StoreError> first;
    for (auto& record : page.records) {
        if (!is_sealed(record)) continue;
        auto head = open_head(record);
        record.response = head ? std::make_shared<const StoredResponse>(std::move(*head)) : nullptr;
        if (!head && !first) first = head.error();
    }
    if (first) told(std::move(*first));
}

std::optional<StoreError> SealedStore::open(const GetChunk& wanted, std::string& piece) {
    if (!piece.starts_with(piece_mark) || piece.size() == piece_mark.size()) return std::nullopt;
    const char kind = piece[piece_mark.size()];
    if (kind == plain_piece) piece.erase(0, piece_mark.size() + 1);
    if (kind != sealed_piece) return std::nullopt;
    const SealedPart part{SealedPart::Kind::piece, wanted.id, wanted.created_ms, wanted.attempt, wanted.index, 0};
    auto plain = sealer().open(part, std::string_view(piece).substr(piece_mark.size() + 1));
    if (plain.has_error()) return unreadable(wanted.id, plain.error().detail);
    piece = std::move(*plain);
    return std::nullopt;
}

std::optional<StoreError> SealedStore::open(DueRequest& due) {
    auto& request = due.request;
    if (request.head.empty() || request.head.front() != sealed_request) return std::nullopt;
    const auto sealed_head = std::string_view(request.head).substr(1);
    auto head = sealer().open(request_part(SealedPart::Kind::request_head, due.id), sealed_head);
    if (head.has_error()) return unreadable(due.id, "its request: " + head.error().detail);
    auto body = sealer().open(request_part(SealedPart::Kind::request_body, due.id), request.body);
    if (body.has_error()) return unreadable(due.id, "its request: " + body.error().detail);
    request.head = std::move(*head);
    request.body = std::move(*body);
    return std::nullopt;
}

/// What cannot be opened is left out, so that the others go on. It stays where it is, and is due again later: by then
/// its key may be back.
void SealedStore::open(std::vector<DueRequest>& taken) {
    std::vector<DueRequest> readable;
    for (auto& due : taken) {
        if (auto fault = open(due)) {
            told(std::move(*fault));
        } else {
            readable.push_back(std::move(due));
        }
    }
    taken = std::move(readable);
}

}  // namespace

std::unique_ptr<Store> make_encrypted_store(std::unique_ptr<Store> below, const base::CurrentKeys& keys,
                                            StoreObserver& observer) {
    return std::make_unique<SealedStore>(std::move(below), keys, observer);
}

}  // namespace oncegate::store
