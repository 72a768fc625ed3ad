# Generates the source files that embed the migrations and the statements in oncegate_store.

# Migrations are named NNN_name.DIALECT.sql and numbered consecutively within each dialect.
file(GLOB migration_files CONFIGURE_DEPENDS ${CMAKE_CURRENT_LIST_DIR}/schema/*.sql)
list(SORT migration_files)

set(entries_postgres "")
set(entries_sqlite "")
set(expected_postgres 20)
set(expected_sqlite 20)

foreach(file ${migration_files})
  get_filename_component(base ${file} NAME)
  if(NOT base MATCHES "^0*([1-9][0-9]*)_([a-z0-9_]+)\\.(postgres|sqlite)\\.sql$")
    message(FATAL_ERROR "${base}: a migration must be named NNN_name.postgres.sql or NNN_name.sqlite.sql")
  endif()
  set(version ${CMAKE_MATCH_1})
  set(name ${CMAKE_MATCH_2})
  set(dialect ${CMAKE_MATCH_3})
  if(NOT version EQUAL expected_${dialect})
    message(FATAL_ERROR "${base}: expected ${dialect} migration number ${expected_${dialect}}")
  endif()
  math(EXPR expected_${dialect} "${version} + 1")
  file(READ ${file} sql)
  string(APPEND entries_${dialect} "    {${version}, \"${name}\", R\"sql(${sql})sql\"},\n")
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${file})
endforeach()

file(CONFIGURE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/store_migrations.cpp @ONLY CONTENT [[
#include "store/migrations.hpp"

namespace oncegate::store {
namespace {

constexpr Migration postgres[] = {
@entries_postgres@};

constexpr Migration sqlite[] = {
@entries_sqlite@};

}  // namespace

std::span<const Migration> postgres_migrations() { return postgres; }
std::span<const Migration> sqlite_migrations() { return sqlite; }

}  // namespace oncegate::store
]])
target_sources(oncegate_store PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/store_migrations.cpp)

# Implements BACKEND/sql/statements.hpp from the .sql files below that folder. A file without a value in the enumeration
# fails to compile, and a value without a file causes a -Wswitch warning.
function(oncegate_embed_statements backend enum list_function)
  set(folder ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/${backend}/sql)
  file(GLOB_RECURSE statement_files CONFIGURE_DEPENDS RELATIVE ${folder} ${folder}/*.sql)
  list(SORT statement_files)

  set(cases "")
  set(files "")
  foreach(path ${statement_files})
    get_filename_component(name ${path} NAME_WE)
    file(READ ${folder}/${path} sql)
    string(REGEX REPLACE "\n *--[^\n]*" "" sql "\n${sql}")
    string(STRIP "${sql}" sql)
    string(APPEND cases
        "    case ${enum}::${name}: { static const std::string text = R\"sql(${sql})sql\"; return text; }\n")
    string(APPEND files "    {${enum}::${name}, \"${path}\"},\n")
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${folder}/${path})
  endforeach()

  file(CONFIGURE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/${backend}_statements.cpp @ONLY CONTENT [[
#include "base/result.hpp"
#include "store/@backend@/sql/statements.hpp"

namespace oncegate::store {

const std::string& sql_text(@enum@ statement) {
    switch (statement) {
@cases@    }
    base::fatal_error("invalid enumerator");
}

std::span<const @enum@File> @list_function@() {
    static constexpr @enum@File files[] = {
@files@    };
    return files;
}

}  // namespace oncegate::store
]])
  target_sources(oncegate_store PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/${backend}_statements.cpp)
endfunction()

oncegate_embed_statements(postgres Sql sql_files)
oncegate_embed_statements(sqlite SqliteSql sqlite_sql_files)
