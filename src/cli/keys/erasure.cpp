#include "cli/keys/erasure.hpp"

#include <algorithm>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <iostream>
#include <utility>

#include <fmt/format.h>
#include "base/clock.hpp"
#include "cli/keys/output.hpp"
#include "cli/progress.hpp"

namespace oncegate::cli {

namespace json = boost::json;

namespace {

constexpr std::size_t max_listed_erasures = 100;

struct ErasureTotals {
    std::size_t records = 0;  ///< The records that were erased, or that a dry run has selected.
    std::size_t in_flight = 0;
    std::string until;  ///< Empty before the first response.
    json::array listed;

    void add(const json::object& response, bool is_dry_run) {
        records += response.at(is_dry_run ? "selected" : "erased").to_number<std::size_t>();
        in_flight += response.at("in_flight").to_number<std::size_t>();
        until = string_at(response, "until");
        if (!is_dry_run) return;
        for (const auto& record : response.at("records").as_array()) {
            if (listed.size() < max_listed_erasures) listed.push_back(record);
        }
    }

    std::string records_text() const { return plural(records, "record"); }

    /// Returns the words that keep another run from erasing newer records.
    std::string with_until() const { return " with --until " + until; }
};

void print_erasure_preview(const ErasureTotals& totals) {
    if (!totals.listed.empty()) std::cout << RecordTable().format(totals.listed) << '\n';
    std::cout << totals.records_text() << " selected";
    if (totals.records > totals.listed.size()) std::cout << ", of which " << totals.listed.size() << " are shown";
    std::cout << ".\n";
    if (totals.in_flight > 0)
        std::cout << totals.in_flight << " more in flight, which the erasure skips unless they have finished.\n";
    if (totals.records + totals.in_flight == 0) return;
    const auto is_dead_letter = [](const json::value& record) {
        return string_at(record.as_object(), "state") == "undelivered";
    };
    if (totals.records > totals.listed.size() || std::ranges::any_of(totals.listed, is_dead_letter))
        std::cout << "The erasure discards any dead letter among them, which then cannot be redelivered.\n";
    std::cout << "A retry of an erased request will execute again.\n"
              << "Nothing was changed. To erase these records and no newer ones, run the command" << totals.with_until()
              << " instead of --dry-run.\n";
}

void print_erasure(const KeysOptions& options, const ErasureTotals& totals) {
    if (options.json) {
        json::object result{{options.dry_run ? "selected" : "erased", totals.records},
                            {"in_flight", totals.in_flight},
                            {"until", totals.until}};
        if (options.dry_run) result["records"] = totals.listed;
        std::cout << json::serialize(result) << '\n';
    } else if (options.dry_run) {
        print_erasure_preview(totals);
    } else {
        std::cout << totals.records_text() << " erased\n";
        if (totals.in_flight == 0) return;
        std::cout << fmt::format("{} in-flight records skipped; after they finish, run erase again{}\n",
                                 totals.in_flight, totals.with_until());
    }
}

}  // namespace

ExitCode run_erasure(const AdminClient& admin, const KeysOptions& options, json::object selection) {
    auto body = change_body(options, std::move(selection));
    if (options.dry_run) body["dry_run"] = true;
    if (!options.filter.until.empty()) body["until"] = options.filter.until;
    ErasureTotals totals;
    try {
        ProgressLine progress;
        const auto started = base::SteadyClock::now();
        do {
            // The count alone can stay the same for minutes, because most records belong to other callers.
            progress.show(fmt::format("{} {} after {} s...", totals.records_text(),
                                      options.dry_run ? "selected" : "erased",
                                      (base::SteadyClock::now() - started) / std::chrono::seconds(1)));
            const auto response = parse_response(admin.post("/v1/records/erase", body));
            totals.add(response, options.dry_run);
            body["cursor"] = response.at("next");
        } while (!body["cursor"].is_null());
    } catch (const std::exception&) {
        if (!options.dry_run && !totals.until.empty())
            std::cerr << fmt::format("At least {} erased. To finish, run the command again{}.\n", totals.records_text(),
                                     totals.with_until());
        throw;
    }
    print_erasure(options, totals);
    return options.dry_run || totals.in_flight == 0 ? exit_ok : exit_bad_input;
}

}  // namespace oncegate::cli
