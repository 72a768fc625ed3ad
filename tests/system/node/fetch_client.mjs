// Sends one POST with fetch() and prints the response as JSON. KEY is sent verbatim.
// Usage: node fetch_client.mjs URL KEY BODY
const [url, key, body] = process.argv.slice(2);
const response = await fetch(url, {
  method: 'POST',
  headers: { 'Idempotency-Key': key, 'Content-Type': 'application/json' },
  body,
});
console.log(JSON.stringify({
  status: response.status,
  headers: [...response.headers],
  body: await response.text(),
}));
