#pragma once
// Buffers a complete body in memory up to a limit, and in a temporary file above it. The file is unlinked, so a crash
// leaves no data behind.

#include <boost/system/error_code.hpp>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "base/result.hpp"
#include "net/stream.hpp"

namespace oncegate::net {

struct Unmap {
    std::size_t size = 0;
    void operator()(char* bytes) const;
};

/// A read-only memory mapping of a spool file.
using MappedBytes = std::unique_ptr<char, Unmap>;

class Spool {
 public:
    explicit Spool(std::size_t memory_bytes) : memory_bytes_(memory_bytes) {}
    ~Spool();
    Spool(Spool&& other) noexcept;
    Spool& operator=(Spool&&) = delete;

    /// Appends `data`. On a file system error, such as a full disk, the body is unchanged.
    error_code append(std::string_view data);

    /// Waits until the disk has the whole blocks of 256 KiB that were completed after the body had `previous_size`
    /// bytes.
    error_code write_back(std::uint64_t previous_size) const;

    /// Makes the next append() move the body to a file.
    void leave_memory() { memory_bytes_ = memory_.size(); }

    std::uint64_t size() const { return size_; }
    bool in_memory() const { return file_ < 0; }
    /// Returns the body if in_memory() is true, and an empty view otherwise.
    std::string_view memory() const { return memory_; }

    /// Returns the whole body as a contiguous view. A body on disk is mapped through `mapped`, which must outlive the
    /// view.
    Result<std::string_view> view(MappedBytes& mapped) const;

    /// Replaces `chunk` with up to 64 KiB of the body, starting at `offset`. `chunk` is empty at the end of the body.
    error_code read(std::uint64_t offset, std::string& chunk) const;

 private:
    std::size_t memory_bytes_;
    std::string memory_;
    int file_ = -1;
    std::uint64_t size_ = 0;
};

}  // namespace oncegate::net
