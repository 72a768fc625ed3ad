// Usage: node http2_paused_shutdown.mjs PORT CERTIFICATE KEY METHOD
// Serves HTTP/2 and HTTP/1.1 over TLS, and appends the key of each request to the file $LEDGER. On SIGTERM, a timer
// stops listening and calls METHOD (goaway or close) on each session. The timer first suspends the process until
// SIGCONT, so that a test can make a request arrive at exactly that moment.
import { appendFileSync, readFileSync } from "node:fs";
import { createSecureServer } from "node:http2";
import { Server } from "node:net";

const [port, certificate, key, method] = process.argv.slice(2);

const tls = { cert: readFileSync(certificate), key: readFileSync(key), allowHTTP1: true };
const server = createSecureServer(tls, (request, response) => {
  appendFileSync(process.env.LEDGER, request.headers["idempotency-key"] + "\n");
  request.resume();
  setTimeout(() => response.writeHead(201).end(), 1);
});

const sessions = new Set();
server.on("session", (session) => {
  sessions.add(session);
  session.on("close", () => sessions.delete(session));
  if (!server.listening) session[method]();
});
process.on("SIGTERM", () => setTimeout(() => {
  process.kill(process.pid, "SIGSTOP");
  // server.close() would also call session.close(), whatever METHOD is.
  Server.prototype.close.call(server);
  server.closeIdleConnections();
  for (const session of sessions) if (!session.destroyed) session[method]();
}, 1));
server.listen(Number(port), "127.0.0.1");
