// A server that validates a form without saving it, and the clients of Laravel Precognition and Unpoly.
import { createReadStream } from 'node:fs';
import http from 'node:http';
import { createRequire } from 'node:module';
import { client } from 'laravel-precognition';

const unpoly = createRequire(import.meta.url).resolve('unpoly/unpoly.js');
const form = '<form method="post" action="/orders"><input name="email" value="a@example.com"></form>';
const page = `<!doctype html><script src="/unpoly.js"></script><main>${form}</main><script>
  async function validateAndSubmit(validationKey, submissionKey) {
    const statuses = [];
    const stopListening = up.on('up:request:loaded', ({ response }) => statuses.push(response.status));
    await up.validate('input', { headers: { 'Idempotency-Key': validationKey } });
    // Unpoly rejects the promise after an error status.
    await Promise.allSettled([up.submit('form', { headers: { 'Idempotency-Key': submissionKey }, history: false })]);
    stopListening();
    return statuses;
  }
</script>`;

export function server() {
  return http.createServer((request, response) => {
    const html = { 'Content-Type': 'text/html' };
    if (request.url === '/unpoly.js') {
      createReadStream(unpoly).pipe(response);
    } else if (request.method === 'GET') {
      response.writeHead(200, { ...html, 'Set-Cookie': 'session=0123456789abcdef' }).end(page);
    } else if (request.headers.precognition) {
      response.writeHead(204, { Precognition: 'true', 'Precognition-Success': 'true' }).end();
    } else {
      response.writeHead(request.headers['x-up-validate'] ? 200 : 201, html).end(`<main>${form}</main>`);
    }
  });
}

/** Returns the statuses of a validation and a submission by the client of Laravel Precognition. */
export async function validateAndSubmit(url, validationKey, submissionKey) {
  async function send(key, precognitive) {
    const headers = { Authorization: 'Bearer 0123456789abcdef', 'Idempotency-Key': key };
    const options = { headers, precognitive, onConflict: (response) => response };
    return (await client.post(`${url}/orders`, { email: 'a@example.com' }, options)).status;
  }
  return [await send(validationKey, true), await send(submissionKey, false)];
}
