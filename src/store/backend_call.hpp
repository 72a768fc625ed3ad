#pragma once
// What the batcher asks a backend beside its batches, each in a turn of its own: an errand, a step of removal, a probe.

#include <exception>
#include <functional>
#include <string>
#include <type_traits>
#include <utility>

#include "async/one_shot.hpp"
#include "async/task.hpp"
#include "store/backend.hpp"

namespace oncegate::store {

/// What is told to those who still wait when the batcher ends.
inline StoreError closed_fault() {
    return StoreError{StoreError::Kind::unreachable, StoreError::Certainty::not_applied, "the store is shut down"};
}

class Question {
 public:
    virtual ~Question() = default;
    /// Puts it, and gives the answer to whoever waits; whether the store could be asked. Never throws.
    virtual Task<bool> put(Backend& backend) = 0;
    /// It will not be put any more.
    virtual void drop() = 0;
};

/// `Answer` is an Outcome, or a std::string that is empty when all is well.
template <class Answer>
class QuestionOf final : public Question {
 public:
    using Put = std::function<Task<Answer>(Backend&)>;
    QuestionOf(const Executor& executor, Put how) : answer(executor), put_(std::move(how)) {}

    Task<bool> put(Backend& backend) override {
        std::string escaped;
        try {
            auto given = co_await put_(backend);
            const bool answered = is_answer(given);
            answer.set(std::move(given));
            co_return answered;
        } catch (const std::exception& error) {
            escaped = error.what();
        }
        answer.set(refusal({StoreError::Kind::unreachable, StoreError::Certainty::uncertain, escaped}));
        co_return false;
    }

    void drop() override { answer.set(refusal(closed_fault())); }

    async::OneShot<Answer> answer;

 private:
    static bool is_answer(const std::string& complaint) { return complaint.empty(); }
    template <class T>
    static bool is_answer(const StoreResult<T>& outcome) {
        return outcome.has_value();
    }
    static Answer refusal(StoreError fault) {
        if constexpr (std::is_same_v<Answer, std::string>) {
            return std::move(fault.detail);
        } else {
            return fault;
        }
    }

    Put put_;
};

}  // namespace oncegate::store
