// A payment service with receipts, on PostgreSQL, MariaDB or MySQL. See ../README.md.
import { createHash, timingSafeEqual } from 'node:crypto';
import express from 'express';
import connect from 'knex';
import { confirm, createReceipts, deleteOldReceipts, once, settings } from './receipts.js';

const { API_TOKEN, DATABASE_URL, IDLE_TRANSACTION_SECONDS = 60, PORT = 3000, RECEIPTS_TABLE } = process.env;
if (!API_TOKEN || !DATABASE_URL) throw new Error('set API_TOKEN and DATABASE_URL');
settings.mysql = DATABASE_URL.startsWith('mysql:');
settings.table = RECEIPTS_TABLE ?? settings.table;
settings.idleSeconds = Number(IDLE_TRANSACTION_SECONDS);

// MariaDB and MySQL cannot set an idle timeout for a single transaction. MySQL has only wait_timeout, which also closes
// idle connections of the pool. Knex replaces those.
const afterCreate = (connection, done) =>
  connection.query('SET idle_transaction_timeout = ?', [settings.idleSeconds], (error) => {
    if (error?.code !== 'ER_UNKNOWN_SYSTEM_VARIABLE') return done(error);
    connection.query('SET wait_timeout = ?', [settings.idleSeconds], done);
  });
export const knex = connect(settings.mysql
  ? { client: 'mysql2', connection: DATABASE_URL, pool: { afterCreate } }
  : { client: 'pg', connection: DATABASE_URL });
export const via = (db) => (text, values) => db.raw(text.replace(/\$\d/g, '?'), values).then((r) => r.rows ?? r[0]);
export const app = express();

function authenticate(req, res, next) {
  const digest = (text) => createHash('sha256').update(text).digest();
  if (timingSafeEqual(digest(req.get('Authorization') ?? ''), digest(`Bearer ${API_TOKEN}`))) return next();
  res.status(401).json({ error: 'invalid token' });
}

app.use(authenticate, express.json());

async function createPayment(trx, fields) {
  const insert = trx('payments').insert(fields);
  return { id: settings.mysql ? (await insert)[0] : (await insert.returning('id'))[0].id };
}

app.post('/payments', async (req, res) => {
  const { reference, amount } = req.body ?? {};
  if (typeof reference !== 'string' || !Number.isInteger(amount)) {
    return res.status(422).json({ error: 'reference and amount are required' });
  }
  const payment = await knex.transaction((trx) => once(via(trx), res, () => createPayment(trx, { reference, amount })));
  await confirm(via(knex), res);
  res.status(201).json(payment);
});

if (process.argv[2] === 'init') {
  await createReceipts(via(knex));
  await knex.raw(`CREATE TABLE IF NOT EXISTS payments
    (id serial PRIMARY KEY, reference varchar(255) NOT NULL, amount integer NOT NULL)`);
  await knex.destroy();
} else if (process.argv[2] === 'prune') {
  await deleteOldReceipts(via(knex), 30);
  await knex.destroy();
} else {
  app.listen(PORT, '127.0.0.1');
}
