// An ordinary Express service. Usage: node express_shop.mjs HOST PORT. Prints the port number.
// POST /orders creates an order. For the order_id "lost", it then closes the connection without a response.
import express from 'express';
import { CLOSE, acceptKey, frame, onFrames } from './websocket_frames.mjs';

const orders = [];
const app = express();
app.post('/orders', express.json(), (request, response) => {
  const order = { id: orders.length + 1, order_id: request.body.order_id, cookie: request.headers.cookie };
  orders.push(order);
  if (order.order_id === 'lost') return request.socket.destroy();
  response.status(201).json(order);
});
app.get('/orders', (request, response) => response.json(orders));
app.put('/files/:name', (request, response) => {
  let bytes = 0;
  request.on('data', (data) => { bytes += data.length; }).on('end', () => response.json({ bytes }));
});

const server = app.listen(Number(process.argv[3]), process.argv[2], (error) => {
  if (error) throw error;
  console.log(server.address().port);
});
server.on('upgrade', (request, socket, head) => {
  socket.write(['HTTP/1.1 101 Switching Protocols', 'Upgrade: websocket', 'Connection: Upgrade',
    `Sec-WebSocket-Accept: ${acceptKey(request.headers['sec-websocket-key'])}`, '', ''].join('\r\n'));
  onFrames(socket, head, (opcode, payload) => {
    socket.write(frame(opcode, payload));
    if (opcode === CLOSE) socket.end();
  });
});
