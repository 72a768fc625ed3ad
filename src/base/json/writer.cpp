#include "base/json/writer.hpp"

#include <boost/json/serialize.hpp>
#include <boost/json/string_view.hpp>
#include <string_view>

namespace oncegate::base {
namespace {

using Index = JsonDocument::Index;
using Kind = JsonDocument::Kind;

std::string quoted(std::string_view text) { return boost::json::serialize(boost::json::string_view(text)); }

/// Appends the value at `node` to `out`. json_depth_max bounds the recursion.
void write(const JsonDocument& document, Index node, std::string& out) {
    switch (document.kind(node)) {
        case Kind::null: out.append("null"); return;
        case Kind::false_value: out.append("false"); return;
        case Kind::true_value: out.append("true"); return;
        case Kind::number: out.append(document.text(node)); return;
        case Kind::string: out.append(quoted(document.text(node))); return;
        case Kind::array:
            out.push_back('[');
            for (Index element = node + 1; element < document.end(node); element = document.end(element)) {
                if (element != node + 1) out.push_back(',');
                write(document, element, out);
            }
            out.push_back(']');
            return;
        case Kind::object:
            out.push_back('{');
            for (Index name = node + 1; name < document.end(node); name = document.end(name + 1)) {
                if (name != node + 1) out.push_back(',');
                out.append(quoted(document.text(name))).push_back(':');
                write(document, name + 1, out);
            }
            out.push_back('}');
            return;
    }
}

}  // namespace

std::string serialize_json(const JsonDocument& document, Index node) {
    std::string out;
    write(document, node, out);
    return out;
}

}  // namespace oncegate::base
