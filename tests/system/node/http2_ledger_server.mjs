// Usage: node http2_ledger_server.mjs PORT
// Like ledger_server.mjs, but serves cleartext HTTP/2. On SIGTERM, the server sends GOAWAY and finishes open streams.
import { appendFileSync } from "node:fs";
import { createServer } from "node:http2";
import { setTimeout } from "node:timers/promises";

const server = createServer(async (request, response) => {
  appendFileSync(process.env.LEDGER, request.headers["idempotency-key"] + "\n");
  request.resume();
  await setTimeout(Number(request.headers["x-delay"] ?? 0));
  response.writeHead(201).end();
});

// After session.close(), the Node.js 18 of Debian 12 does not send the end of a running response.
server.on("session", (session) => process.once("SIGTERM", () => session.destroyed || session.goaway()));
process.on("SIGTERM", () => server.close());
server.listen(Number(process.argv[2]), "127.0.0.1");
