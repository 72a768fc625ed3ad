#include "admin/api/request.hpp"

#include "http/form/form.hpp"
#include "http/target.hpp"

namespace oncegate::admin {

std::vector<std::pair<std::string, std::string>> query_parameters(const http::RequestHead& head) {
    std::vector<std::pair<std::string, std::string>> parameters;
    auto query = http::split_target(head.target).query;
    if (!query.empty()) query.remove_prefix(1);
    http::UrlencodedReader reader(query);
    for (http::UrlencodedPair pair; reader.next(pair);) {
        parameters.emplace_back(http::decode_urlencoded(pair.name, pair.name.size()),
                                http::decode_urlencoded(pair.value, pair.value.size()));
    }
    return parameters;
}

}  // namespace oncegate::admin
