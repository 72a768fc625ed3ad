// `oncegate init`: writes a new configuration file, optionally derived from an OpenAPI document.

#include <CLI/CLI.hpp>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <iostream>

#include "cli/commands.hpp"
#include "cli/init/generate.hpp"
#include "config/load/load.hpp"
#include "config/yaml/readers.hpp"

namespace oncegate::cli {
namespace init {
namespace {

constexpr const char* examples = R"(Examples:
  oncegate init --to http://127.0.0.1:3000
  oncegate init --openapi openapi.yaml --to http://127.0.0.1:3000
  oncegate init --openapi openapi.json -o -)";

struct Options {
    std::string openapi;
    std::string upstream;
    std::string output = "oncegate.yaml";
};

/// Creates the file `path`, which must not exist, and removes it again if the write fails. Returns an errno value or 0.
int create_file(const std::string& path, std::string_view text) {
    std::signal(SIGXFSZ, SIG_IGN);                     // The signal would end the process before it removes the file.
    std::FILE* file = std::fopen(path.c_str(), "wx");  // "x" is O_EXCL, which also refuses symbolic links.
    if (file == nullptr) return errno;
    int error = std::fwrite(text.data(), 1, text.size(), file) == text.size() ? 0 : errno;
    if (std::fclose(file) != 0) error = errno;
    if (error != 0) std::remove(path.c_str());
    return error;
}

/// Loads the generated text and prints any errors.
bool loads(const std::string& yaml, const Input& input) {
    // The loader only checks that TLS files are readable, so the document stands in for those yet to be supplied.
    const auto environment = [&](const std::string& name) -> std::optional<std::string> {
        if (name == "ONCEGATE_STORE") return config::Store().url;
        return name.starts_with("ONCEGATE_TLS_") ? std::optional(input.openapi_file) : std::nullopt;
    };
    const auto loaded = config::load_text(yaml, "", environment);
    for (const auto& error : loaded.errors)
        std::cerr << "oncegate: the configuration would be invalid: " << error.message << '\n';
    return loaded.errors.empty();
}

int run_init(const Options& options, bool has_document) {
    const auto& output = options.output;
    Input input{std::nullopt, options.openapi, options.upstream};
    if (has_document) {
        auto text = config::read_file(input.openapi_file);
        if (!text) {
            std::cerr << "oncegate: cannot read " << input.openapi_file << ": " << text.error().message << '\n';
            return exit_bad_input;
        }
        input.openapi = std::move(*text);
    }
    std::error_code ignored;
    input.has_schema_file =
        std::filesystem::exists(std::filesystem::path(output).replace_filename(schema_file), ignored);
    input.has_store_variable = std::getenv("ONCEGATE_STORE") != nullptr;
    const auto generated = generate(input);
    if (!generated) {
        for (const auto& error : generated.error()) std::cerr << error.text() << '\n';
        return exit_bad_input;
    }
    if (!loads(generated->yaml, input)) return exit_bad_input;
    if (output == "-") {
        if (!(std::cout << generated->yaml << std::flush)) {
            std::cerr << "oncegate: cannot write to standard output\n";
            return exit_runtime_error;
        }
    } else if (const int error = create_file(output, generated->yaml); error == EEXIST) {
        std::cerr << "oncegate: " << output << " already exists; remove it or choose another file with --output\n";
        return exit_bad_input;
    } else if (error != 0) {
        std::cerr << "oncegate: cannot write " << output << ": " << std::strerror(error) << '\n';
        return exit_runtime_error;
    } else {
        std::cout << "Created " << output << ". Review it, then run: oncegate serve -c " << output << '\n';
    }
    if (has_document) std::cerr << "Warning: " << record_id_warning << '\n';
    if (!has_document) std::cerr << "To keep the records of `oncegate proxy`, use its option --print-config instead.\n";
    if (!generated->not_derived.empty()) std::cerr << "Not derived from " << input.openapi_file << ":\n";
    for (const auto& message : generated->not_derived) std::cerr << "  - " << message << '\n';
    return exit_ok;
}

}  // namespace
}  // namespace init

void add_init_command(CLI::App& program, int& exit_code) {
    auto* command = program.add_subcommand("init", "Write a new configuration file");
    command->footer(init::examples);
    const auto options = std::make_shared<init::Options>();
    command
        ->add_option("--openapi", options->openapi, "Derive routes, keys and the scope from an OpenAPI or Swagger file")
        ->type_name("FILE");
    command->add_option("--to", options->upstream, "URL of the upstream")->envname("ONCEGATE_TO")->type_name("URL");
    command->add_option("-o,--output", options->output, "File to create, or - for standard output")
        ->capture_default_str()
        ->type_name("FILE");
    command->callback(
        [command, options, &exit_code] { exit_code = init::run_init(*options, command->count("--openapi") > 0); });
}

}  // namespace oncegate::cli
