#pragma once
// Describes how a service's column or export can change the value of a label.

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace oncegate::core {

/// Returns the form in which a label and the `match` of a line are compared. Only a UUID changes, to lower case.
std::string match_text(std::string_view value);

/// Returns true if exact_label() accepts the value.
bool is_exact_label(std::string_view label);

/// Returns the match_text() that the service may have written for a label. For example, the line of a record with the
/// label " 7.0" can have 7, and must not be used for another record with the label 7.
std::string likely_match(std::string_view label);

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
    PossibleLosses();

    /// Rules out the losses that would have changed `text`, which is the match_text() of a line.
    void add_value(std::string_view text);

    /// Returns the loose_form() of `label`, and of each value that remains of it after such a loss.
    std::vector<std::string> forms_of(std::string_view label) const;

 private:
    using Rounding = std::vector<std::string> (*)(std::string_view digits);

    std::size_t width_ = 0;           ///< The number of characters in the longest value.
    std::optional<int> final_zeros_;  ///< The number of zeros that end every integer, if the export has one.
    std::vector<Rounding> roundings_;
};

}  // namespace oncegate::core
