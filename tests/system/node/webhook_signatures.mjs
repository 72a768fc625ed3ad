// Signs and verifies webhooks with the vendors' libraries. POST /sign returns the headers of a message, and
// POST /verify returns whether the library accepts a message. Both take their arguments as JSON.

import { createHmac } from "node:crypto";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import * as github from "@octokit/webhooks-methods";
import { Paddle, WebhooksValidator } from "@paddle/paddle-node-sdk";
import "@shopify/shopify-api/adapters/node";
import { ApiVersion, shopifyApi } from "@shopify/shopify-api";
import { createSHA256HMAC } from "@shopify/shopify-api/runtime";
import { Webhook } from "standardwebhooks";
import Stripe from "stripe";
import { Webhook as Svix } from "svix";

// The default of 5 seconds would make the tests depend on the speed of the machine.
WebhooksValidator.MAX_VALID_TIME_DIFFERENCE = 300;

const shopify = (apiSecretKey) =>
  shopifyApi({ apiKey: "key", apiSecretKey, hostName: "localhost", apiVersion: ApiVersion.January25,
               logger: { log() {} } });

const schemes = {
  "standard-webhooks": {
    sign: ({ secret, id, timestamp, body }) => ({
      "webhook-id": id,
      "webhook-timestamp": String(timestamp),
      "webhook-signature": new Webhook(secret).sign(id, new Date(timestamp * 1000), body),
    }),
    verify: ({ secret, headers, body }) => Boolean(new Webhook(secret).verify(body, headers)),
  },
  svix: {
    sign: ({ secret, id, timestamp, body }) => ({
      "svix-id": id,
      "svix-timestamp": String(timestamp),
      "svix-signature": new Svix(secret).sign(id, new Date(timestamp * 1000), body),
    }),
    verify({ secret, headers, body }) {
      new Svix(secret).verify(body, headers); // It returns nothing, and throws if it rejects the message.
      return true;
    },
  },
  paddle: {
    // Paddle's library cannot sign.
    sign: ({ secret, timestamp, body }) => ({
      "paddle-signature":
        `ts=${timestamp};h1=${createHmac("sha256", secret).update(`${timestamp}:${body}`).digest("hex")}`,
    }),
    verify: ({ secret, headers, body }) =>
      new Paddle("key").webhooks.isSignatureValid(body, secret, headers["paddle-signature"]),
  },
  stripe: {
    sign: ({ secret, timestamp, body }) => ({
      "stripe-signature": Stripe.webhooks.generateTestHeaderString({ payload: body, secret, timestamp }),
    }),
    verify: ({ secret, headers, body }) =>
      Boolean(Stripe.webhooks.constructEvent(body, headers["stripe-signature"], secret)),
  },
  github: {
    sign: async ({ secret, id, body }) => ({
      "x-github-delivery": id,
      "x-hub-signature-256": await github.sign(secret, body),
    }),
    verify: ({ secret, headers, body }) => github.verify(secret, body, headers["x-hub-signature-256"]),
  },
  shopify: {
    sign: async ({ secret, id, body }) => ({
      "x-shopify-api-version": ApiVersion.January25,
      "x-shopify-shop-domain": "example.myshopify.com",
      "x-shopify-topic": "orders/paid",
      "x-shopify-webhook-id": id,
      "x-shopify-hmac-sha256": await createSHA256HMAC(secret, body),
    }),
    verify: async ({ secret, headers, body }) =>
      (await shopify(secret).webhooks.validate({ rawBody: body, rawRequest: { headers, method: "POST", url: "/" } }))
        .valid,
  },
};

const server = createServer(async (request, response) => {
  const message = await json(request);
  try {
    response.end(JSON.stringify(await schemes[message.scheme][request.url.slice(1)](message)));
  } catch (error) {
    response.end(JSON.stringify(error.message));
  }
});
server.listen(0, "127.0.0.1", () => console.log(server.address().port));
