// Sends a text message and a binary message of BYTES bytes to a WebSocket echo server, and prints the result as JSON.
// Usage: node websocket_client.mjs URL BYTES (set NODE_EXTRA_CA_CERTS for an https URL)
import { createHash, randomBytes } from 'node:crypto';
import http from 'node:http';
import https from 'node:https';
import { BINARY, CLOSE, TEXT, acceptKey, frame, onFrames } from './websocket_frames.mjs';

const [url, bytes] = process.argv.slice(2);
const key = randomBytes(16).toString('base64');
const large = randomBytes(Number(bytes));
const digest = (data) => createHash('sha256').update(data).digest('hex');

const request = (url.startsWith('https:') ? https : http).get(url, {
  headers: { Connection: 'Upgrade', Upgrade: 'websocket', 'Sec-WebSocket-Key': key, 'Sec-WebSocket-Version': '13' },
});
request.on('response', (response) => {
  response.resume();
  console.log(JSON.stringify({ status: response.statusCode, upgrade: response.headers.upgrade ?? null }));
});
request.on('upgrade', (response, socket, head) => {
  const echoes = [];
  const send = (opcode, payload) => socket.write(frame(opcode, payload, { masked: true }));
  onFrames(socket, head, (opcode, payload) => {
    echoes.push([opcode, payload.length, digest(payload)]);
    if (echoes.length === 2) send(CLOSE, Buffer.from([3, 232]));
  });
  socket.on('end', () => {
    console.log(JSON.stringify({
      status: response.statusCode,
      accepted: response.headers['sec-websocket-accept'] === acceptKey(key),
      echoes,
      sent: [[TEXT, 6, digest('hällo')], [BINARY, large.length, digest(large)]],
    }));
    socket.end();
  });
  send(TEXT, Buffer.from('hällo'));
  send(BINARY, large);
});
