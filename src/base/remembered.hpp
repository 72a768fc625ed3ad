#pragma once
// A small cache for a pure function of a short text.

#include <array>
#include <cstddef>
#include <string>
#include <string_view>
#include <utility>

namespace oncegate::base {

/// Returns `compute(text)`, which must depend on nothing else. Each thread keeps the recent results for short texts,
/// because the requests of an API repeat few header names, hosts and paths.
template <auto compute>
auto remembered(std::string_view text) {
    constexpr std::size_t max_text_bytes = 64;
    thread_local std::array<std::pair<std::string, decltype(compute(text))>, 1024> results;
    if (text.empty() || text.size() > max_text_bytes) return compute(text);
    auto& entry = results[std::hash<std::string_view>()(text) % results.size()];
    if (entry.first != text) entry = {std::string(text), compute(text)};
    return entry.second;
}

}  // namespace oncegate::base
