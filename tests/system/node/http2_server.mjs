// An HTTP/2 upstream. It listens on a free port and prints the port number. The request path selects the response, and
// the paths that http_server.mjs also serves have the same responses.
// Usage: node http2_server.mjs OPTIONS, where OPTIONS is JSON: {certificate, key, http1Only, maxStreams}
import { readFileSync } from 'node:fs';
import { createSecureServer, createServer } from 'node:http2';
import { createServer as createHttp1Server } from 'node:https';

const options = JSON.parse(process.argv[2] ?? '{}');
const waiting = [];
let healthStatus = 200;

const handlers = {
  '/length': (request, response) => response.writeHead(200, { 'content-length': 5 }).end('hello'),
  '/chunked': (request, response) => { response.write('hel'); response.end('lo'); },
  '/empty': (request, response) => response.writeHead(204).end(),
  '/tagged': (request, response) => {
    response.setHeader('etag', '"one"');
    if (request.headers['if-none-match'] === '"one"') response.writeHead(304).end();
    else response.end('tagged');
  },
  '/hints': (request, response) => {
    response.stream.additionalHeaders({ ':status': 103, link: '</style.css>; rel=preload' });
    response.end('ok');
  },
  '/trailers': (request, response) => {
    response.addTrailers({ 'x-sum': '7' });
    response.end('content');
  },
  '/echo': (request, response) => request.pipe(response),
  '/inspect': (request, response) => request.resume().on('end', () => response.end(JSON.stringify({
    version: request.httpVersion, headers: request.headers, trailers: request.trailers, port: server.address().port,
  }))),
  // Responds only when the number of requests in the query is waiting. The body identifies the connection.
  '/barrier': (request, response, query) => {
    waiting.push([response, String(request.socket.remotePort)]);
    if (waiting.length === Number(query)) waiting.splice(0).forEach(([held, port]) => held.end(port));
  },
  // Responds, and then blocks the event loop for the number of milliseconds in the query.
  '/block': (request, response, query) => {
    response.writeHead(204).end();
    setTimeout(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Number(query)), 50);
  },
  '/exit': () => process.exit(),
  '/health': (request, response) => response.writeHead(healthStatus).end(),
  '/set-health': (request, response, query) => { healthStatus = Number(query); response.end(); },
};

function handle(request, response) {
  const [path, query] = request.url.replace('/pay', '').split('?');
  (handlers[path] ?? handlers['/length'])(request, response, query);
}

const settings = { maxConcurrentStreams: options.maxStreams ?? 100 };
const tls = options.key && { cert: readFileSync(options.certificate), key: readFileSync(options.key) };
let server;
if (!tls) server = createServer({ settings }, handle);
else if (options.http1Only) server = createHttp1Server(tls, handle);
else server = createSecureServer({ ...tls, settings, allowHTTP1: true }, handle);
server.listen(0, '127.0.0.1', () => console.log(server.address().port));
