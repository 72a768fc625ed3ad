#pragma once
// The check, schema, explain and migrate commands. Each returns an exit code.

#include <optional>
#include <string>
#include <vector>

#include "config/config.hpp"

namespace oncegate::cli {

/// Loads a configuration file. If it is invalid, prints the errors to standard error and returns nullopt.
std::optional<config::Config> load_or_report(const std::string& file);

int run_check(const std::string& file);

int run_schema();

int run_explain(const std::string& file, const std::string& method, const std::string& url,
                const std::vector<std::string>& headers);

enum class Migration : unsigned char { apply, print };
int run_migrate(const std::string& file, Migration migration);

}  // namespace oncegate::cli
