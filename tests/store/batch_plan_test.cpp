// Tests how queued operations are grouped into batches: one operation per record, in order and within the size limits.
#include "store/batch_plan.hpp"

#include "store/store.hpp"
#include "support/catch.hpp"

namespace oncegate::store::batch_plan_test {
namespace {

struct Item {
    RecordId id{};
    std::size_t bytes = 1;
    int number = 0;
};

using Queue = std::deque<std::shared_ptr<Item>>;

RecordId make_id(std::uint8_t number) {
    RecordId id{};
    id[0] = number;
    return id;
}

/// Returns a queue with one operation for each entry of `records`. The operations are numbered from 0.
Queue make_queue(std::initializer_list<std::uint8_t> records, std::size_t bytes = 1) {
    Queue queue;
    for (const auto record : records) {
        auto item = std::make_shared<Item>();
        item->id = make_id(record);
        item->bytes = bytes;
        item->number = static_cast<int>(queue.size());
        queue.push_back(std::move(item));
    }
    return queue;
}

template <class Items>
std::vector<int> item_numbers(const Items& items) {
    std::vector<int> numbers;
    for (const auto& item : items) numbers.push_back(item->number);
    return numbers;
}

using Numbers = std::vector<int>;

TEST_CASE("operations on different records share a batch in order") {
    auto queue = make_queue({1, 2, 3});
    CHECK(item_numbers(take_batch(queue, {}, BatchBounds{})) == Numbers{0, 1, 2});
    CHECK(queue.empty());
}

TEST_CASE("a batch has one operation per record, and the others stay queued in order") {
    auto queue = make_queue({1, 2, 1, 3, 1, 2});
    CHECK(item_numbers(take_batch(queue, {}, BatchBounds{})) == Numbers{0, 1, 3});
    CHECK(item_numbers(queue) == Numbers{2, 4, 5});
    CHECK(item_numbers(take_batch(queue, {}, BatchBounds{})) == Numbers{2, 5});
    CHECK(item_numbers(take_batch(queue, {}, BatchBounds{})) == Numbers{4});
    CHECK(queue.empty());
}

TEST_CASE("operations on a record that is in another batch are skipped") {
    auto queue = make_queue({1, 2, 1, 3});
    const RecordIdSet busy = {make_id(1)};
    CHECK(item_numbers(take_batch(queue, busy, BatchBounds{})) == Numbers{1, 3});
    CHECK(item_numbers(queue) == Numbers{0, 2});
    CHECK(take_batch(queue, busy, BatchBounds{}).empty());
    CHECK(item_numbers(queue) == Numbers{0, 2});
}

TEST_CASE("a batch respects the operation limit") {
    auto queue = make_queue({1, 2, 1, 3, 4});
    BatchBounds bounds;
    bounds.operations = 2;
    CHECK(item_numbers(take_batch(queue, {}, bounds)) == Numbers{0, 1});
    CHECK(item_numbers(queue) == Numbers{2, 3, 4});
}

TEST_CASE("a batch respects the byte limit but always contains at least one operation") {
    auto queue = make_queue({1, 2, 3, 4}, 10);
    BatchBounds bounds;
    bounds.bytes = 25;
    CHECK(item_numbers(take_batch(queue, {}, bounds)) == Numbers{0, 1});
    bounds.bytes = 5;
    CHECK(item_numbers(take_batch(queue, {}, bounds)) == Numbers{2});
    CHECK(item_numbers(take_batch(queue, {}, bounds)) == Numbers{3});
}

TEST_CASE("small queued operations are not batched ahead of an earlier one that exceeds the byte limit") {
    auto queue = make_queue({1, 2, 3}, 10);
    queue[1]->bytes = 100;
    BatchBounds bounds;
    bounds.bytes = 50;
    CHECK(item_numbers(take_batch(queue, {}, bounds)) == Numbers{0});
    CHECK(item_numbers(queue) == Numbers{1, 2});
}

TEST_CASE("an empty queue produces an empty batch") {
    Queue queue;
    CHECK(take_batch(queue, {}, BatchBounds{}).empty());
}

TEST_CASE("the estimated size of an operation includes its body") {
    Complete complete;
    const auto base_size = estimated_size(complete);
    auto response = std::make_shared<core::StoredResponse>();
    response->body.assign(1000, 'x');
    complete.response = response;
    CHECK(estimated_size(complete) == base_size + 1000);
    PutChunk chunk;
    chunk.bytes.assign(500, 'x');
    CHECK(estimated_size(chunk) == estimated_size(PutChunk{}) + 500);
}

TEST_CASE("every operation has a name and a record ID") {
    FencingToken token;
    token.id = make_id(7);
    TryClaim claim;
    claim.id = token.id;
    const std::pair<Call, std::string> expected[] = {
        {claim, "claim"},
        {Complete{token, core::State::completed, nullptr, {}}, "complete"},
        {Release{token}, "release"},
        {MarkUnknown{token, {}}, "mark_unknown"},
        {Renew{token}, "renew"},
        {PutChunk{token, 0, {}}, "put_chunk"},
        {Lookup{token.id}, "lookup"},
        {GetChunk{token.id}, "get_chunk"},
        {Delete{token.id}, "delete"},
    };
    for (const auto& [operation, name] : expected) {
        CHECK(call_name(operation) == name);
        CHECK(oncegate::store::record_id(operation) == token.id);
    }
}

TEST_CASE("the estimated size of a claim includes its stored request") {
    TryClaim claim;
    const auto base_size = estimated_size(Call(claim));
    auto request = std::make_shared<StoredRequest>();
    request->head = std::string(1'000, 'h');
    request->body = std::string(500'000, 'b');
    claim.request = request;
    CHECK(estimated_size(Call(claim)) == base_size + 501'000);
}

}  // namespace
}  // namespace oncegate::store::batch_plan_test
