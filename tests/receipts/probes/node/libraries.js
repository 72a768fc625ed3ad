// Each function connects one database library, with a pool of 10 connections, and returns these members:
//   db                                        The object that runs statements outside a transaction
//   via(db)                                   The line from the README of the examples
//   transaction(db, work, serializable, end)  Calls work(tx) in a transaction, or in a savepoint inside another.
//                                             If the caller owns the connection, it calls end(connection) after COMMIT.
//   pay(tx, fields)                           Inserts a payment, and returns its ID.
import driver from 'pg';
import { settings } from '../../../../deploy/examples/receipts/express/receipts.js';

const url = process.env.DATABASE_URL;
const ignore = () => {};

// An error event without a listener ends the process. The README of the examples recommends this class.
class Client extends driver.Client {
  constructor(options = {}) {
    super(options);
    this.on('error', ignore);
  }
}

const connectPg = () => new driver.Pool({ connectionString: url, Client }).on('error', ignore);

// MySQL refuses the first statement, and MariaDB ignores the second. Both run before any later statement.
function setIdleTimeout(connection) {
  connection.query('SET idle_transaction_timeout = ?', [settings.idleSeconds], ignore);
  connection.query(`/*!80000 SET wait_timeout = ${settings.idleSeconds} */`, ignore);
}

export async function pg() {
  const pool = connectPg();
  const via = (db) => (text, values) => db.query(text, values).then((r) => r.rows);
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
  const { PrismaClient } = await import('@prisma/client');
  const { PrismaPg } = await import('@prisma/adapter-pg');
  const via = (db) => (text, values) => db.$queryRawUnsafe(text, ...values);
  // The tests pause transactions for longer than the default limits.
  const transactionOptions = { maxWait: 60_000, timeout: 600_000 };
  return {
    db: new PrismaClient({ adapter: new PrismaPg({ connectionString: url, Client }), transactionOptions }),
    via,
    transaction: (db, work, serializable) =>
      db.$transaction(work, serializable ? { isolationLevel: 'Serializable' } : undefined),
    pay: async (tx, data) => (await tx.payments.create({ data })).id,
  };
}

export async function drizzle() {
  const { sql } = await import('drizzle-orm');
  const { integer, pgTable, serial, varchar } = await import('drizzle-orm/pg-core');
  const { drizzle: connect } = await import('drizzle-orm/node-postgres');
  const payments = pgTable('payments', { id: serial(), reference: varchar(), amount: integer() });
  const via = (db) => (text, values) => db.execute(sql(text.split(/\$\d/), ...values)).then((r) => r.rows);
  const pool = connectPg();
  async function transaction(db, work, serializable) {
    if (db.$client !== pool) return db.transaction(work);
    const options = serializable ? { isolationLevel: 'serializable' } : undefined;
    const client = await pool.connect(); // If BEGIN fails, Drizzle does not release a connection that it took itself.
    let hasBegun = false;
    return connect(client)
      .transaction((tx) => { hasBegun = true; return work(tx); }, options)
      .finally(() => client.release(!hasBegun));
  }
  return {
    db: connect(pool),
    via,
    transaction,
    pay: async (tx, fields) => (await tx.insert(payments).values(fields).returning())[0].id,
  };
}

export async function typeorm() {
  const { DataSource, EntitySchema } = await import('typeorm');
  const payments = new EntitySchema({ name: 'payments', columns: {
    id: { type: Number, primary: true, generated: true }, reference: { type: String }, amount: { type: Number } } });
  const options = settings.mysql ? { type: 'mysql' } : { type: 'postgres', extra: { Client } };
  const source = new DataSource({ ...options, url, entities: [payments] });
  await source.initialize();
  if (settings.mysql) source.driver.pool.on('acquire', setIdleTimeout); // The first connection already exists.
  const via = (db) => (text, values) => db.query(text, values);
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
  const options = settings.mysql ? {} : { dialectModule: { ...driver, Client } };
  const sequelize = new Sequelize(url, { ...options, logging: false, pool: { max: 10 } });
  if (settings.mysql) sequelize.afterConnect(setIdleTimeout);
  const columns = { reference: DataTypes.STRING, amount: DataTypes.INTEGER };
  const payments = sequelize.define('payments', columns, { timestamps: false });
  const via = (transaction) => (text, replacements) =>
    sequelize.query(text.replace(/\$\d/g, '?'), { replacements, transaction }).then((r) => r[0]);
  return {
    db: undefined,
    via,
    transaction: (transaction, work, serializable) =>
      sequelize.transaction({ transaction, ...(serializable && { isolationLevel: 'SERIALIZABLE' }) }, work),
    pay: async (tx, fields) => (await payments.create(fields)).id,
  };
}

// The example has its own endpoint for payments.
export async function knex() {
  const { knex: db, via } = await import('../../../../deploy/examples/receipts/express/app.js');
  return {
    db,
    via,
    transaction: (db, work, serializable) =>
      db.transaction(work, serializable ? { isolationLevel: 'serializable' } : {}),
  };
}
