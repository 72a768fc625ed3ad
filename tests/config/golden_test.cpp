// Runs every .test file in tests/data/config. A file contains a configuration, a line of 40 dashes, and the expected
// errors in order (none for a valid configuration). To add a test case, add a file. The environment sets PORT to 8080,
// EMPTY to an empty string and FILES to the fixture directory, which appears as ${FILES} in the expected errors.

#include <filesystem>
#include <fstream>
#include <iterator>
#include <map>
#include <set>

#include "routing/load.hpp"
#include "support/catch.hpp"

namespace golden_test {

namespace {

const std::string files_directory = ONCEGATE_TEST_DATA "/config/files";

struct GoldenFile {
    std::string yaml;
    std::string expected;
};

GoldenFile read_golden(const std::filesystem::path& path) {
    std::ifstream file(path, std::ios::binary);
    REQUIRE(file);
    const std::string contents{std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
    const std::string separator = "\n" + std::string(40, '-') + "\n";
    const auto position = contents.find(separator);
    REQUIRE(position != std::string::npos);
    return {contents.substr(0, position + 1), contents.substr(position + separator.size())};
}

std::optional<std::string> test_environment(const std::string& name) {
    static const std::map<std::string, std::string> variables{
        {"PORT", "8080"}, {"EMPTY", ""}, {"FILES", files_directory}};
    const auto found = variables.find(name);
    if (found == variables.end()) return std::nullopt;
    return found->second;
}

std::string normalize_paths(std::string text) {
    for (auto position = text.find(files_directory); position != std::string::npos;
         position = text.find(files_directory)) {
        text.replace(position, files_directory.size(), "${FILES}");
    }
    return text;
}

std::set<std::filesystem::path> golden_files() {
    std::set<std::filesystem::path> files;
    for (const auto& entry : std::filesystem::directory_iterator(ONCEGATE_TEST_DATA "/config")) {
        if (entry.path().extension() == ".test") files.insert(entry.path());
    }
    return files;
}

}  // namespace

TEST_CASE("each golden configuration produces exactly the expected errors") {
    const auto cases = golden_files();
    REQUIRE(cases.size() >= 20);
    for (const auto& path : cases) {
        DYNAMIC_SECTION(path.stem().string()) {
            const auto golden = read_golden(path);
            const auto result = oncegate::routing::load_text(golden.yaml, "config.yaml", test_environment);
            std::string errors;
            for (const auto& error : result.errors) errors += normalize_paths(error.text()) + "\n";
            CHECK(errors == golden.expected);
            CHECK(result.config.has_value() == golden.expected.empty());
        }
    }
}

}  // namespace golden_test
