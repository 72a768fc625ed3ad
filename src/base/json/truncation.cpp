#include "base/json/truncation.hpp"

#include <boost/json/basic_parser_impl.hpp>
#include <limits>

namespace oncegate::base {

namespace {

/// A handler for boost::json::basic_parser that discards all values.
struct ContainerObserver {
    using Text = boost::json::string_view;
    static constexpr auto max_object_size = std::numeric_limits<std::size_t>::max();
    static constexpr auto max_array_size = max_object_size;
    static constexpr auto max_key_size = max_object_size;
    static constexpr auto max_string_size = max_object_size;

    bool on_object_begin(auto&) { return has_container = true; }
    bool on_array_begin(auto&) { return has_container = true; }
    static bool on_document_begin(auto&&...) { return true; }
    static bool on_document_end(auto&&...) { return true; }
    static bool on_object_end(auto&&...) { return true; }
    static bool on_array_end(auto&&...) { return true; }
    static bool on_key_part(Text, auto&&...) { return true; }
    static bool on_key(Text, auto&&...) { return true; }
    static bool on_string_part(Text, auto&&...) { return true; }
    static bool on_string(Text, auto&&...) { return true; }
    static bool on_number_part(Text, auto&&...) { return true; }
    static bool on_int64(auto, Text, auto&&...) { return true; }
    static bool on_uint64(auto, Text, auto&&...) { return true; }
    static bool on_double(auto, Text, auto&&...) { return true; }
    static bool on_bool(auto&&...) { return true; }
    static bool on_null(auto&&...) { return true; }
    static bool on_comment_part(Text, auto&&...) { return true; }
    static bool on_comment(Text, auto&&...) { return true; }

    bool has_container = false;
};

boost::json::parse_options lenient_options() {
    boost::json::parse_options options;
    options.max_depth = 256;
    options.allow_invalid_utf8 = true;
    return options;
}

}  // namespace

struct JsonTruncationDetector::State {
    boost::json::basic_parser<ContainerObserver> parser{lenient_options()};
    boost::system::error_code error;
};

JsonTruncationDetector::JsonTruncationDetector() : state_(std::make_unique<State>()) {}

JsonTruncationDetector::~JsonTruncationDetector() = default;

void JsonTruncationDetector::add(std::string_view part) {
    constexpr std::string_view byte_order_mark = "\xEF\xBB\xBF";
    if (!state_->parser.handler().has_container && part.starts_with(byte_order_mark))
        part.remove_prefix(byte_order_mark.size());
    if (!part.empty() && !state_->error && !state_->parser.done())
        state_->parser.write_some(true, part.data(), part.size(), state_->error);
}

bool JsonTruncationDetector::is_truncated() const {
    return state_->parser.handler().has_container && !state_->error && !state_->parser.done();
}

}  // namespace oncegate::base
