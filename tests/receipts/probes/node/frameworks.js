// Each function serves `routes` with one web framework. A route receives { body, headers, response, respond }, and
// returns { status, content }, where the content is an object or a stream. `respond` sends such a result at once.
import { Readable } from 'node:stream';

const HEADERS = { Location: '/payments/1', 'Set-Cookie': 'first=1' };
const port = Number(process.env.PORT);

function sendError(error, body, response) {
  console.error(error.message);
  if ((response.raw ?? response).headersSent) return;
  for (const name of Object.keys(response.getHeaders())) response.removeHeader(name);
  response.status(error.status ?? body.error_status ?? 500).send({ value: 'error' });
}

function fromExpress({ body, headers, res }) {
  function respond({ status, content }) {
    res.status(status).set(HEADERS);
    if (body.write_head) res.writeHead(status, HEADERS).end(JSON.stringify(content));
    else if (content instanceof Readable) content.pipe(res);
    else res.json(content);
  }
  return { body, headers, response: res, respond };
}

function addExpressRoutes(app, routes) {
  for (const [path, route] of Object.entries(routes)) {
    app.post(path, async (req) => {
      const request = fromExpress(req);
      request.respond(await route(request));
    });
  }
  return app.use((error, req, res, next) => sendError(error, req.body, res));
}

export async function example(routes) {
  addExpressRoutes((await import('../../../../deploy/examples/receipts/express/app.js')).app, routes);
}

export async function express(routes) {
  const { default: create } = await import('express');
  addExpressRoutes(create().use(create.json()), routes).listen(port, '127.0.0.1');
}

export async function fastify(routes) {
  const app = (await import('fastify')).default({ logger: { level: 'error' } });
  app.setErrorHandler((error, request, reply) => sendError(error, request.body, reply));
  for (const [path, route] of Object.entries(routes)) {
    app.post(path, async ({ body, headers }, reply) => {
      const respond = ({ status, content }) => reply.status(status).headers(HEADERS).send(content);
      const result = await route({ body, headers, response: reply, respond });
      return reply.raw.headersSent ? reply : respond(result);
    });
  }
  await app.listen({ port, host: '127.0.0.1' });
}

// Node.js has no decorator syntax, so this function calls the decorators.
export async function nest(routes) {
  const { Controller, Module, Post, Res, StreamableFile } = await import('@nestjs/common');
  const { NestFactory } = await import('@nestjs/core');
  const controllers = Object.entries(routes).map(([path, route]) => {
    class Route {
      async post(res) {
        const { status, content } = await route(fromExpress(res.req));
        res.status(status).set(HEADERS);
        return content instanceof Readable ? new StreamableFile(content) : content;
      }
    }
    Res({ passthrough: true })(Route.prototype, 'post', 0);
    Post()(Route.prototype, 'post', Object.getOwnPropertyDescriptor(Route.prototype, 'post'));
    Controller(path)(Route);
    return Route;
  });
  class Application {}
  Module({ controllers })(Application);
  const app = await NestFactory.create(Application, { logger: ['error'] });
  app.useGlobalFilters({ catch: (error, host) => sendError(error, host.getArgByIndex(0).body, host.getArgByIndex(1)) });
  await app.listen(port, '127.0.0.1');
}
