# Generates a source file that embeds the console's HTML, CSS and JavaScript in oncegate_admin.
foreach(file index.html style.css page.js)
  string(MAKE_C_IDENTIFIER ${file} name)
  file(READ ${CMAKE_CURRENT_LIST_DIR}/${file} console_${name})
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${CMAKE_CURRENT_LIST_DIR}/${file})
endforeach()

file(CONFIGURE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/console_files.cpp @ONLY CONTENT [[
#include "admin/console.hpp"

namespace oncegate::admin {

const std::string_view console_page = R"file(@console_index_html@)file";
const std::string_view console_style = R"file(@console_style_css@)file";
const std::string_view console_script = R"file(@console_page_js@)file";

}  // namespace oncegate::admin
]])
target_sources(oncegate_admin PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/console_files.cpp)
