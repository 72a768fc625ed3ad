#include "codec/http1/serializer.hpp"

#include <algorithm>

#include <fmt/format.h>
#include <boost/beast/core/buffers_range.hpp>
#include <boost/beast/http/chunk_encode.hpp>

#include "base/sanitizer.hpp"

namespace oncegate::codec::http1 {

namespace {

/// Copying up to this many body bytes is cheaper than a gather write.
constexpr std::size_t max_copied_bytes = 4096;

/// The lines of a field section. Copying each part into a string that is already long enough takes much less time than
/// appending it.
class Lines {
 public:
    explicit Lines(std::size_t expected_bytes) : text_(expected_bytes, '\0') {}

    /// Adds `parts` and a line ending.
    void add(const auto&... parts) {
        const auto end = (size_ + ... + std::string_view(parts).size()) + 2;
        if (end > text_.size()) text_.resize(end);
        char* next = text_.data() + size_;
        const auto write = [&](std::string_view part) { next = std::copy_n(part.data(), part.size(), next); };
        (write(parts), ..., write("\r\n"));
        size_ = end;
    }

    /// Returns the lines, followed by the empty line that ends the section.
    std::string finish() && {
        add();
        text_.resize(size_);
        return std::move(text_);
    }

 private:
    std::string text_;
    std::size_t size_ = 0;
};

/// Formats a message head. `start` holds the three parts of the request line or status line.
std::string format_head(const std::array<std::string_view, 3>& start, const http::Fields& fields,
                        const Framing& framing) {
    constexpr std::size_t max_generated_bytes = 128;
    Lines lines(start[1].size() + start[2].size() + fields.text_bytes() + 4 * fields.size() + max_generated_bytes);
    lines.add(start[0], " ", start[1], " ", start[2]);
    const fmt::format_int length(framing.length.value_or(0));
    bool length_pending = framing.length.has_value();
    for (const auto [name, value] : fields) {
        if (base::iequals(name, "Content-Length")) {
            if (std::exchange(length_pending, false)) lines.add(name, ": ", length.c_str());
        } else if (!base::iequals(name, "Transfer-Encoding")) {
            lines.add(name, ": ", value);
        }
    }
    if (length_pending) lines.add("Content-Length: ", length.c_str());
    if (framing.chunked) lines.add("Transfer-Encoding: chunked");
    if (!framing.connection.empty()) lines.add("Connection: ", framing.connection);
    return std::move(lines).finish();
}

}  // namespace

template <class Head>
std::string OrderedFields<Head>::format() const {
    if constexpr (std::is_same_v<Head, http::RequestHead>) {
        return format_head({head->method, head->target, "HTTP/1.1"}, head->fields, framing);
    } else {
        return format_head({"HTTP/1.1", fmt::format_int(head->status).c_str(), head->reason}, head->fields, framing);
    }
}

template <bool is_request>
Serializer<is_request>::Serializer(const Head& head, Framing framing) {
    message_.head = &head;
    message_.framing = framing;
    serializer_.split(true);  // Allows the head to be sent before any body data is available.
}

template <bool is_request>
typename Serializer<is_request>::Buffers Serializer<is_request>::encode(BodyPart part, const http::Fields& trailers) {
    const bool with_trailers = part.last && message_.chunked() && !trailers.empty();
    // Beast only reads the data. It would end a chunked body at an empty buffer that is not null.
    message_.body().data = part.data.empty() ? nullptr : const_cast<char*>(part.data.data());
    message_.body().size = part.data.size();
    message_.body().more = !part.last || with_trailers;
    const auto borrowed = part.data.size() > max_copied_bytes ? part.data : std::string_view();

    // consume() invalidates Beast's buffers, so the output is copied. Only large body data is referenced in place.
    output_.clear();
    base::invalidate_views(output_);
    output_.reserve(512 + part.data.size() - borrowed.size());
    std::size_t borrowed_offset = 0;
    std::size_t collected = 0;
    const auto collect = [&](beast::error_code&, const auto& buffers) {
        for (const boost::asio::const_buffer buffer : beast::buffers_range_ref(buffers)) {
            collected += buffer.size();
            if (!borrowed.empty() && buffer.data() == borrowed.data()) {
                borrowed_offset = output_.size();
            } else if (buffer.size() > 0) {
                output_.append(static_cast<const char*>(buffer.data()), buffer.size());
            }
        }
    };
    beast::error_code needs_next_part;
    while (!serializer_.is_done() && !needs_next_part) {
        serializer_.next(needs_next_part, collect);
        if (collected > 0) serializer_.consume(std::exchange(collected, 0));
    }
    if (with_trailers) {
        Lines lines(trailers.text_bytes());
        for (const auto [name, value] : trailers) lines.add(name, ": ", value);
        const auto text = std::move(lines).finish();
        collect(needs_next_part, beast::http::make_chunk_last(boost::asio::const_buffer(text.data(), text.size())));
    }
    const auto copied = boost::asio::buffer(output_);
    return {boost::asio::buffer(copied, borrowed_offset), boost::asio::buffer(borrowed), copied + borrowed_offset};
}

template class Serializer<true>;
template class Serializer<false>;

}  // namespace oncegate::codec::http1
