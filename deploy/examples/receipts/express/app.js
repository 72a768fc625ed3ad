// A payment service with receipts, on MariaDB or PostgreSQL. See ../README.md.
import { createHash, timingSafeEqual } from 'node:crypto';
import express from 'express';
import connect from 'knex';
import { createReceipts, deleteOldReceipts, once, settings } from './receipts.js';

const { API_TOKEN, DATABASE_URL, IDLE_TRANSACTION_SECONDS = 60, PORT = 3000, RECEIPTS_TABLE } = process.env;
if (!API_TOKEN || !DATABASE_URL) throw new Error('set API_TOKEN and DATABASE_URL');
const mariadb = DATABASE_URL.startsWith('mysql:');
settings.table = RECEIPTS_TABLE ?? settings.table;
settings.idleSeconds = Number(IDLE_TRANSACTION_SECONDS);

// MariaDB cannot set an idle timeout for a single transaction.
const afterCreate = (connection, done) =>
  connection.query('SET idle_transaction_timeout = ?', [settings.idleSeconds], (error) => done(error, connection));
export const knex = connect(mariadb
  ? { client: 'mysql2', connection: DATABASE_URL, pool: { afterCreate } }
  : { client: 'pg', connection: DATABASE_URL });
export const app = express();

function authenticate(req, res, next) {
  const digest = (text) => createHash('sha256').update(text).digest();
  if (timingSafeEqual(digest(req.get('Authorization') ?? ''), digest(`Bearer ${API_TOKEN}`))) return next();
  res.status(401).json({ error: 'invalid token' });
}

app.use(authenticate, express.json());

async function createPayment(trx, fields) {
  const insert = trx('payments').insert(fields);
  return { id: mariadb ? (await insert)[0] : (await insert.returning('id'))[0].id };
}

app.post('/payments', async (req, res) => {
  const { reference, amount } = req.body ?? {};
  if (typeof reference !== 'string' || !Number.isInteger(amount)) {
    return res.status(422).json({ error: 'reference and amount are required' });
  }
  const payment = await knex.transaction((trx) => once(trx, req, () => createPayment(trx, { reference, amount })));
  res.status(201).json(payment);
});

if (process.argv[2] === 'init') {
  await createReceipts(knex);
  await knex.schema.createTable('payments', (table) => {
    table.increments();
    table.string('reference').notNullable();
    table.integer('amount').notNullable();
  });
  await knex.destroy();
} else if (process.argv[2] === 'prune') {
  await deleteOldReceipts(knex, 30);
  await knex.destroy();
} else {
  app.listen(PORT, '127.0.0.1');
}
