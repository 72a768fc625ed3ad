#include "core/delivery/entity_queue.hpp"

#include <algorithm>

namespace oncegate::core {

namespace {

using std::chrono::milliseconds;

constexpr milliseconds min_waiting_delay{5'000};
constexpr milliseconds max_front_delay{30'000};
/// The other messages check less often as they age, because the checks of a long queue would otherwise occupy the
/// store. plan_wake_ups() shortens their delay when they reach the front.
constexpr milliseconds max_back_delay{600'000};

}  // namespace

QueuePosition find_position(std::span<const FirstMessage> earlier, std::string_view sequence, std::int64_t created_ms) {
    QueuePosition position;
    for (const auto& message : earlier) {
        if (message.sequence == sequence && message.created_ms >= created_ms) continue;
        if (message.is_dead_letter) {
            position.follows_dead_letter = true;
        } else {
            ++position.ahead;
        }
    }
    return position;
}

milliseconds waiting_delay(const QueuePosition& position, milliseconds age) {
    return std::clamp(age, min_waiting_delay, position.ahead < queue_front_size ? max_front_delay : max_back_delay);
}

std::vector<WakeUp> plan_wake_ups(std::vector<FirstMessage> later, std::int64_t now_ms) {
    std::ranges::sort(later, {}, &FirstMessage::sequence);
    std::vector<WakeUp> wake_ups;
    for (auto ahead = std::min(later.size(), queue_front_size); ahead-- > 0;) {
        const auto& message = later[ahead];
        if (message.cause != Cause::Kind::waiting) continue;
        if (ahead == 0) {
            wake_ups.push_back({message.id, milliseconds(0)});
        } else if (message.due_ms > now_ms + max_front_delay.count()) {
            wake_ups.push_back({message.id, max_front_delay});
        }
    }
    return wake_ups;
}

}  // namespace oncegate::core
