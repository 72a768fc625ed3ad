#pragma once
// Keeps `oncegate proxy` from opening another store because its service has moved, as in a blue-green deployment. The
// default name of a store depends on --to, so every retry would execute again.
//
// The folders `incoming` and `outgoing` of the state directory have a file for each listen address, which contains the
// default name that the address last used.

#include <filesystem>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.hpp"

namespace oncegate::cli {

class ListenerHistory {
 public:
    /// `store` is the file that the command selects in the state directory. If it is empty or has no default name, or
    /// if `bind` has port 0, the other functions do nothing.
    ListenerHistory(std::filesystem::path store, std::string bind, bool is_outgoing);

    /// Returns an error if the address last used another store that may have unexpired records. The message repeats
    /// `command` with the --name of each store.
    Result<void, Error> check(std::string_view command) const;

    /// Records that the address now uses the store. Prints a warning if that fails.
    void save() const;

 private:
    bool is_tracked() const;
    /// Returns the files of the addresses that overlap this one, as `:8080` and `127.0.0.1:8080` do.
    Result<std::vector<std::filesystem::path>, Error> find_entries() const;

    std::filesystem::path store_;
    std::string bind_;
    std::filesystem::path folder_;
};

}  // namespace oncegate::cli
