#pragma once
// The base class of store decorators.

#include <memory>
#include <utility>

#include "store/store.hpp"

namespace oncegate::store {

/// Forwards every call to the store that it owns. Forwarding returns the inner task and allocates no coroutine frame.
/// peek() is not forwarded, because a cached record would bypass the decorator; the cache must be the outermost store.
class ForwardingStore : public Store {
 public:
    explicit ForwardingStore(std::unique_ptr<Store> inner) : inner_(std::move(inner)) {}

    Task<StoreResult<ClaimOutcome>> claim(Claim op) override { return inner_->claim(std::move(op)); }
    Task<StoreResult<WriteResult>> complete(Complete op) override { return inner_->complete(std::move(op)); }
    Task<StoreResult<WriteResult>> release(Release op) override { return inner_->release(op); }
    Task<StoreResult<WriteResult>> mark_unknown(MarkUnknown op) override { return inner_->mark_unknown(std::move(op)); }
    Task<StoreResult<WriteResult>> renew(Renew op) override { return inner_->renew(op); }
    Task<StoreResult<WriteResult>> put_chunk(PutChunk op) override { return inner_->put_chunk(std::move(op)); }
    Task<StoreResult<std::optional<Record>>> lookup(Lookup op) override { return inner_->lookup(op); }
    Task<StoreResult<std::optional<std::string>>> get_chunk(GetChunk op) override { return inner_->get_chunk(op); }
    Task<StoreResult<WriteResult>> delete_record(Delete op) override { return inner_->delete_record(std::move(op)); }
    Task<StoreResult<CommandResult>> run(Command command) override { return inner_->run(std::move(command)); }
    Task<StoreResult<Invalidations>> invalidations() override { return inner_->invalidations(); }
    Task<StoreResult<Reaped>> reap(std::size_t limit) override { return inner_->reap(limit); }
    Task<Result<void, Error>> probe() override { return inner_->probe(); }
    bool reachable() const override { return inner_->reachable(); }

 protected:
    Store& inner() { return *inner_; }

 private:
    std::unique_ptr<Store> inner_;
};

}  // namespace oncegate::store
