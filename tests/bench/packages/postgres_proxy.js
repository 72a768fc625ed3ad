// A minimal idempotency proxy on PostgreSQL, which comparison.py compares with Oncegate. A new key needs one
// INSERT and one UPDATE. The proxy has no expiry, no recovery after a crash and no access log.
// Usage: node postgres_proxy.js DATABASE_URL UPSTREAM_PORT PROCESSES
// The program creates its table, and prints its port when all processes are listening.

const cluster = require("node:cluster");
const { createHash } = require("node:crypto");
const http = require("node:http");
const { Pool } = require("pg");

const connectionString = process.argv[2];
const [upstreamPort, processes] = process.argv.slice(3).map(Number);
const TOTAL_CONNECTIONS = 32;

const SCHEMA = `CREATE TABLE records (
  caller bytea, key text COLLATE "C", fingerprint bytea NOT NULL, created_at timestamptz NOT NULL DEFAULT now(),
  status smallint, headers json, body bytea, PRIMARY KEY (caller, key))`;
const STATEMENTS = {
  claim: "INSERT INTO records (caller, key, fingerprint) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING",
  complete: "UPDATE records SET status = $3, headers = $4, body = $5 WHERE caller = $1 AND key = $2",
  find: "SELECT fingerprint, status, headers, body FROM records WHERE caller = $1 AND key = $2",
};

// Idle database connections stay open, so that a round does not include the time to reconnect.
const pool = new Pool({ connectionString, max: Math.ceil(TOTAL_CONNECTIONS / processes), idleTimeoutMillis: 0 });
const agent = new http.Agent({ keepAlive: true });

// pg prepares a named statement once for each connection.
const query = (name, ...values) => pool.query({ name, text: STATEMENTS[name], values });

function readBody(message) {
  return new Promise((resolve, reject) => {
    const chunks = [];
    message.on("data", (chunk) => chunks.push(chunk)).on("error", reject);
    message.on("end", () => resolve(Buffer.concat(chunks)));
  });
}

// Returns the headers for the next connection, which receives the complete body at once.
function forwardedHeaders({ headers }, body) {
  for (const name of ["connection", "keep-alive", "transfer-encoding"]) delete headers[name];
  headers["content-length"] = String(body.length);
  return headers;
}

async function forward(request, requestBody) {
  const response = await new Promise((resolve, reject) => {
    const options = { host: "127.0.0.1", port: upstreamPort, agent, method: request.method, path: request.url,
                      headers: forwardedHeaders(request, requestBody) };
    http.request(options, resolve).on("error", reject).end(requestBody);
  });
  const body = await readBody(response);
  return { status: response.statusCode, headers: forwardedHeaders(response, body), body };
}

const errorResponse = (status) => ({ status, headers: { "content-length": "0" } });

async function handle(request) {
  const body = await readBody(request);
  const { "idempotency-key": key, authorization, cookie } = request.headers;
  if (!key) return forward(request, body);

  const caller = createHash("sha256").update(authorization ?? cookie ?? "").digest();
  const fingerprint = createHash("sha256").update(`${request.method} ${request.url}\n`).update(body).digest();
  if ((await query("claim", caller, key, fingerprint)).rowCount === 1) {
    const response = await forward(request, body);
    await query("complete", caller, key, response.status, response.headers, response.body);
    return response;
  }

  const [record] = (await query("find", caller, key)).rows;
  if (!record.fingerprint.equals(fingerprint)) return errorResponse(422);
  if (record.status === null) return errorResponse(409);
  record.headers["idempotent-replayed"] = "true";
  return record;
}

async function startWorkers() {
  await pool.query(SCHEMA);
  await pool.end();
  let listening = 0;
  cluster.on("listening", (_, { port }) => {
    if (++listening === processes) console.log(String(port));
  });
  cluster.on("exit", () => process.exit(1)); // A measurement with fewer processes would be invalid.
  for (let number = 0; number < processes; number++) cluster.fork();
}

function serve() {
  const server = http.createServer(async (request, response) => {
    const { status, headers, body } = await handle(request).catch((error) => {
      if (request.complete) console.error(error);
      return errorResponse(503);
    });
    response.writeHead(status, headers).end(body);
  });
  server.keepAliveTimeout = 300_000;
  server.listen(0, "127.0.0.1");
}

if (cluster.isPrimary) startWorkers();
else serve();
