// Usage: node ledger_server.mjs express|fastify PORT
// Appends the key of each POST to the file $LEDGER and responds after X-Delay milliseconds. On SIGTERM, the server shuts
// down in the way that the framework's manual recommends.
import { appendFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

const [framework, port] = process.argv.slice(2);
const app = (await import(framework)).default();

app.all("/pay", async (request, response) => {
  if (request.method === "POST") appendFileSync(process.env.LEDGER, request.headers["idempotency-key"] + "\n");
  await setTimeout(Number(request.headers["x-delay"] ?? 0));
  return response.status(201).send("");
});

const listening = app.listen({ host: "127.0.0.1", port: Number(port) });
const server = framework === "express" ? listening : app;
process.on("SIGTERM", () => server.close());
