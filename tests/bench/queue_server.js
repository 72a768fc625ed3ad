// An upstream for overload.py. It appends the key of each execution to LEDGER, and responds after X-Delay milliseconds.
// Usage: node queue_server.js LEDGER WORKERS QUEUE_TIMEOUT_MS LOST_FRACTION

const fs = require("node:fs");
const http = require("node:http");

const ledger = fs.openSync(process.argv[2], "a");
const [workers, queueTimeout, lostFraction] = process.argv.slice(3).map(Number);
const queue = new Set();
let running = 0;

function executeQueued() {
  for (const entry of queue) {
    if (running >= workers) return;
    queue.delete(entry);
    clearTimeout(entry.timer);
    running++;
    fs.writeSync(ledger, entry.request.headers["idempotency-key"] + "\n");
    setTimeout(() => {
      if (Math.random() < lostFraction) entry.response.destroy();
      else entry.response.writeHead(201).end();
      running--;
      executeQueued();
    }, Number(entry.request.headers["x-delay"]));
  }
}

const server = http.createServer((request, response) => {
  request.resume().on("end", () => {
    const entry = { request, response };
    entry.timer = setTimeout(() => {
      queue.delete(entry);
      response.writeHead(503).end("The queue timeout expired.\n");
    }, queueTimeout);
    queue.add(entry);
    executeQueued();
  });
});
server.listen(0, "127.0.0.1", () => console.log(String(server.address().port)));
