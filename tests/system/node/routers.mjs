// The same endpoints on the router that the argument names. Each handler returns its name in X-Handler. Prints the port
// number.
import { createServer } from 'node:http';
import express from 'express';
import Fastify from 'fastify';
import methodOverride from 'method-override';

const endpoints = [
  ['POST', '/v1/pay', 'pay'],
  ['POST', '/v1/orders/:id/refunds', 'refund'],
  ['GET', '/v1/keys', 'keys'],
  ['DELETE', '/v1/accounts/:id', 'close'],
  ['POST', '/hooks/in', 'hook'],
  ['POST', '/internal/transfer', 'transfer'],
  ['GET', '/admin/open', 'other'],
  ['GET', '/admin/*', 'admin'],
];

const respond = (response, name) => response.writeHead(200, { 'X-Handler': name, 'Content-Length': 0 }).end();

function withExpress() {
  const app = express();
  app.use(express.urlencoded());
  for (const source of ['X-HTTP-Method-Override', '_method', (request) => request.body?._method])
    app.use(methodOverride(source));
  for (const [method, path, name] of endpoints)
    app[method.toLowerCase()](path.replace('*', '*rest'), (request, response) => respond(response, name));
  app.use((request, response) => respond(response, 'other'));
  app.use((error, request, response, next) => respond(response, 'other'));
  return app;
}

async function withFastify(routerOptions) {
  const app = Fastify({ routerOptions });
  app.addContentTypeParser('*', { parseAs: 'buffer' }, (request, body, done) => done(null, body));
  for (const [method, url, name] of endpoints)
    app.route({ method, url, handler: (request, reply) => reply.header('X-Handler', name).send() });
  app.setNotFoundHandler((request, reply) => reply.header('X-Handler', 'other').send());
  await app.ready();
  return app.routing;
}

// The Node.js manual recommends `new URL` for applications without a framework.
function withUrl() {
  const toPattern = (path) => new RegExp(`^${path.replace(':id', '[^/]+').replace('*', '.*')}$`);
  return (request, response) => {
    try {
      const path = new URL(request.url, 'http://localhost').pathname;
      const found = endpoints.find(([method, pattern]) => method === request.method && toPattern(pattern).test(path));
      respond(response, found?.[2] ?? 'other');
    } catch {
      respond(response, 'other');
    }
  };
}

const routers = {
  express: withExpress,
  fastify: () => withFastify({}),
  // This option is the default of Fastify 4.
  'semicolon-fastify': () => withFastify({ useSemicolonDelimiter: true }),
  'lenient-fastify': () => withFastify(
    { caseSensitive: false, ignoreTrailingSlash: true, ignoreDuplicateSlashes: true, useSemicolonDelimiter: true }),
  url: withUrl,
};
const server = createServer(await routers[process.argv[2]]());
server.listen(0, '127.0.0.1', () => console.log(server.address().port));
