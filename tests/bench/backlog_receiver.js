// The receiver of backlog.py. It counts each request for /events/NUMBER/, and responds after DELAY_MS. It prints its
// port, and then answers each command on standard input with one line of JSON.
// Usage: node backlog_receiver.js DELAY_MS ENTITIES

const http = require("node:http");
const readline = require("node:readline");

const [delay, entities] = process.argv.slice(2).map(Number);
const arrived = new Set();
const newest = new Map();
const counts = { responses: 0, repeated: 0, reordered: 0, gap: 0 };
let held = null;
let start, last;

function respond(response) {
  response.end("{}");
  const now = performance.now();
  counts.responses++;
  counts.gap = Math.max(counts.gap, (now - last) / 1000);
  last = now;
}

const server = http.createServer((request, response) => {
  request.resume().on("end", () => {
    if (request.method !== "POST") return response.end();
    const number = Number(request.url.split("/")[2]);
    if (arrived.has(number)) counts.repeated++;
    arrived.add(number);
    if (number < newest.get(number % entities)) counts.reordered++;
    else newest.set(number % entities, number);
    if (held) return held.push(response);
    start ??= last = performance.now();
    setTimeout(respond, delay, response);
  });
});

const commands = {
  pause() {
    held = [];
  },
  resume() {
    start = last = performance.now();
    counts.responses = counts.gap = 0;
    for (const response of held) setTimeout(respond, delay, response);
    held = null;
  },
  status: () => ({ ...counts, arrived: arrived.size, seconds: (last - start) / 1000 || 0 }),
  numbers: () => [...arrived],
};

readline.createInterface({ input: process.stdin })
  .on("line", (name) => console.log(JSON.stringify(commands[name]() ?? null)));
server.keepAliveTimeout = 0;
server.listen(0, "127.0.0.1", () => console.log(String(server.address().port)));
