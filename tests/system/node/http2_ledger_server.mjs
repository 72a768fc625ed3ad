// Usage: node http2_ledger_server.mjs PORT [HOST CERTIFICATE KEY]
// Like ledger_server.mjs, but serves cleartext HTTP/2, or both HTTP/2 and HTTP/1.1 over TLS. The response has X-Size
// bytes. On SIGTERM, the server sends GOAWAY and finishes open streams.
import { appendFileSync, readFileSync } from "node:fs";
import { createSecureServer, createServer } from "node:http2";
import { setTimeout } from "node:timers/promises";

const [port, host = "127.0.0.1", certificate, key] = process.argv.slice(2);

async function handle(request, response) {
  appendFileSync(process.env.LEDGER, request.headers["idempotency-key"] + "\n");
  request.resume();
  await setTimeout(Number(request.headers["x-delay"] ?? 0));
  response.writeHead(201).end(Buffer.alloc(Number(request.headers["x-size"] ?? 0)));
}

const tls = key && { cert: readFileSync(certificate), key: readFileSync(key), allowHTTP1: true };
const server = tls ? createSecureServer(tls, handle) : createServer(handle);

// The shutdown steps are those of deploy/docs/how-to/deploy-upstream.md.
const sessions = new Set();
server.on("session", (session) => {
  sessions.add(session);
  session.on("close", () => sessions.delete(session));
  if (!server.listening) session.close();
});
process.on("SIGTERM", () => {
  server.close();
  for (const session of sessions) session.close();
});
server.listen(Number(port), host);
