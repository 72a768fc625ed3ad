// Moves events from a PostgreSQL outbox through NATS JetStream to an HTTP consumer, at least once.
// The argument selects the process's role.
import { setTimeout } from 'node:timers/promises';
import { AckPolicy, StorageType, jetstream, jetstreamManager } from '@nats-io/jetstream';
import { connect, nanos } from '@nats-io/transport-node';
import pg from 'pg';

const { API_TOKEN, DATABASE_URL, NATS_URL, PAYMENTS_URL } = process.env;
const database = new pg.Pool({ connectionString: DATABASE_URL }).on('error', console.error);
const nats = await connect(
  { servers: NATS_URL, waitOnFirstConnect: true, maxReconnectAttempts: -1, reconnectTimeWait: 200 });
const streams = jetstream(nats, { timeout: 2000 });

async function repeat(step) {
  for (;;) {
    await step().catch(console.error);
    await setTimeout(20);
  }
}

async function deliver(message) {
  const id = message.string();
  const response = await fetch(PAYMENTS_URL, {
    method: 'POST',
    headers: { Authorization: `Bearer ${API_TOKEN}`, 'Content-Type': 'application/json', 'Idempotency-Key': id },
    body: JSON.stringify({ reference: id, amount: 100 }),
  });
  await response.arrayBuffer();
  if (response.ok) message.ack();
}

const roles = {
  async create() {
    const manager = await jetstreamManager(nats);
    await manager.streams.add({ name: 'orders', subjects: ['orders'], storage: StorageType.File });
    await manager.consumers.add('orders',
      { durable_name: 'payments', ack_policy: AckPolicy.Explicit, ack_wait: nanos(3000) });
  },

  // An order and its event commit together.
  producer: () => repeat(() => database.query(`
    WITH taken AS (DELETE FROM carts WHERE id IN (SELECT id FROM carts LIMIT 10) RETURNING id),
         ordered AS (INSERT INTO orders SELECT id FROM taken RETURNING id)
    INSERT INTO outbox (id) SELECT id FROM ordered`)),

  // The messages have no Nats-Msg-Id, so that JetStream does not remove the duplicates.
  publisher: () => repeat(async () => {
    const { rows } = await database.query('SELECT * FROM outbox ORDER BY position LIMIT 50');
    for (const row of rows) await streams.publish('orders', row.id);
    await database.query('DELETE FROM outbox WHERE position = ANY($1)', [rows.map((row) => row.position)]);
  }),

  subscriber: () => repeat(async () => {
    const consumer = await streams.consumers.get('orders', 'payments');
    const deliveries = [];
    for await (const message of await consumer.fetch({ max_messages: 16, expires: 1000 })) {
      deliveries.push(deliver(message).catch(console.error));
    }
    await Promise.all(deliveries);
  }),

  // Waits until every message is acknowledged, and prints the numbers of messages and deliveries.
  async drain() {
    const manager = await jetstreamManager(nats);
    let info;
    do {
      await setTimeout(200);
      info = await manager.consumers.info('orders', 'payments');
    } while (info.num_pending || info.num_ack_pending);
    console.log(`${info.delivered.stream_seq} ${info.delivered.consumer_seq}`);
  },
};

await roles[process.argv[2]]();
await nats.close();
