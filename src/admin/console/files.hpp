#pragma once
// The files of the web console. embed.cmake generates the definition.

#include <span>
#include <string_view>

namespace oncegate::admin {

struct ConsoleFile {
    std::string_view name;
    std::string_view content_type;
    std::string_view content;
};

std::span<const ConsoleFile> console_files();

}  // namespace oncegate::admin
