#pragma once
// The key.pattern setting. RE2 matches in time linear in the length of the key, whatever the expression.

#include <memory>
#include <string_view>

#include "base/result.hpp"

namespace re2 {
class RE2;
}

namespace oncegate::core {

/// A compiled regular expression that must match the whole key. Immutable and thread-safe.
class KeyPattern {
 public:
    /// Compiles `expression`, or returns the syntax error that RE2 reports.
    static Result<std::shared_ptr<const KeyPattern>, Error> compile(std::string_view expression);
    bool matches(std::string_view key) const;

 private:
    KeyPattern() = default;

    std::shared_ptr<const re2::RE2> expression_;
};

}  // namespace oncegate::core
