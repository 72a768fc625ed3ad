// A NestJS application that uses @node-idempotency/nestjs as described in the package's documentation.
// The decorators are called as functions because this file is not TypeScript.
require('reflect-metadata');
const { Controller, HttpException, Module, Post, Req, Res, StreamableFile } = require('@nestjs/common');
const { NestFactory } = require('@nestjs/core');
const { Idempotent, NodeIdempotencyModule } = require('@node-idempotency/nestjs');
const { json } = require('express');
const { forward, saveRawBody } = require('./forward.cjs');

const [port, upstream, redis] = process.argv.slice(2).map(Number);

class Payments {
  async pay(request, response) {
    const result = await forward(request, upstream).catch(() => { throw new HttpException('upstream failed', 502); });
    response.status(result.status).set(result.headers);
    return Buffer.isBuffer(result.body) ? new StreamableFile(result.body) : result.body;
  }
}
const pay = Object.getOwnPropertyDescriptor(Payments.prototype, 'pay');
Post('*')(Payments.prototype, 'pay', pay);
Idempotent({})(Payments.prototype, 'pay', pay);
Req()(Payments.prototype, 'pay', 0);
Res({ passthrough: true })(Payments.prototype, 'pay', 1);
Controller()(Payments);

class App {}
const storage = { adapter: 'redis', options: { url: `redis://127.0.0.1:${redis}` } };
Module({ imports: [NodeIdempotencyModule.forRootAsync({ storage })], controllers: [Payments] })(App);

NestFactory.create(App, { bodyParser: false, logger: ['error'] }).then((app) => {
  app.use(json({ verify: saveRawBody }));
  return app.listen(port, '127.0.0.1');
});
