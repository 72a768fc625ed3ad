// Each function connects one database library as the examples' README shows, with a pool of 10 connections, and returns
// these members:
//   db                                        The object that runs statements outside a transaction
//   via(db)                                   The README's function
//   transaction(db, work, serializable, end)  Calls work(tx) in a transaction, or in a savepoint inside another.
//                                             If the caller owns the connection, it calls end(connection) after COMMIT.
//   pay(tx, fields)                           Inserts a payment, and returns its ID.
import { confirm, once, settings } from '../../../../deploy/examples/receipts/express/receipts.js';
import { runHandler, setUp } from './readme.js';

const ignore = () => {};
const omitOnMysql = (text) => (code) => (settings.mysql ? code.replace(text, '') : code);

// MySQL refuses the first statement, and MariaDB ignores the second. Both run before any later statement.
function setIdleTimeout(connection) {
  connection.query('SET idle_transaction_timeout = ?', [settings.idleSeconds], ignore);
  connection.query(`/*!80000 SET wait_timeout = ${settings.idleSeconds} */`, ignore);
}

export async function pg() {
  const { db: pool, via } = await setUp('pg');
  async function enclose(client, work, begin, commit, rollback) {
    await client.query(begin);
    try {
      const value = await work(client);
      await client.query(commit);
      return value;
    } catch (error) {
      await client.query(rollback).catch(ignore);
      throw error;
    }
  }
  async function transaction(db, work, serializable, end) {
    if (db !== pool) return enclose(db, work, 'SAVEPOINT s', 'RELEASE s', 'ROLLBACK TO s; RELEASE s');
    const client = await pool.connect();
    try {
      const begin = serializable ? 'BEGIN ISOLATION LEVEL SERIALIZABLE' : 'BEGIN';
      const value = await enclose(client, work, begin, 'COMMIT', 'ROLLBACK');
      await end(client);
      return value;
    } finally {
      client.release();
    }
  }
  const insert = 'INSERT INTO payments (reference, amount) VALUES ($1, $2) RETURNING id';
  const pay = async (tx, { reference, amount }) => (await tx.query(insert, [reference, amount])).rows[0].id;
  return { db: pool, via, transaction, pay };
}

export async function prisma() {
  const schema = process.env.PROBE_PRISMA_SCHEMA;
  const addSchema = (code) => (schema ? code.replace('Client })', `Client }, { schema: '${schema}' })`) : code);
  // Some tests make requests wait for a connection for longer than the default limit.
  const { db: pool, via, transaction } = await setUp('Prisma', { transactionOptions: { maxWait: 60_000 } }, addSchema);
  return {
    db: pool,
    via,
    transaction: (db, work, serializable) =>
      (db === pool ? transaction(work, serializable ? { isolationLevel: 'Serializable' } : {}) : db.$transaction(work)),
    pay: async (tx, data) => (await tx.payments.create({ data })).id,
  };
}

export async function drizzle() {
  const { integer, pgTable, serial, varchar } = await import('drizzle-orm/pg-core');
  const payments = pgTable('payments', { id: serial(), reference: varchar(), amount: integer() });
  const serializableLevel = { isolationLevel: 'serializable' };
  const { db: pool, via, transaction } = await setUp('Drizzle', { schema: { payments } });
  return {
    db: pool,
    via,
    transaction: (db, work, serializable) =>
      (db === pool ? transaction(work, serializable ? serializableLevel : undefined) : db.transaction(work)),
    pay: async (tx, fields) => (await tx.insert(payments).values(fields).returning())[0].id,
  };
}

export async function typeorm() {
  const { EntitySchema } = await import('typeorm');
  const payments = new EntitySchema({ name: 'payments', columns: {
    id: { type: Number, primary: true, generated: true }, reference: { type: String }, amount: { type: Number } } });
  const options = { type: settings.mysql ? 'mysql' : 'postgres', entities: [payments] };
  const { db: source, via } = await setUp('TypeORM', options, omitOnMysql(', Client'));
  await source.initialize();
  if (settings.mysql) source.driver.pool.on('acquire', setIdleTimeout); // The first connection already exists.
  return {
    db: source,
    via,
    transaction: (db, work, serializable) =>
      (serializable ? db.transaction('SERIALIZABLE', work) : db.transaction(work)),
    pay: async (tx, fields) => (await tx.save(payments, fields)).id,
  };
}

// Transactions are implicit, so a statement without a transaction joins the current one.
export async function sequelize() {
  const { DataTypes, Sequelize } = await import('sequelize');
  Sequelize.useCLS((await import('cls-hooked')).default.createNamespace('probe'));
  const options = { logging: false, pool: { max: 10 } };
  const { db, via } = await setUp('Sequelize', options, omitOnMysql(/, dialectModule: {.*?}/));
  if (settings.mysql) db.afterConnect(setIdleTimeout);
  const columns = { reference: DataTypes.STRING, amount: DataTypes.INTEGER };
  const payments = db.define('payments', columns, { timestamps: false });
  return {
    db: undefined,
    via,
    transaction: (transaction, work, serializable) =>
      db.transaction({ transaction, ...(serializable && { isolationLevel: 'SERIALIZABLE' }) }, work),
    pay: async (tx, fields) => (await payments.create(fields)).id,
  };
}

// The example has its own endpoint for payments. The README's handler is added beside it.
export async function knex() {
  const { app, knex: db } = await import('../../../../deploy/examples/receipts/express/app.js');
  const { via } = await setUp('Knex');
  const createPayment = (tx, { reference }) => tx('payments').insert({ reference, amount: 1 }).then(() => reference);
  app.post('/readme', (req, res) => runHandler({ db, via, once, confirm, createPayment, req, res }));
  return {
    db,
    via,
    transaction: (db, work, serializable) =>
      db.transaction(work, serializable ? { isolationLevel: 'serializable' } : {}),
  };
}
