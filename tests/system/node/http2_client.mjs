// Sends requests concurrently on one HTTP/2 connection and prints the responses as a JSON array.
// Usage: node http2_client.mjs URL REQUESTS, where REQUESTS is a JSON array of {headers, body, trailers}
import { connect } from 'node:http2';

const session = connect(process.argv[2]);

function send({ headers, body, trailers }) {
  return new Promise((resolve, reject) => {
    const result = { interim: [], body: '', trailers: {} };
    const stream = session.request(headers, { endStream: body === undefined, waitForTrailers: Boolean(trailers) });
    stream.on('wantTrailers', () => stream.sendTrailers(trailers));
    stream.on('headers', (fields) => result.interim.push(fields));
    stream.on('response', (fields) => { result.headers = fields; });
    stream.on('trailers', (fields) => { result.trailers = fields; });
    stream.on('data', (chunk) => { result.body += chunk; });
    stream.on('error', reject);
    stream.on('close', () => resolve({ ...result, reset: stream.rstCode }));
    if (headers.expect) stream.on('continue', () => stream.end(body));
    else if (body !== undefined) stream.end(body);
  });
}

console.log(JSON.stringify(await Promise.all(JSON.parse(process.argv[3]).map(send))));
session.close();
