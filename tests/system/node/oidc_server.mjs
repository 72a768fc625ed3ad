// Runs oidc-provider with the clients alice and bob. Usage: oidc_server.mjs [CERTIFICATE KEY]
// The printed port is a control listener, which always returns the issuer and the number of JWK Set requests:
//   /token/CLIENT  also returns an access token     /keys/KID,KID  publishes these keys and signs with the first
//   /down, /up     start and end an outage
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';

console.info = console.warn = () => {}; // The first line of output must be the port.
const { default: Provider } = await import('oidc-provider');

async function listen(server) {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return server.address().port;
}

const keys = {};
let handler;
let down = false;
let fetches = 0;

function serve(request, response) {
  if (down) return request.socket.destroy();
  if (request.url === '/jwks') fetches += 1;
  return handler(request, response);
}

const [cert, key] = process.argv.slice(2).map((path) => readFileSync(path));
const port = await listen(cert ? https.createServer({ cert, key }, serve) : http.createServer(serve));
const issuer = `${cert ? 'https' : 'http'}://127.0.0.1:${port}`;
// This listener issues tokens even during an outage.
const tokenPort = await listen(http.createServer((request, response) => handler(request, response)));

function publish(kids) {
  for (const kid of kids) {
    keys[kid] ??= { kid, ...generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export({ format: 'jwk' }) };
  }
  const resource = { scope: '', audience: 'payments', accessTokenFormat: 'jwt', jwt: { sign: { alg: 'ES256' } } };
  handler = new Provider(issuer, {
    jwks: { keys: kids.map((kid) => keys[kid]) },
    clientDefaults: { grant_types: ['client_credentials'], response_types: [], id_token_signed_response_alg: 'ES256' },
    clients: ['alice', 'bob'].map((id) => ({ client_id: id, client_secret: 'secret', redirect_uris: [] })),
    features: {
      clientCredentials: { enabled: true },
      resourceIndicators: { defaultResource: () => 'urn:payments', getResourceServerInfo: () => resource },
    },
  }).callback();
}

async function token(client) {
  const response = await fetch(`http://127.0.0.1:${tokenPort}/token`, {
    method: 'POST',
    headers: { authorization: `Basic ${btoa(`${client}:secret`)}` },
    body: new URLSearchParams({ grant_type: 'client_credentials' }),
  });
  return response.json();
}

publish(['first']);
console.log(await listen(http.createServer(async (request, response) => {
  const [, command, argument] = request.url.split('/');
  if (command === 'keys') publish(argument.split(','));
  if (command === 'down' || command === 'up') down = command === 'down';
  response.end(JSON.stringify({ issuer, fetches, ...(command === 'token' && await token(argument)) }));
})));
