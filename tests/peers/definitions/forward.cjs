// The handler logic for both applications. Forwards the request upstream and resolves to { status, headers, body }.
const http = require('node:http');

const framing = ['connection', 'keep-alive', 'transfer-encoding', 'content-length'];

exports.forward = (request, port) => new Promise((resolve, reject) => {
  const { method, originalUrl: path, headers } = request;
  const options = { host: '127.0.0.1', port, method, path, headers: { ...headers, connection: 'close' } };
  const upstreamRequest = http.request(options, (response) => {
    const chunks = [];
    response.on('data', (chunk) => chunks.push(chunk));
    response.on('error', reject);
    response.on('end', () => {
      const fields = Object.entries(response.headers).filter(([name]) => !framing.includes(name));
      const body = Buffer.concat(chunks);
      const binary = response.headers['content-type'] === 'application/octet-stream';
      resolve({
        status: response.statusCode,
        headers: Object.fromEntries(fields),
        body: binary ? body : body.toString(),
      });
    });
  });
  upstreamRequest.on('error', reject);
  upstreamRequest.end(request.rawBody);
});

exports.saveRawBody = (request, response, body) => { request.rawBody = body; };
