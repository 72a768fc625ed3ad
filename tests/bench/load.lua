-- A wrk script that generates requests and prints a one-line JSON summary. The arguments select a mode:
--   get PATH             Send GET requests.
--   post PATH            Send POST requests without a key, each with another body.
--   spread PATH KEYS     Cycle through KEYS paths of the form PATH/N.
--   first PREFIX         Send each POST with a new key.
--   new_token PREFIX     Send each POST with a new key and a new token.
--   replay PREFIX KEYS   Send POST requests that cycle through KEYS keys.
--   storm PREFIX         Send each key ten times in a row, across all connections.
--   mixed PREFIX         Send 70% new keys and 30% retries of the last 10,000 keys.
-- The file in ONCEGATE_BENCH_TEMPLATES holds the requests. request_templates() in cases.py describes its format.
-- The threads connect to the ports in ONCEGATE_BENCH_PORTS in turn.
local counter, ports = 0, {}
for port in (os.getenv("ONCEGATE_BENCH_PORTS") or ""):gmatch("%d+") do table.insert(ports, port) end

function setup(thread)
  if #ports > 1 then thread.addr = wrk.lookup(wrk.host, ports[counter % #ports + 1])[1] end
  thread:set("id", counter)
  counter = counter + 1
end

local templates

function init(args)
  mode, name, count = args[1], args[2], tonumber(args[3] or "0")
  sent, fresh, name_hash = 0, 0, 0
  for index = 1, #name do name_hash = (name_hash * 131 + name:byte(index)) % 2147483647 end
end

-- wrk starts each thread after its init(), but starts the clock after the last one. A slow init() would raise the rate.
local function read_templates()
  templates = {get = {}, post = {}, keyed = {}}
  local file = assert(io.open(os.getenv("ONCEGATE_BENCH_TEMPLATES"), "rb"))
  for kind, before, after in file:read("*a"):gmatch("(%a+) ([^@]*)@+(%Z*)%z") do
    table.insert(templates[kind], {before = before, after = after})
  end
  file:close()
end

-- The number selects the user, so a retry has the credentials of the first request.
local function fill(kind, number, value)
  if not templates then read_templates() end
  local template = templates[kind][number % #templates[kind] + 1]
  return template.before .. value .. template.after
end

-- The key has the format of a version 4 UUID. The offsets avoid leading zeros, because a key with too many equal
-- characters does not count as random.
local function keyed_request(number, thread)
  local key = string.format("%08x-%04x-4b7e-9c3d-a5f1%08x", name_hash, 0x6e21 + (thread or id), 0x12345678 + number)
  return fill("keyed", number, key)
end

local function mixed()
  if sent % 10 < 7 or fresh == 0 then
    fresh = fresh + 1
    return keyed_request(fresh)
  end
  return keyed_request(math.random(math.max(1, fresh - 10000), fresh))
end

function request()
  sent = sent + 1
  if mode == "get" then return fill("get", sent, name) end
  if mode == "post" then return "POST " .. name .. fill("post", sent, 100000000 + sent % 900000000) end
  if mode == "spread" then return fill("get", sent, name .. "/" .. sent % count) end
  if mode == "first" then return keyed_request(sent) end
  if mode == "new_token" then return (keyed_request(sent):gsub("Bearer ", "%0" .. name .. "-" .. sent .. "-", 1)) end
  if mode == "replay" then return keyed_request(sent % count, 0) end
  if mode == "storm" then return keyed_request(math.floor(sent / 10)) end
  return mixed()
end

function done(summary, latency)
  local errors = summary.errors
  io.write(string.format('JSON {"requests":%d,"seconds":%f,"mean_us":%f,"p50_us":%d,"p99_us":%d,"failed":%d,"refused":%d}\n',
      summary.requests, summary.duration / 1e6, latency.mean, latency:percentile(50), latency:percentile(99),
      errors.connect + errors.read + errors.write + errors.timeout, errors.status))
end
