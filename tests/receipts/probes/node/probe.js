// Serves payments and the probe endpoint, which tests/receipts/README.md describes.
// Usage: node probe.js LIBRARY FRAMEWORK [init | prune]
import { appendFileSync, existsSync } from 'node:fs';
import { Readable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { setTimeout } from 'node:timers/promises';
import {
  confirm, createReceipts, deleteOldReceipts, once, settings,
} from '../../../../deploy/examples/receipts/express/receipts.js';
import * as frameworks from './frameworks.js';
import * as libraries from './libraries.js';

const [library, framework, command] = process.argv.slice(2);
const { API_TOKEN, DATABASE_URL, IDLE_TRANSACTION_SECONDS = 60, RECEIPTS_TABLE = 'receipts' } = process.env;
settings.table = RECEIPTS_TABLE;
settings.mysql = DATABASE_URL.startsWith('mysql:');
settings.idleSeconds = Number(IDLE_TRANSACTION_SECONDS);
const { db: pool, via, transaction, pay } = await libraries[library]();

const ROLLBACK = new Error('rollback');
const refusal = (status) => Object.assign(new Error('refused'), { status });
let mutex = Promise.resolve();

// Each library wraps the error of its driver differently.
const isConflict = (error) => Boolean(error) && (
  ['40001', '40P01', 'ER_LOCK_DEADLOCK', 'P2034'].includes(error.originalCode ?? error.code)
  || isConflict(error.cause ?? error.parent ?? error.meta?.driverAdapterError));

async function query(db, text) {
  const [row] = await via(db)(text, []);
  return row ? String(Object.values(row)[0]) : null;
}

function resultOf({ status, stream }, value) {
  return { status, content: stream ? Readable.from(['{"value":', JSON.stringify(value), '}']) : { value } };
}

async function perform(request, db, action) {
  const { body, response } = request;
  const inner = (tx = db) => performAll(request, tx, action.actions);
  // The probe ignores a failed confirmation, so that only the response hook protects the client.
  const tryConfirm = (connection) => confirm(via(connection), response).catch((error) => console.error(error.message));
  switch (action.do) {
    case 'sql': await via(db)(action.text, []); return null;
    case 'query': return query(db, action.text);
    case 'require': return (await query(db, action.text)) ?? Promise.reject(refusal(402));
    case 'value': return action.value;
    case 'throw': throw refusal(action.status);
    case 'sleep': return setTimeout(action.milliseconds, null);
    case 'gate':
      appendFileSync(`${action.file}.reached`, '.');
      while (!existsSync(action.file)) await setTimeout(10);
      return null;
    case 'transaction': {
      const value = await transaction(db, inner, action.serializable, tryConfirm)
        .catch((error) => (error === ROLLBACK ? null : Promise.reject(error)));
      if (db === pool) await tryConfirm(pool);
      return value;
    }
    case 'rollback': throw ROLLBACK;
    case 'once': return once(via(db), response, inner, { step: action.step });
    case 'catch': return inner().catch(() => null);
    case 'retry':
      return inner().catch((error) => (isConflict(error) ? perform(request, db, action) : Promise.reject(error)));
    case 'mutex': return (mutex = mutex.catch(() => {}).then(() => inner()));
    case 'parallel': return (await Promise.all(action.actions.map((each) => perform(request, db, each)))).at(-1);
    // The common suite does not use the remaining actions.
    case 'other-connection': await via(pool)(action.text, []); return null;
    case 'confirm': return confirm(via(action.pool ? pool : db), response);
    case 'old-once': return once(db, response.req, inner);
    case 'bigint': return 1n;
    case 'respond':
      request.respond(resultOf(body, 'early'));
      return finished(response.raw ?? response);
    case 'prisma-default-transaction': return db.$transaction(inner).then(() => tryConfirm(db));
    case 'prisma-nested-write':
      return db.accounts.update({ where: { id: action.account },
        data: { balance: { decrement: 100 }, payouts: { create: {} } } });
    case 'knex-transaction': {
      const trx = await db.transaction();
      const value = await inner(trx);
      await trx.commit();
      await tryConfirm(db);
      return value;
    }
    default: throw new Error(`unknown action ${action.do}`);
  }
}

async function performAll(request, db, actions) {
  let value = null;
  for (const action of actions) value = await perform(request, db, action);
  return value ?? null;
}

async function probe(request) {
  if (request.headers.authorization !== `Bearer ${API_TOKEN}`) throw refusal(401);
  return resultOf(request.body, await performAll(request, pool, request.body.actions));
}

async function createPayment({ body: { reference, amount }, response }) {
  if (!reference) throw refusal(422);
  const end = (db) => confirm(via(db), response);
  const work = (tx) => once(via(tx), response, () => pay(tx, { reference, amount }));
  const id = await transaction(pool, work, false, end);
  await end(pool);
  return { status: 201, content: { id } };
}

if (command === 'init') {
  await createReceipts(via(pool));
  const columns = 'id serial PRIMARY KEY, reference varchar(255), amount int';
  await via(pool)(`CREATE TABLE IF NOT EXISTS payments (${columns})`, []);
}
if (command === 'prune') await deleteOldReceipts(via(pool), 30);
if (command) process.exit();
await frameworks[framework]({ '/probe': probe, '/payments': createPayment });
