// Receipts for Express 5 with Knex, on MariaDB or PostgreSQL.
import { ServerResponse } from 'node:http';

/**
 * Wraps `async (req, res) => {}`, and commits its writes to `req.trx` together with its response.
 * The handler must respond or throw before it returns. Place the result after the authentication middleware.
 */
export const withReceipt = (knex, handler) => async (req, res) => {
  const id = req.get('Idempotency-Operation');
  const confirm = (outcome) => id && res.set('Idempotency-Receipt', outcome);
  let stage = 'insert';
  let response;
  try {
    await transaction(knex, async (trx) => {
      if (id) await trx('receipts').insert({ id }); // This waits for an overlapping attempt.
      stage = 'handler';
      req.trx = trx;
      response = await record(handler, req, res).finally(() => { req.res = res; });
      if (response.status >= 400) throw new Error('the response has an error status');
      stage = 'commit';
      if (id && !(await trx('receipts').where({ id, status: null }).update(response))) {
        throw new Error('the transaction ended before the receipt was saved');
      }
    });
    confirm('committed');
  } catch (error) {
    if (stage === 'handler') {
      confirm('rolled-back');
      if (!(response?.status >= 400)) throw error;
    } else {
      response = id && stage === 'insert' && (await knex('receipts').where({ id }).whereNotNull('status').first());
      // An error handler could map the original error to a 4xx status, although the outcome is unknown.
      if (!response) throw new Error(`cannot commit the operation: ${error.code ?? error.message}`, { cause: error });
      confirm('committed');
    }
  }
  const { 'set-cookie': cookies, ...headers } = JSON.parse(response.headers);
  if (cookies) res.append('Set-Cookie', cookies);
  res.writeHead(response.status, headers).end(response.body);
};

// Runs the handler on a response that has no socket, so that nothing is sent before the commit.
function record(handler, req, res) {
  return new Promise((resolve, reject) => {
    const draft = Object.setPrototypeOf(new ServerResponse(req), req.app.response);
    const refuse = () => reject(new Error('a receipt cannot hold a streamed response or a late response'));
    let response;
    req.res = draft;
    draft.locals = res.locals;
    draft.write = draft.writeHead = refuse;
    draft.end = (chunk, encoding) => {
      const body = Buffer.from(chunk ?? '', encoding);
      response ??= { status: draft.statusCode, headers: JSON.stringify(draft.getHeaders()), body };
      return draft;
    };
    Promise.resolve(handler(req, draft)).then(() => (response ? resolve(response) : refuse()), reject);
  });
}

// After a deadlock, MariaDB ends the transaction. With autocommit, it would commit each later statement on its own.
async function transaction(knex, work) {
  const options = { doNotRejectOnRollback: false };
  if (knex.client.dialect !== 'mysql') return knex.transaction(work, options);
  const connection = await knex.client.acquireConnection();
  const autocommit = (value) => knex.raw('SET autocommit = ?', [value]).connection(connection);
  try {
    await autocommit(0);
    await knex.transaction(work, { ...options, connection });
  } finally {
    await autocommit(1).catch(() => connection.destroy());
    await knex.client.releaseConnection(connection);
  }
}

/** Creates the table. Call this function from a migration. */
export const createReceipts = (knex) => knex.schema.createTable('receipts', (table) => {
  table.string('id', 32).primary();
  table.smallint('status');
  table.text('headers');
  table.specificType('body', knex.client.dialect === 'mysql' ? 'longblob' : 'bytea');
  table.timestamp('created_at').notNullable().defaultTo(knex.fn.now()).index();
});

/** Deletes the receipts that are older than `days`. Their operations can then execute again. */
export const deleteOldReceipts = (knex, days) =>
  knex('receipts').where('created_at', '<', new Date(Date.now() - days * 86_400_000)).delete();
