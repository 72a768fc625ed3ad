// A payment service that runs code from the manual. Prints the port number.
// Usage: node error_after_commit.mjs express|fastify MAILER_PORT HANDLER_CODE ERROR_HANDLER_CODE
//
// The request header X-Refusal, such as "throw 429", makes the service refuse a payment before the commit.
// A rate limiter refuses every request that has the header X-Limited.
import { once } from 'node:events';
import fastifyRateLimit from '@fastify/rate-limit';
import axios from 'axios';
import compression from 'compression';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import Fastify from 'fastify';
import createError from 'http-errors';
import Stripe from 'stripe';

const [framework, mailerPort, handlerCode, errorHandlerCode] = process.argv.slice(2);
const mailerUrl = `http://127.0.0.1:${mailerPort}/mail`;
const stripe = new Stripe('sk_test_1', { host: '127.0.0.1', port: mailerPort, protocol: 'http', maxNetworkRetries: 0 });
const app = framework === 'express' ? express().set('env', 'test').use(express.json()) : Fastify();
axios.defaults.proxy = false;

let payments = 0;
const commitPayment = async () => ++payments;
const handlers = {
  axios: eval(`async (request) => { ${handlerCode} }`),
  stripe: () => commitPayment().then(() => stripe.invoices.sendInvoice('in_1')),
};

// eval() does not accept import declarations.
const addErrorHandler = eval(`async () => {
  ${errorHandlerCode.replace(/^import (\w+) from (.*);$/gm, 'const $1 = (await import($2)).default;')}
}`);

const isExempt = (request) => !request.headers['x-limited'];
if (framework === 'fastify') {
  await addErrorHandler();
  await app.register(fastifyRateLimit, { max: 0, allowList: isExempt });
} else {
  app.use(compression({ threshold: 0 }), rateLimit({ limit: 0, skip: isExempt, validate: false }));
}
app.get('/count', (request, response) => response.send({ payments }));
app.post('/pay/:client', async (request, response) => {
  const [refusal, status] = request.headers['x-refusal']?.split(' ') ?? [];
  if (refusal === 'throw') throw createError(Number(status), { headers: { 'Retry-After': '1' } });
  if (refusal === 'throw-plain') throw createError(Number(status));
  if (refusal === 'status') return response.sendStatus?.(Number(status)) ?? response.code(Number(status)).send();
  if (refusal === 'declare') response.header('Idempotency-Outcome', 'free');
  if (refusal) return response.status(Number(status)).header('Retry-After', '1').send({});
  await handlers[request.params.client](request);
  return response.status(201).send({});
});

if (framework === 'express') {
  await addErrorHandler();
  const server = app.listen(0, '127.0.0.1');
  await once(server, 'listening');
  console.log(server.address().port);
} else {
  await app.listen({ port: 0, host: '127.0.0.1' });
  console.log(app.server.address().port);
}
