// Queues the events of backlog.py in Graphile Worker, which posts them to the receiver. It prints a line when all
// events are queued.
// Usage: node graphile_worker.js DATABASE_URL RECEIVER_PORT EVENTS CONCURRENCY default|batching

const http = require("node:http");
const { Logger, makeWorkerUtils, run } = require("graphile-worker");
const { makeEvent } = require("../backlog_sender.js");

const [connectionString, port, events, concurrency, mode] = process.argv.slice(2);
const agent = new http.Agent({ keepAlive: true });
const logger = new Logger(() => (level, message) => level === "error" && console.error(message));
const batching = { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 };

const post = (event) => new Promise((resolve, reject) => {
  const options = { agent, method: "POST", headers: { "Content-Type": "application/json" } };
  http.request(`http://127.0.0.1:${port}/events/${event.version}/`, options, (response) => {
    response.resume().on("end", response.statusCode === 200 ? resolve : reject);
  }).on("error", reject).end(JSON.stringify(event));
});

async function main() {
  const queue = await makeWorkerUtils({ connectionString, logger });
  await queue.migrate();
  for (let first = 0; first < events; first += 1000) {
    await queue.addJobs(Array.from({ length: Math.min(1000, events - first) },
      (_, index) => ({ identifier: "post", payload: makeEvent(first + index, 1) })));
  }
  // Without statistics for the new table, PostgreSQL can choose a plan that sorts all jobs for each dequeue.
  await queue.withPgClient((client) => client.query("ANALYZE"));
  await queue.release();
  await run({
    connectionString, logger, concurrency: Number(concurrency), taskList: { post },
    preset: { worker: mode === "batching" ? batching : {} },
  });
  console.log("true");
}

main();
