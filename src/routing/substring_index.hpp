#pragma once
// Finds the words that occur in a text, without searching for each word separately.

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace oncegate::routing {

/// A trie that maps words to values. A search takes at most one step for each byte of the text and of the longest word
/// that starts at that byte.
class SubstringIndex {
 public:
    /// Adds a value for `word`. A word can have several values. The empty word occurs in every text.
    void add(std::string_view word, std::size_t value);

    /// Returns the values of the words that occur in `text`, in ascending order. A repeated word counts once.
    std::vector<std::size_t> find(std::string_view text) const;

 private:
    struct Node {
        std::string bytes;  ///< The byte that leads to each of `children`.
        std::vector<std::size_t> children;
        std::vector<std::size_t> values;
    };

    std::vector<Node> nodes_ = std::vector<Node>(1);  ///< The first node is the root.
};

}  // namespace oncegate::routing
