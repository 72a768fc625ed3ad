// Receipts for Express 5 with Knex, on PostgreSQL or MariaDB. Copy this file into your service.

export const settings = {
  // Each service needs its own table. With a shared table, one service can return the receipt of another.
  table: 'receipts',
  // PostgreSQL ends a transaction with a receipt if it receives no statement for this time, so that a frozen process
  // cannot block the retries. On MariaDB, set idle_transaction_timeout on the connections of the pool instead.
  idleSeconds: 60,
};

const attempts = new WeakMap();
const isMariadb = (knex) => knex.client.dialect === 'mysql';

/**
 * Calls `work` and saves its value in the transaction `trx`, or returns the value that an earlier attempt committed.
 *
 *   const payment = await knex.transaction((trx) => once(trx, req, () => createPayment(trx, req.body)));
 *   res.status(201).json(payment);
 *
 * All code outside `work` runs again in a retry, so put every write and every check of stored data inside it. The value
 * always passes through JSON. If `work` throws, nothing is saved. This function never begins or ends a transaction, and
 * database errors propagate unchanged. A response that starts before the commit is replaced by a 500.
 *
 * If an operation has several transactions, give each call except the last a `step` name.
 */
export async function once(trx, req, work, { step } = {}) {
  const operation = req.get('Idempotency-Operation');
  const id = operation && (step ? `${operation}:${step}` : operation);
  const attempt = attempts.get(req) ?? watchResponse(req, operation);
  const confirm = () => { if (!step) attempt.state = 'committed'; };
  attempt.state = 'unconfirmed';
  attempt.hasSteps ||= Boolean(step);
  if (!trx.isTransaction) throw new Error('once() requires a transaction');
  if (req.res.headersSent) throw new Error('once() must precede the response');
  if (step && !/^[a-z0-9_-]{1,64}$/.test(step)) throw new Error('a step name must match [a-z0-9_-]{1,64}');

  if (id && !(await insertReceipt(trx, id))) {
    // A retry loop does not reach this check, because its rollback has removed the row.
    if (attempt.usedIds.has(id)) throw new Error(`this request has already used the receipt ${id}`);
    const query = trx(settings.table).where({ id }).first();
    if (isMariadb(trx)) query.forShare(); // The row can be newer than the snapshot of the transaction.
    const { status, body } = await query;
    if (status !== null || body === null) throw new Error(`once() did not save the receipt ${id}`);
    const value = JSON.parse(body);
    attempt.usedIds.add(id);
    confirm();
    return value;
  }

  // The release of this savepoint fails if the transaction has failed or ended in the meantime.
  await trx.raw('SAVEPOINT receipt');
  const checkTransaction = () => trx.raw('RELEASE SAVEPOINT receipt');
  let value;
  try {
    if (id && step && (await trx(settings.table).where({ id: operation }).first('id'))) {
      throw new Error(`the operation ${operation} has finished without the step ${step}`);
    }
    value = await work();
  } catch (error) {
    // The caller may catch the error and commit. If the check fails, this transaction can no longer commit the row.
    await checkTransaction().then(() => id && trx(settings.table).where({ id }).delete()).catch(() => {});
    if (!attempt.hasSteps) attempt.state = 'not-saved';
    throw error;
  }
  await checkTransaction();
  const json = JSON.stringify(value) ?? 'null';
  // An UPDATE can scan a small table, and would then conflict with unrelated SERIALIZABLE transactions.
  if (id) await trx(settings.table).insert({ id, body: Buffer.from(json) }).onConflict('id').merge(['body']);
  attempt.usedIds.add(id);
  afterCommit(trx, confirm);
  return JSON.parse(json);
}

// Returns false if the receipt exists. Throws after waiting one second for an overlapping attempt.
async function insertReceipt(trx, id) {
  if (isMariadb(trx)) {
    const insert = 'SET STATEMENT innodb_lock_wait_timeout = 1 FOR INSERT INTO ?? (id) VALUES (?)';
    return trx.raw(insert, [settings.table, id])
      .then(() => true, (error) => (error.code === 'ER_DUP_ENTRY' ? false : Promise.reject(error)));
  }
  // The application keeps an idle timeout that is shorter.
  const { rows: [{ previous }] } = await trx.raw(`
    SELECT current_setting('lock_timeout') AS previous,
      CASE WHEN current_setting(name)::interval NOT BETWEEN '1ms' AND value::interval
        THEN set_config(name, value, true) END
    FROM (VALUES ('idle_in_transaction_session_timeout', ?)) AS idle (name, value)`, [`${settings.idleSeconds}s`]);
  await trx.raw("SET LOCAL lock_timeout = '1s'");
  const { rowCount } = await trx.raw('INSERT INTO ?? (id) VALUES (?) ON CONFLICT DO NOTHING', [settings.table, id]);
  await trx.raw("SELECT set_config('lock_timeout', ?, true)", [previous]);
  return rowCount === 1;
}

// Calls `callback` when the current writes of `trx` have committed. Knex also resolves a transaction's promise after
// a rollback without an error, and after the COMMIT of a failed transaction, so this function watches the statements.
function afterCommit(trx, callback) {
  if (trx.parentTransaction) return afterCommit(trx.parentTransaction, callback);
  const laterSavepoints = new Set();
  let isUndone = false;
  let hasFailed = false;
  trx.client.on('query', ({ sql }) => {
    const [, command, name] = /^\s*(savepoint|rollback)\b.*?(\w*)\W*$/s.exec(sql.toLowerCase()) ?? [];
    if (command === 'savepoint') laterSavepoints.add(name);
    if (command === 'rollback') [isUndone, hasFailed] = [isUndone || !laterSavepoints.has(name), false];
  });
  trx.client.on('query-error', ({ code }) => {
    hasFailed = !isMariadb(trx);
    isUndone ||= code === 'ER_LOCK_DEADLOCK' || code === 'ER_CHECKREAD';
  });
  trx.executionPromise.then(() => { if (!isUndone && !hasFailed) callback(); }, () => {});
}

// Sets Idempotency-Receipt or replaces the response. This happens when the response starts, after all error handlers.
function watchResponse(req, operation) {
  const { res } = req;
  const attempt = { state: 'unconfirmed', hasSteps: false, usedIds: new Set() };
  let hasStarted = res.headersSent;
  let isReplaced = false;
  const start = (status) => {
    hasStarted = true;
    if (status >= 500) return;
    if (attempt.state === 'unconfirmed') {
      console.error(`replacing the status ${status} with 500, because the commit of the receipt is not confirmed`);
      for (const name of res.getHeaderNames()) res.removeHeader(name);
      res.writeHead(500, 'Internal Server Error', { 'Content-Length': 0 });
      res.end();
      // The handler can continue to write. Node.js would throw, because the response has ended.
      res.setHeader = res.removeHeader = () => res;
      isReplaced = true;
    } else if (operation && (attempt.state === 'not-saved' || status < 400 || attempt.hasSteps)) {
      // A 4xx after a commit has no header. Otherwise, Oncegate would replay even a 429 from another service.
      res.setHeader('Idempotency-Receipt', attempt.state);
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
  attempts.set(req, attempt);
  return attempt;
}

/** Creates the table. Call this function from a migration. */
export const createReceipts = (knex) => knex.schema.createTable(settings.table, (table) => {
  table.string('id', 128).primary();
  table.smallint('status');
  table.text('headers');
  table.specificType('body', isMariadb(knex) ? 'longblob' : 'bytea');
  table.timestamp('created_at').notNullable().defaultTo(knex.fn.now()).index();
});

/**
 * Deletes the receipts of the operations that finished more than `days` ago, which can then execute again.
 * The steps of an unfinished operation are kept.
 */
export const deleteOldReceipts = (knex, days) => knex.raw(`
  DELETE FROM :table: WHERE created_at < :limit
    AND substr(id, 1, 32) IN (SELECT id FROM :table: WHERE created_at < :limit)`,
  { table: settings.table, limit: new Date(Date.now() - days * 86_400_000) });
