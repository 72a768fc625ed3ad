#pragma once
// Detects a JSON document that ends too early.

#include <memory>
#include <string_view>

namespace oncegate::base {

/// Examines a text that arrives in parts, without storing it.
class JsonTruncationDetector {
 public:
    JsonTruncationDetector();
    ~JsonTruncationDetector();

    void add(std::string_view part);
    /// Returns true if the parts so far are the valid beginning of a JSON object or array, but lack its end. Returns
    /// false for a complete document and for any other text, including an empty one.
    bool is_truncated() const;

 private:
    struct State;
    std::unique_ptr<State> state_;
};

}  // namespace oncegate::base
