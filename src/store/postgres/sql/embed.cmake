# Generates the source file that implements statements.hpp from the .sql files below this directory. A file without a
# value in the enumeration Sql fails to compile, and a value without a file causes a -Wswitch warning.

file(GLOB_RECURSE statement_files CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_LIST_DIR} ${CMAKE_CURRENT_LIST_DIR}/*.sql)
list(SORT statement_files)

set(cases "")
set(files "")
foreach(path ${statement_files})
  get_filename_component(name ${path} NAME_WE)
  file(READ ${CMAKE_CURRENT_LIST_DIR}/${path} sql)
  string(REGEX REPLACE "\n *--[^\n]*" "" sql "\n${sql}")
  string(STRIP "${sql}" sql)
  string(APPEND cases "    case Sql::${name}: { static const std::string text = R\"sql(${sql})sql\"; return text; }\n")
  string(APPEND files "    {Sql::${name}, \"${path}\"},\n")
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${CMAKE_CURRENT_LIST_DIR}/${path})
endforeach()

file(CONFIGURE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/store_statements.cpp @ONLY CONTENT [[
#include <cstdlib>

#include "store/postgres/sql/statements.hpp"

namespace oncegate::store {

const std::string& sql_text(Sql statement) {
    switch (statement) {
@cases@    }
    std::abort();
}

std::span<const SqlFile> sql_files() {
    static constexpr SqlFile files[] = {
@files@    };
    return files;
}

}  // namespace oncegate::store
]])
target_sources(oncegate_store PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/store_statements.cpp)
