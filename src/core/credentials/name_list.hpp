#pragma once
// A list of name patterns that is indexed at compile time, so that a name is compared with only a few of them.

#include <array>
#include <cstdint>
#include <string_view>

#include "base/text/ascii.hpp"

namespace oncegate::core {

/// Whether a pattern such as "*-date" also matches "date".
enum class BareWords : bool { excluded, included };

/// A pattern may start and end with `*`, and must have at least two other characters. Matching is case-sensitive.
///
/// "host" and "*-date" are indexed by their last two characters, and "sec-ch-*" and "*tenant*" by their first two.
template <std::size_t count>
class NameList {
 public:
    constexpr explicit NameList(const std::array<std::string_view, count>& patterns,
                                BareWords bare_words = BareWords::excluded) {
        for (std::size_t link = 1; link <= count; ++link) {
            auto text = patterns[link - 1U];
            const bool any_start = base::consume(text, '*');
            const bool any_end = text.ends_with('*');
            if (any_end) text.remove_suffix(1);
            const bool has_bare_word = bare_words == BareWords::included && any_start && text.starts_with('-');
            auto& first = any_end ? by_start_[bucket(text, 0)] : by_end_[bucket(text, text.size() - 2)];
            patterns_[link] = {text, any_start, has_bare_word, first};
            first = static_cast<Link>(link);
            has_inner_pattern_ = has_inner_pattern_ || (any_start && any_end);
        }
    }

    /// Returns true if a pattern matches `name`. The time is at most linear in the length of `name`.
    bool matches(std::string_view name) const { return name.size() >= 2 && (matches_end(name) || matches_part(name)); }

 private:
    using Link = std::uint16_t;  ///< An index into `patterns_`. Zero ends a chain.
    static constexpr std::size_t bucket_count = 512;

    struct Pattern {
        std::string_view text = {};  ///< Without the wildcards.
        bool any_start = false;
        bool has_bare_word = false;
        Link next = 0;  ///< The next pattern in the same bucket.
    };

    static constexpr std::size_t bucket(std::string_view text, std::size_t offset) {
        const std::size_t first = static_cast<unsigned char>(text[offset]);
        return (first * 31 + static_cast<unsigned char>(text[offset + 1])) % bucket_count;
    }

    bool matches_end(std::string_view name) const {
        for (auto link = by_end_[bucket(name, name.size() - 2)]; link != 0; link = patterns_[link].next) {
            const auto& pattern = patterns_[link];
            if (pattern.any_start ? name.ends_with(pattern.text) : name == pattern.text) return true;
            if (pattern.has_bare_word && name == pattern.text.substr(1)) return true;
        }
        return false;
    }

    bool matches_part(std::string_view name) const {
        const std::size_t end = has_inner_pattern_ ? name.size() - 1 : 1;
        for (std::size_t offset = 0; offset < end; ++offset) {
            for (auto link = by_start_[bucket(name, offset)]; link != 0; link = patterns_[link].next) {
                const auto& pattern = patterns_[link];
                if ((offset == 0 || pattern.any_start) && name.substr(offset).starts_with(pattern.text)) return true;
            }
        }
        return false;
    }

    std::array<Pattern, count + 1> patterns_{};
    std::array<Link, bucket_count> by_start_{};
    std::array<Link, bucket_count> by_end_{};
    bool has_inner_pattern_ = false;
};

}  // namespace oncegate::core
