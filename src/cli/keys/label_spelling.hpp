#pragma once
// Describes how a service's column or export can change the value of a label.

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/keys/service_export.hpp"

namespace oncegate::cli {

/// Returns the same text for values that a column type or a spreadsheet may have turned into each other, such as "007",
/// "7.00" and "7 ". It ignores case, punctuation, spaces, leading zeros, non-ASCII characters and a number's notation.
std::string loose_form(std::string_view value);

/// Returns whether a service may replace a character with letters, as in "ss" for a sharp s or "&amp;" for "&".
bool may_be_converted(std::string_view label);

/// Returns whether the label is a number with a fraction, which a column can round to any number of places.
bool has_fraction(std::string_view label);

/// The ways of shortening or rounding a value that an export does not rule out. For example, the line 1234567 shows
/// that the service keeps more than six digits, so the line 1234560 cannot belong to the label 1234561.
class PossibleLosses {
 public:
    explicit PossibleLosses(const ExportLines& lines);

    /// Returns the loose_form() of `label`, and of each value that remains of it after such a loss.
    std::vector<std::string> forms_of(std::string_view label) const;

 private:
    using Rounding = std::vector<std::string> (*)(std::string_view digits);

    std::size_t width_ = 0;           ///< The number of characters in the longest value.
    std::optional<int> final_zeros_;  ///< The number of zeros that end every integer, if the export has one.
    std::vector<Rounding> roundings_;
};

}  // namespace oncegate::cli
