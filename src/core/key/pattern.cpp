#include <re2/re2.h>

#include "core/key/pattern.hpp"

namespace oncegate::core {

Result<std::shared_ptr<const KeyPattern>, Error> KeyPattern::compile(std::string_view expression) {
    re2::RE2::Options options;
    options.set_log_errors(false);
    options.set_never_capture(true);
    options.set_max_mem(1 << 20);
    KeyPattern pattern;
    pattern.expression_ = std::make_shared<re2::RE2>(std::string(expression), options);
    if (!pattern.expression_->ok()) return Error{pattern.expression_->error()};
    return std::make_shared<const KeyPattern>(std::move(pattern));
}

bool KeyPattern::matches(std::string_view key) const {
    return re2::RE2::FullMatch(re2::StringPiece(key.data(), key.size()), *expression_);
}

}  // namespace oncegate::core
