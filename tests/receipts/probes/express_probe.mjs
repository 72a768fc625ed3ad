// Adds POST /probe to the Express example. conformance_test.py describes the request.
import { existsSync, writeFileSync } from 'node:fs';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout } from 'node:timers/promises';
import { app, knex } from '../../../deploy/examples/receipts/express/app.js';
import { withReceipt } from '../../../deploy/examples/receipts/express/receipts.js';

let executions = 0;

app.post('/probe', withReceipt(knex, async (req, res) => {
  const plan = req.body;
  await req.trx('payments').insert({ reference: plan.reference, amount: 1 });
  for (const statement of plan.sql) await req.trx.raw(statement).catch((error) => console.error(error.code));
  if (plan.gate) {
    writeFileSync(plan.gate, '');
    while (existsSync(plan.gate)) await setTimeout(10);
  }
  if (plan.error) throw Object.assign(new Error(plan.error), plan.error === 'not-found' && { status: 404 });
  if (plan.stream) return pipeline(Readable.from(['first part', 'second part']), res);
  if (plan.through_request) return req.res.sendStatus(201);
  res.cookie('first', 'a b', { maxAge: 60000, httpOnly: true }).cookie('second', '2');
  res.status(plan.status).location(`/payments/${++executions}`).send(Buffer.from(plan.body, 'hex'));
}));

app.use((error, req, res, next) => (error.message === 'redirect' ? res.redirect('/error') : next(error)));
