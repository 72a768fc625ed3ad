// A WebSocket echo server. It listens on a free port and prints the port number. Requests without Upgrade get 426.
import { createServer } from 'node:http';
import { CLOSE, acceptKey, frame, onFrames } from './websocket_frames.mjs';

const server = createServer((request, response) => {
  response.writeHead(426, { Upgrade: 'websocket', Connection: 'Upgrade' });
  response.end('speak websocket');
});
server.on('upgrade', (request, socket, head) => {
  socket.write(['HTTP/1.1 101 Switching Protocols', 'Upgrade: websocket', 'Connection: Upgrade',
    `Sec-WebSocket-Accept: ${acceptKey(request.headers['sec-websocket-key'])}`, '', ''].join('\r\n'));
  onFrames(socket, head, (opcode, payload) => {
    socket.write(frame(opcode, payload));
    if (opcode === CLOSE) socket.end();
  });
});
server.listen(0, '127.0.0.1', () => console.log(server.address().port));
