#pragma once
// Serializes HTTP/1.1 with Beast. Framing fields are generated here and never copied from the input.

#include <array>
#include <boost/beast/http/buffer_body.hpp>
#include <boost/beast/http/serializer.hpp>
#include <string>
#include <type_traits>

#include "codec/stream.hpp"

namespace oncegate::codec::http1 {

namespace beast = boost::beast;

/// The framing and connection fields to generate for an outgoing message. If `length` and `chunked` are both unset, the
/// head has neither Content-Length nor Transfer-Encoding.
struct Framing {
    BodyLength length = std::nullopt;
    bool chunked = false;
    std::string_view connection = {};  ///< The value of a Connection field to add, if any.
};

/// Presents a head to Beast as a Fields type, keeping the order, case and repetition of its fields.
template <class Head>
struct OrderedFields {
    const Head* head = nullptr;
    Framing framing;

    class writer {
     public:
        using const_buffers_type = boost::asio::const_buffer;
        writer(const OrderedFields& fields, unsigned /*version*/, auto /*method_or_status*/) : text_(fields.format()) {}
        const_buffers_type get() const { return boost::asio::buffer(text_); }

     private:
        std::string text_;
    };

 protected:
    std::string format() const;
    bool get_chunked_impl() const { return framing.chunked; }

    // Beast's Fields concept requires these declarations. The serializer calls none of them.
    beast::string_view get_method_impl() const;
    beast::string_view get_target_impl() const;
    beast::string_view get_reason_impl() const;
    bool get_keep_alive_impl(unsigned) const;
    bool has_content_length_impl() const;
    void set_method_impl(beast::string_view);
    void set_target_impl(beast::string_view);
    void set_reason_impl(beast::string_view);
    void set_chunked_impl(bool);
    void set_content_length_impl(const boost::optional<std::uint64_t>&);
    void set_keep_alive_impl(unsigned, bool);
};

/// Serializes one message. It does no I/O.
template <bool is_request>
class Serializer {
 public:
    using Head = std::conditional_t<is_request, http::RequestHead, http::ResponseHead>;
    using Buffers = std::array<boost::asio::const_buffer, 3>;

    /// `head` must stay valid until the first call of encode().
    Serializer(const Head& head, Framing framing);
    Serializer(const Serializer&) = delete;
    Serializer& operator=(const Serializer&) = delete;

    /// Returns the bytes to send for `part`, including the head in the first call. `trailers` follow the last part of a
    /// chunked body. The buffers may refer to `part` and are valid until the next call.
    Buffers encode(BodyPart part, const http::Fields& trailers);

 private:
    beast::http::message<is_request, beast::http::buffer_body, OrderedFields<Head>> message_;
    beast::http::serializer<is_request, beast::http::buffer_body, OrderedFields<Head>> serializer_{message_};
    std::string output_;
};

extern template class Serializer<true>;
extern template class Serializer<false>;

}  // namespace oncegate::codec::http1
