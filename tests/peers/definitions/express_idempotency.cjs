// An Express application that uses express-idempotency as described in the package's documentation.
const express = require('express');
const { idempotency, getSharedIdempotencyService } = require('express-idempotency');
const RedisAdapter = require('express-idempotency-redis-adapter').default;
const { forward, saveRawBody } = require('./forward.cjs');

const [port, upstream, redis] = process.argv.slice(2).map(Number);
const dataAdapter = new RedisAdapter({ connectionConfig: { url: `redis://127.0.0.1:${redis}` } });
const app = express();
app.use(express.json({ verify: saveRawBody }));
app.use(idempotency({ dataAdapter }));
app.post('/{*path}', async (request, response) => {
  const service = getSharedIdempotencyService();
  if (service.isHit(request)) return;
  try {
    const result = await forward(request, upstream);
    response.status(result.status).set(result.headers).send(result.body);
  } catch {
    await service.reportError(request);
    response.status(502).send('upstream failed');
  }
});
dataAdapter.connect().then(() => app.listen(port, '127.0.0.1'));
