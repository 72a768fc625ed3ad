// Adds the probe endpoint to the Express example. deploy/docs/reference/receipts.md describes it.
import { appendFileSync, existsSync } from 'node:fs';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout } from 'node:timers/promises';
import { app, knex } from '../../../deploy/examples/receipts/express/app.js';
import { once } from '../../../deploy/examples/receipts/express/receipts.js';

const CONFLICTS = ['40001', '40P01', 'ER_LOCK_DEADLOCK'];
const refusal = (status) => Object.assign(new Error('refused'), { status });
let mutex = Promise.resolve();

async function query(db, text) {
  const result = await db.raw(text);
  const [row] = result.rows ?? result[0];
  return row ? String(Object.values(row)[0]) : null;
}

async function respond({ body: plan, res }, value) {
  res.status(plan.status).location('/payments/1').cookie('first', '1');
  if (plan.write_head) return res.writeHead(plan.status, { Location: '/payments/1' }).end(JSON.stringify({ value }));
  return plan.stream ? pipeline(Readable.from(['{"value":', JSON.stringify(value), '}']), res) : res.json({ value });
}

async function perform(req, db, action) {
  const inner = (trx = db) => performAll(req, trx, action.actions);
  switch (action.do) {
    case 'sql': await db.raw(action.text); return null;
    case 'query': return query(db, action.text);
    case 'require': return (await query(db, action.text)) ?? Promise.reject(refusal(402));
    case 'value': return action.value;
    case 'throw': throw refusal(action.status);
    case 'sleep': return setTimeout(action.milliseconds, null);
    case 'gate':
      appendFileSync(`${action.file}.reached`, '.');
      while (!existsSync(action.file)) await setTimeout(10);
      return null;
    case 'transaction': return db.transaction(inner, action.serializable ? { isolationLevel: 'serializable' } : {});
    case 'rollback': await db.rollback(); return null;
    case 'once': return once(db, req, inner, { step: action.step });
    case 'catch': return inner().catch(() => null);
    case 'retry':
      return inner().catch((error) => (CONFLICTS.includes(error.code) ? perform(req, db, action) : Promise.reject(error)));
    case 'mutex': return (mutex = mutex.catch(() => {}).then(() => inner()));
    // Only the tests of this stack use the remaining actions.
    case 'respond': await respond(req, 'early'); return null;
    case 'explicit-transaction': {
      const trx = await db.transaction();
      const value = await inner(trx);
      await trx.commit();
      return value;
    }
    default: throw new Error(`unknown action ${action.do}`);
  }
}

async function performAll(req, db, actions) {
  let value = null;
  for (const action of actions) value = await perform(req, db, action);
  return value ?? null;
}

app.post('/probe', async (req, res) => {
  const value = await performAll(req, knex, req.body.actions);
  if (!res.headersSent) await respond(req, value);
});

app.use((error, req, res, next) => {
  console.error(error.message);
  if (res.headersSent) return next(error);
  for (const name of res.getHeaderNames()) res.removeHeader(name);
  res.status(error.status ?? req.body.error_status).json({ value: 'error' });
});
