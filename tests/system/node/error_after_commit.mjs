// A payment service that runs code from the manual. Prints the port number.
// Usage: node error_after_commit.mjs express|fastify MAILER_PORT HANDLER_CODE ERROR_HANDLER_CODE
//
// The request header X-Refusal, such as "throw 429", makes the service refuse a payment before the commit.
import { once } from 'node:events';
import axios from 'axios';
import express from 'express';
import Fastify from 'fastify5';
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

if (framework === 'fastify') await addErrorHandler();
app.get('/count', (request, response) => response.send({ payments }));
app.post('/pay/:client', async (request, response) => {
  const [refusal, status] = request.headers['x-refusal']?.split(' ') ?? [];
  if (refusal === 'throw') throw createError(Number(status), { headers: { 'Retry-After': '1' } });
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
