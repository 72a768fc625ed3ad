// Express and Fastify applications that count how often their handlers run. The header X-Framework selects one of them,
// and GET /executions returns and resets the count. Prints the port number.
import { createServer } from 'node:http';
import express from 'express';
import Fastify from 'fastify';

let executions = 0;
const app = express();
const fastify = Fastify({ routerOptions: {
  caseSensitive: false, ignoreTrailingSlash: true, ignoreDuplicateSlashes: true, useSemicolonDelimiter: true } });
for (const path of ['/v1/payments', '/v1/orders/:id', '/v1/orders/:id/refunds', '/in/:sender']) {
  app.all(`${path}{.:format}`, (request, response) => response.status(201).json({ execution: ++executions }));
  fastify.all(path, (request, reply) => reply.code(201).send({ execution: ++executions }));
}
app.get('/healthz', (request, response) => response.end());
app.get('/executions', (request, response) => {
  response.json(executions);
  executions = 0;
});
await fastify.ready();

const server = createServer((request, response) =>
  (request.headers['x-framework'] === 'fastify' ? fastify.routing : app)(request, response));
server.listen(0, '127.0.0.1', () => console.log(server.address().port));
