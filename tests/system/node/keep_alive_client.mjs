// Sends COUNT requests through a keep-alive http.Agent and another COUNT with fetch(). Prints the statuses, the bodies
// and the number of sockets that the agent opened as JSON.
// Usage: node keep_alive_client.mjs URL COUNT
import http from 'node:http';

const [url, count] = process.argv.slice(2);
const agent = new http.Agent({ keepAlive: true, maxSockets: 2 });
const sockets = new Set();

const post = (number) => new Promise((resolve, reject) => {
  const options = { agent, method: 'POST', headers: { 'Content-Type': 'text/plain' } };
  const request = http.request(url, options, (response) => {
    sockets.add(response.socket.localPort);
    let body = '';
    response.setEncoding('utf8');
    response.on('data', (chunk) => { body += chunk; });
    response.on('end', () => resolve([response.statusCode, body]));
    response.on('error', reject);
  });
  request.on('error', reject);
  // Node.js uses chunked encoding because no Content-Length is set.
  request.write(`number `);
  request.end(String(number));
});

const numbers = Array.from({ length: Number(count) }, (_, index) => index);
const byAgent = await Promise.all(numbers.map(post));
agent.destroy();
const byFetch = await Promise.all(numbers.map(async (number) => {
  const response = await fetch(url, { method: 'POST', body: `number ${number}` });
  return [response.status, await response.text()];
}));
console.log(JSON.stringify({ sockets: sockets.size, byAgent, byFetch }));
