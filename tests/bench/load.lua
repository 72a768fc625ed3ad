-- A wrk script that generates requests and prints a one-line JSON summary. The arguments select a mode:
--   get PATH             Repeat the same GET request.
--   post PATH            Send POST requests without a key, each with another body.
--   spread PATH KEYS     Cycle through KEYS paths of the form PATH/N.
--   first PREFIX         Send each POST with a new key.
--   replay PREFIX KEYS   Send POST requests that cycle through KEYS keys.
--   storm PREFIX         Send each key ten times in a row, across all connections.
--   mixed PREFIX         Send 70% new keys and 30% retries of the last 10,000 keys.
local counter = 0

function setup(thread)
  thread:set("id", counter)
  counter = counter + 1
end

function init(args)
  mode, name, count = args[1], args[2], tonumber(args[3] or "0")
  sent, fresh = 0, 0
  local body = '{"amount":100,"currency":"eur"}'
  before_key = "POST /pay HTTP/1.1\r\nHost: bench.example\r\nContent-Type: application/json\r\nContent-Length: " ..
      #body .. '\r\nIdempotency-Key: "' .. name .. "-"
  after_key = '"\r\n\r\n' .. body
  before_path, after_path = "GET " .. name, " HTTP/1.1\r\nHost: bench.example\r\n\r\n"
  plain = before_path .. after_path
end

local function keyed_request(number) return before_key .. id .. "-" .. number .. after_key end

local function plain_post(number)
  local body = '{"amount":' .. number .. ',"currency":"eur"}'
  return "POST " .. name .. " HTTP/1.1\r\nHost: bench.example\r\nContent-Type: application/json\r\nContent-Length: " ..
      #body .. "\r\n\r\n" .. body
end

local function mixed()
  if sent % 10 < 7 or fresh == 0 then
    fresh = fresh + 1
    return keyed_request(fresh)
  end
  return keyed_request(math.random(math.max(1, fresh - 10000), fresh))
end

function request()
  if mode == "get" then return plain end
  sent = sent + 1
  if mode == "post" then return plain_post(sent) end
  if mode == "spread" then return before_path .. "/" .. sent % count .. after_path end
  if mode == "first" then return keyed_request(sent) end
  if mode == "replay" then return before_key .. sent % count .. after_key end
  if mode == "storm" then return keyed_request(math.floor(sent / 10)) end
  return mixed()
end

function done(summary, latency)
  local errors = summary.errors
  io.write(string.format('JSON {"requests":%d,"seconds":%f,"mean_us":%f,"p50_us":%d,"p99_us":%d,"failed":%d,"refused":%d}\n',
      summary.requests, summary.duration / 1e6, latency.mean, latency:percentile(50), latency:percentile(99),
      errors.connect + errors.read + errors.write + errors.timeout, errors.status))
end
