// Receipts for Node.js, on PostgreSQL, MariaDB or MySQL. Copy this file into your service.
// Last changed in Oncegate 1.3.0.
import { AsyncLocalStorage } from 'node:async_hooks';

export const settings = {
  // Each service needs its own table. With a shared table, one service can return the receipt of another.
  table: 'receipts',
  // Set this to true on MariaDB and MySQL.
  mysql: false,
  // PostgreSQL ends a transaction with a receipt if it receives no statement for this time, so that a frozen process
  // cannot block the retries. On MariaDB and MySQL, set the timeout on the connections of the pool instead.
  idleSeconds: 60,
};

/**
 * Runs one statement and resolves to its rows. The placeholders are $1 and $2 on PostgreSQL, and ? otherwise.
 * @typedef {(text: string, values: any[]) => Promise<any>} Query
 */

/**
 * The type of a value after it has passed through JSON. For example, a Date becomes a string.
 * @template T
 * @typedef {T extends {toJSON(): infer J} ? J : T extends object ? {[K in keyof T]: Json<T[K]>} : T} Json
 */

const CONFIRM_SECONDS = 10;
const attempts = new WeakMap();
const enclosingCall = new AsyncLocalStorage();

/**
 * Calls `work` and saves its value in the caller's transaction, or returns the value that an earlier attempt committed.
 *
 *   const payment = await db.transaction((tx) => once(via(tx), res, () => createPayment(tx, req.body)));
 *   await confirm(via(db), res);
 *   res.status(201).json(payment);
 *
 * All code outside `work` runs again in a retry, so put every write and every check of stored data inside it. The value
 * always passes through JSON. If `work` throws, its writes are rolled back. This function never begins or ends a
 * transaction, and database errors propagate unchanged. A response that starts before `confirm` is replaced by a 500.
 *
 * @template T
 * @param {Query} query runs in the transaction.
 * @param {any} response is a response of Express or node:http, or a reply of Fastify.
 * @param {() => T | PromiseLike<T>} work
 * @param {{step?: string}} [options] If an operation has several transactions, each call but the last names its step.
 * @returns {Promise<Json<T>>}
 */
export async function once(query, response, work, { step } = {}) {
  const res = unwrap(response);
  const attempt = attempts.get(res) ?? watchResponse(res);
  if (attempt.running) {
    attempt.overlap = new Error('calls of once() must not overlap');
    // This error makes the caller end the transaction, so the first call must have finished its writes.
    if (enclosingCall.getStore() !== attempt) await attempt.running.catch(() => {});
    throw attempt.overlap;
  }
  attempt.state = 'unconfirmed';
  attempt.saved = null;
  attempt.hasSteps ||= Boolean(step);
  if (res.headersSent) throw new Error('once() must precede the response');
  if (step && !/^[a-z0-9_-]{1,64}$/.test(step)) throw new Error('a step name must match [a-z0-9_-]{1,64}');
  attempt.running = enclosingCall.run(attempt, findOrSave, query, attempt, work, step);
  return attempt.running.finally(() => { attempt.running = null; });
}

async function findOrSave(query, attempt, work, step) {
  const { operation, usedIds } = attempt;
  const id = operation && (step ? `${operation}:${step}` : operation);
  const release = () => run(query, 'RELEASE SAVEPOINT once_requires_a_transaction');
  const rollBack = () => run(query, 'ROLLBACK TO SAVEPOINT once_requires_a_transaction');
  const refuseLateStep = async () => {
    if (id && step && (await read(query, operation))) {
      throw new Error(`the operation ${operation} has finished without the step ${step}`);
    }
  };
  await run(query, 'SAVEPOINT once_requires_a_transaction');
  if (settings.mysql) await rollBack(); // Outside a transaction, only this second statement fails.

  if (id && !(await insertReceipt(query, id))) {
    // On MariaDB and MySQL, the row can be newer than the snapshot of the transaction.
    const json = jsonOf(await read(query, id, settings.mysql ? 'LOCK IN SHARE MODE' : ''));
    await release();
    // A retry loop does not reach this check, because its rollback has removed the row.
    if (usedIds.has(id)) throw new Error(`this request has already used the receipt ${id}`);
    if (!json) throw new Error(`once() did not save the receipt ${id}`);
    const value = JSON.parse(json);
    usedIds.add(id);
    if (!step) attempt.state = 'committed';
    return value;
  }

  let json;
  try {
    if (!settings.mysql) await refuseLateStep();
    json = JSON.stringify(await work()) ?? 'null';
    if (settings.mysql) await refuseLateStep(); // An earlier read would take the snapshot before `work` has its locks.
    if (attempt.overlap) throw attempt.overlap;
  } catch (error) {
    await rollBack().then(release).catch(() => {}); // This fails if the transaction has already ended.
    if (!attempt.hasSteps) attempt.state = 'not-saved';
    throw error;
  }
  await release(); // This fails if the transaction has failed or ended in the meantime.
  if (id) {
    // An UPDATE can scan a small table, and would then conflict with unrelated SERIALIZABLE transactions.
    await run(query, `INSERT INTO ${table()} (id, body) VALUES ($1, $2) ${settings.mysql
      ? 'ON DUPLICATE KEY UPDATE body = VALUES(body)'
      : 'ON CONFLICT (id) DO UPDATE SET body = excluded.body'}`, id, Buffer.from(json));
    usedIds.add(id);
  }
  if (!step) attempt.saved = { id, json };
  return JSON.parse(json);
}

/**
 * Checks that the final receipt has committed, and throws otherwise. Call this function when the transaction has ended
 * without an error, and before the response. It runs SQL only if this request has saved a final receipt. A request
 * without a key has no receipt, so this function then assumes that the transaction has committed.
 *
 * @param {Query} query runs on the primary, outside any transaction. If the caller still holds a connection, `query`
 *   must use that connection, because the pool may have no other.
 * @param {any} response is the one that `once` received.
 */
export async function confirm(query, response) {
  const attempt = attempts.get(unwrap(response));
  const saved = attempt?.saved;
  if (!saved) return;
  // Without a timeout, callers that hold all connections and each request another would wait for each other forever.
  const isCommitted = !saved.id || await new Promise((resolve, reject) => {
    const expire = () => reject(new Error('confirm() timed out; if the caller holds a connection, it must use that'));
    const timer = setTimeout(expire, CONFIRM_SECONDS * 1000);
    hasCommitted(query, saved).then(resolve, reject).finally(() => clearTimeout(timer));
  });
  if (!isCommitted) throw new Error('the receipt is not committed: its transaction is still open or has rolled back');
  if (attempt.saved === saved) Object.assign(attempt, { state: 'committed', saved: null });
}

// A transaction can read its own uncommitted row. MariaDB and MySQL refuse SET TRANSACTION inside a transaction, and
// READ WRITE is their default. PostgreSQL assigns an ID to each transaction that has written.
async function hasCommitted(query, { id, json }) {
  if (settings.mysql) await run(query, 'SET TRANSACTION READ WRITE /* confirm() must follow the commit */');
  const row = await read(query, id, settings.mysql ? '' : 'AND txid_current_if_assigned() IS NULL');
  return jsonOf(row) === json;
}

// Returns false if the receipt exists. Throws after waiting one second for an overlapping attempt.
async function insertReceipt(query, id) {
  if (settings.mysql) {
    const restore = () => run(query, 'SET @receipt_rows = ROW_COUNT(), innodb_lock_wait_timeout = @receipt_wait');
    await run(query, 'SET @receipt_wait = @@innodb_lock_wait_timeout, innodb_lock_wait_timeout = 1');
    await run(query, `INSERT IGNORE INTO ${table()} (id) VALUES ($1)`, id).then(restore, async (error) => {
      await restore().catch(() => {});
      throw error;
    });
    return Number((await run(query, 'SELECT @receipt_rows AS count'))[0].count) === 1;
  }
  // The application keeps an idle timeout that is shorter.
  const [{ previous }] = await run(query, `SELECT current_setting('lock_timeout') AS previous,
      CASE WHEN current_setting(name)::interval NOT BETWEEN '1ms' AND value::interval
        THEN set_config(name, value, true) END
    FROM (VALUES ('idle_in_transaction_session_timeout', $1)) AS idle (name, value)`, `${settings.idleSeconds}s`);
  await run(query, "SET LOCAL lock_timeout = '1s'");
  const rows = await run(query, `INSERT INTO ${table()} (id) VALUES ($1) ON CONFLICT DO NOTHING RETURNING id`, id);
  await run(query, "SELECT set_config('lock_timeout', $1, true)", previous);
  return rows.length === 1;
}

async function run(query, text, ...values) {
  // A Knex object is also a function.
  if (typeof query !== 'function' || query.raw) throw new TypeError('pass a query function, not a database object');
  return query(settings.mysql ? text.replace(/\$\d/g, '?') : text, values);
}

const table = () => settings.table.replace(/[^.]+/g, settings.mysql ? '`$&`' : '"$&"');
const read = async (query, id, suffix = '') =>
  (await run(query, `SELECT status, body FROM ${table()} WHERE id = $1 ${suffix}`, id))[0];
// A row with a status is from the middleware of version 1.0.
const jsonOf = (row) => (row?.body && row.status === null ? Buffer.from(row.body).toString() : null);

function unwrap(response) {
  const res = response?.raw ?? response;
  if (!res?.writeHead) throw new TypeError('pass a query function and the response, as in once(via(tx), res, work)');
  return res;
}

// Sets Idempotency-Receipt or replaces the response. This happens when the response starts, after all error handlers.
function watchResponse(res) {
  const operation = res.req.headers['idempotency-operation'];
  const attempt = {
    operation, state: 'unconfirmed', hasSteps: false, usedIds: new Set(), running: null, overlap: null, saved: null,
  };
  let hasStarted = res.headersSent;
  let isReplaced = false;
  const start = (status) => {
    hasStarted = true;
    if (status >= 500) return;
    if (attempt.state === 'unconfirmed' || attempt.overlap) {
      console.error(`replacing the status ${status} with 500, because confirm() has not confirmed a final receipt`);
      for (const name of res.getHeaderNames()) res.removeHeader(name);
      res.writeHead(500, 'Internal Server Error', { 'Content-Length': 0 });
      res.end();
      // The handler can continue to write. Node.js would throw, because the response has ended.
      res.setHeader = res.removeHeader = () => res;
      isReplaced = true;
    } else if (operation) {
      // A 4xx after a commit may not be the operation's result. For example, it can be a 429 from another service.
      const isLaterError = attempt.state === 'committed' && status >= 400 && !attempt.hasSteps;
      res.setHeader('Idempotency-Receipt', isLaterError ? 'after-commit' : attempt.state);
    }
  };
  for (const method of ['writeHead', 'write', 'end']) {
    const original = res[method];
    res[method] = (...args) => {
      if (!hasStarted) start(method === 'writeHead' ? args[0] : res.statusCode);
      if (!isReplaced) return original.apply(res, args);
      if (typeof args.at(-1) === 'function') process.nextTick(args.at(-1));
      return method === 'write' || res;
    };
  }
  attempts.set(res, attempt);
  return attempt;
}

// Fails if the application has another table with this name.
const checkColumns = (query) => run(query, `SELECT id, status, headers, body, created_at FROM ${table()} WHERE 1 = 0`);

/**
 * Creates the table unless it exists. Call this function from a migration.
 * @param {Query} query
 */
export async function createReceipts(query) {
  await run(query, `CREATE TABLE IF NOT EXISTS ${table()} (id varchar(128) PRIMARY KEY, status smallint, headers text,
    ${settings.mysql
    ? 'body longblob, created_at timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP, INDEX (created_at)) ENGINE = InnoDB'
    : 'body bytea, created_at timestamptz NOT NULL DEFAULT CURRENT_TIMESTAMP)'}`);
  await checkColumns(query);
  const index = `${settings.table.replace(/\W/g, '_')}_created_at_index`;
  if (!settings.mysql) await run(query, `CREATE INDEX IF NOT EXISTS ${index} ON ${table()} (created_at)`);
}

/**
 * Deletes the receipts of the operations that finished more than `days` ago, which can then execute again.
 * The steps of an unfinished operation are kept.
 * @param {Query} query
 * @param {number} days
 */
export async function deleteOldReceipts(query, days) {
  if (!(days > 0)) throw new RangeError('days must be a positive number');
  await checkColumns(query);
  const isOld = `created_at < CURRENT_TIMESTAMP - INTERVAL '${Math.ceil(days * 24)}' HOUR`;
  // MySQL can read the table of a DELETE only through a materialized subquery.
  await run(query, `DELETE FROM ${table()} WHERE ${isOld}
    AND substr(id, 1, 32) IN (SELECT id FROM (SELECT DISTINCT id FROM ${table()} WHERE ${isOld}) AS finished)`);
}
