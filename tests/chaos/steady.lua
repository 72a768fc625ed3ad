-- Sends the benchmark load at a steady rate. Each connection pauses between requests, and one request in four has no
-- key. The arguments are the three arguments of load.lua, followed by the mean pause in milliseconds.
dofile(debug.getinfo(1, "S").source:match("^@(.*/)") .. "../bench/load.lua")

local base_init, keyed_request = init, request
local without_key = "GET /plain HTTP/1.1\r\nHost: bench.example\r\n\r\n"

function init(args)
  base_init(args)
  pause = tonumber(args[4])
  math.randomseed(id)
end

function request()
  if math.random(4) == 1 then return without_key end
  return keyed_request()
end

-- The pause is random so that the connections do not send in lockstep.
function delay() return math.random(0, 2 * pause) end
