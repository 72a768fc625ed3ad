# Generates a source file that embeds the console's files and the installed Chart.js in oncegate_admin.
find_file(ONCEGATE_CHART_JS chart.min.js PATHS /usr/share/javascript/chart.js NO_DEFAULT_PATH
    DOC "The file chart.umd.min.js of Chart.js 4, or chart.min.js of Debian's Chart.js 3")
if(NOT ONCEGATE_CHART_JS)
  message(FATAL_ERROR "Chart.js was not found. Install libjs-chart.js, or pass -DONCEGATE_CHART_JS=DIR/chart.umd.min.js.")
endif()

set(content_type.html "text/html; charset=utf-8")
set(content_type.css "text/css; charset=utf-8")
set(content_type.js "text/javascript; charset=utf-8")
set(content_type.svg "image/svg+xml")

set(folder ${CMAKE_CURRENT_LIST_DIR})
file(GLOB console_files CONFIGURE_DEPENDS ${folder}/*.html ${folder}/*.css ${folder}/*.js ${folder}/*.svg)
set(console_entries "")
foreach(file ${console_files} ${ONCEGATE_CHART_JS})
  get_filename_component(name ${file} NAME)
  if(file STREQUAL ONCEGATE_CHART_JS)
    set(name chart.min.js)  # index.html loads each version by this name.
  endif()
  get_filename_component(extension ${file} LAST_EXT)
  file(READ ${file} content)
  string(APPEND console_entries "    {\"${name}\", \"${content_type${extension}}\", R\"file(${content})file\"sv},\n")
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${file})
endforeach()

file(CONFIGURE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/console_files.cpp @ONLY CONTENT [[
#include "admin/console/files.hpp"

#pragma GCC diagnostic ignored "-Woverlength-strings"

namespace oncegate::admin {

std::span<const ConsoleFile> console_files() {
    using namespace std::string_view_literals;
    static constexpr ConsoleFile files[] = {
@console_entries@    };
    return files;
}

}  // namespace oncegate::admin
]])
target_sources(oncegate_admin PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/console_files.cpp)
