// Minimal WebSocket framing (RFC 6455) for the echo tests. Fragmentation and extensions are not supported.
import { createHash, randomBytes } from 'node:crypto';

export const acceptKey = (key) =>
  createHash('sha1').update(`${key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`).digest('base64');

export const TEXT = 1;
export const BINARY = 2;
export const CLOSE = 8;

export function frame(opcode, payload, { masked = false } = {}) {
  const bit = masked ? 0x80 : 0;
  let head;
  if (payload.length < 126) {
    head = Buffer.from([0x80 | opcode, bit | payload.length]);
  } else if (payload.length < 65536) {
    head = Buffer.from([0x80 | opcode, bit | 126, 0, 0]);
    head.writeUInt16BE(payload.length, 2);
  } else {
    head = Buffer.alloc(10);
    head[0] = 0x80 | opcode;
    head[1] = bit | 127;
    head.writeBigUInt64BE(BigInt(payload.length), 2);
  }
  if (!masked) return Buffer.concat([head, payload]);
  const mask = randomBytes(4);
  return Buffer.concat([head, mask, payload.map((byte, index) => byte ^ mask[index % 4])]);
}

/** Calls `visit(opcode, payload)` for each complete frame. `head` holds the bytes that arrived with the handshake. */
export function onFrames(socket, head, visit) {
  let buffer = Buffer.alloc(0);
  const onData = (chunk) => {
    buffer = Buffer.concat([buffer, chunk]);
    for (;;) {
      if (buffer.length < 2) return;
      let length = buffer[1] & 0x7f;
      let offset = 2;
      if (length === 126) {
        if (buffer.length < 4) return;
        length = buffer.readUInt16BE(2);
        offset = 4;
      } else if (length === 127) {
        if (buffer.length < 10) return;
        length = Number(buffer.readBigUInt64BE(2));
        offset = 10;
      }
      const masked = (buffer[1] & 0x80) !== 0;
      const start = offset + (masked ? 4 : 0);
      if (buffer.length < start + length) return;
      let payload = buffer.subarray(start, start + length);
      if (masked) {
        const mask = buffer.subarray(offset, start);
        payload = payload.map((byte, index) => byte ^ mask[index % 4]);
      }
      visit(buffer[0] & 0x0f, Buffer.from(payload));
      buffer = buffer.subarray(start + length);
    }
  };
  socket.on('data', onData);
  if (head.length > 0) onData(head);
}
