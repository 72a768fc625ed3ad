#include "store/operation.hpp"

namespace oncegate::store {
namespace {

struct IdVisitor {
    const RecordId& operator()(const Claim& operation) const { return operation.id; }
    const RecordId& operator()(const Lookup& operation) const { return operation.id; }
    const RecordId& operator()(const GetChunk& operation) const { return operation.id; }
    const RecordId& operator()(const Delete& operation) const { return operation.id; }
    template <class FencedWrite>
    const RecordId& operator()(const FencedWrite& operation) const {
        return operation.token.id;
    }
};

struct NameVisitor {
    const char* operator()(const Claim&) const { return "claim"; }
    const char* operator()(const Complete&) const { return "complete"; }
    const char* operator()(const Release&) const { return "release"; }
    const char* operator()(const MarkUnknown&) const { return "mark_unknown"; }
    const char* operator()(const Renew&) const { return "renew"; }
    const char* operator()(const PutChunk&) const { return "put_chunk"; }
    const char* operator()(const Lookup&) const { return "lookup"; }
    const char* operator()(const GetChunk&) const { return "get_chunk"; }
    const char* operator()(const Delete&) const { return "delete"; }
};

}  // namespace

const RecordId& operation_id(const Operation& operation) { return std::visit(IdVisitor{}, operation); }

const char* operation_name(const Operation& operation) { return std::visit(NameVisitor{}, operation); }

}  // namespace oncegate::store
