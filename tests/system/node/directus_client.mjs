// Creates items sequentially with Directus's SDK, and prints each result or error as JSON.
// Usage: node directus_client.mjs PORT CALLS
// CALLS is a JSON array of { collection, key, token }.
import { createDirectus, createItem, rest, staticToken, withOptions } from '@directus/sdk';

const [port, calls] = process.argv.slice(2);
const results = [];
for (const { collection, key, token } of JSON.parse(calls)) {
  const client = createDirectus(`http://127.0.0.1:${port}`).with(staticToken(token)).with(rest());
  const addKey = (options) => ({ ...options, headers: { ...options.headers, 'Idempotency-Key': key } });
  try {
    const item = await client.request(withOptions(createItem(collection, { amount: 100 }), addKey));
    results.push({ resolved: true, id: item.id ?? null });
  } catch (error) {
    results.push({ resolved: false, status: error.response.status, code: error.errors.code });
  }
}
console.log(JSON.stringify(results));
// The SDK does not read a body of an unknown type, and the open connection would keep the process alive.
process.exit();
