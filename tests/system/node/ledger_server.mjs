// Usage: node ledger_server.mjs express|fastify PORT
// Appends the key of each POST to the file $LEDGER and responds after X-Delay milliseconds. On SIGTERM, the server shuts
// down as deploy/docs/how-to/deploy-upstream.md recommends. Express runs the first code block of that page.
import { appendFileSync, readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

const [framework, port] = process.argv.slice(2);
const app = (await import(framework)).default();

app.all("/pay", async (request, response) => {
  if (request.method === "POST") appendFileSync(process.env.LEDGER, request.headers["idempotency-key"] + "\n");
  await setTimeout(Number(request.headers["x-delay"] ?? 0));
  return response.status(201).send("");
});

const listening = app.listen({ host: "127.0.0.1", port: Number(port) });
if (framework === "express") {
  const guide = readFileSync(new URL("../../../deploy/docs/how-to/deploy-upstream.md", import.meta.url), "utf8");
  new Function("server", guide.match(/```js\n(.*?)```/s)[1])(listening);
} else {
  process.on("SIGTERM", () => app.close());
}
