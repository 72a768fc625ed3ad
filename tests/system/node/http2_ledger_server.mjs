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

// After session.close(), the Node.js 18 of Debian 12 does not send the end of a running response. The manual does not
// recommend these steps, because session.goaway() can cause a second execution if it is called from a timer.
if (process.version.startsWith("v18.")) {
  process.prependListener("SIGTERM", () => {
    for (const session of sessions) if (!session.destroyed) session.goaway();
    sessions.clear();
  });
}
server.listen(Number(port), host);
