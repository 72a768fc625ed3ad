// The sender of backlog.py. It sends numbered events, and resends each one until it is acknowledged. A line on standard
// input ends the run early. The result is one line of JSON. It uses plain sockets, which need little CPU time.
// Usage: node backlog_sender.js SETTINGS, a JSON object with ports, route, events, entities, and clients or rate

const net = require("node:net");
const { setTimeout: sleep } = require("node:timers/promises");

const maxTries = 100;
const padding = "x".repeat(980);
const makeEvent = (number, entities) => ({ entity: number % entities, version: number, padding });

/** Sends a request, and returns the head of the response once its body has arrived. */
function exchange(socket, request) {
  return new Promise((resolve) => {
    let received = "";
    socket.removeAllListeners("data").on("data", (data) => {
      received += data.toString("latin1");
      const head = received.slice(0, received.indexOf("\r\n\r\n") + 4);
      if (received.length >= head.length + Number(/content-length: (\d+)/i.exec(head)?.[1])) resolve(head);
    });
    socket.write(request);
  });
}

async function main({ ports, route, events, entities, clients, rate }) {
  const latencies = [];
  let connections = 0, errors = 0, next = 0;
  process.stdin.on("data", () => (events = 1));

  const connect = () => net.connect({ host: "127.0.0.1", port: ports[connections++ % ports.length], noDelay: true })
    .on("close", () => { throw new Error("the proxy closed a connection"); });

  async function send(socket, number) {
    const body = JSON.stringify(makeEvent(number, entities));
    const request = `POST /${route}/${number}/ HTTP/1.1\r\nHost: bench.example\r\nContent-Type: application/json\r\n`
      + `Idempotency-Key: "${process.pid}-${number}"\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
    const sent = performance.now();
    for (let tries = 1; ; tries++) {
      const head = await exchange(socket, request);
      if (head.startsWith("HTTP/1.1 2") && !/idempotency-recorded: false/i.test(head)) break;
      if (tries === maxTries) throw new Error(`event ${number} was not acknowledged: ${head}`);
      errors++;
      await sleep(10 * tries);
    }
    latencies.push(performance.now() - sent);
  }

  const start = performance.now();
  if (rate) {
    const idle = [], requests = [];
    while (next < events) {
      const socket = idle.shift() ?? connect();
      requests.push(send(socket, next++).then(() => idle.push(socket)));
      const remaining = start + next * 1000 / rate - performance.now();
      if (remaining > 0) await sleep(remaining);
    }
    await Promise.all(requests);
  } else {
    await Promise.all(Array.from({ length: clients }, connect).map(async (socket) => {
      while (next < events) await send(socket, next++);
    }));
  }
  const seconds = (performance.now() - start) / 1000;
  latencies.sort((first, second) => first - second);
  console.log(JSON.stringify({ rate: next / seconds, errors, p99: latencies[Math.floor(next * 0.99)] }));
  process.exit();
}

module.exports = { makeEvent };
if (require.main === module) main(JSON.parse(process.argv[2]));
