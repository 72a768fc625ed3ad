// Starts an instance with the AWS SDK through a relay that loses the first response, and then repeats the client token
// with another access key. Usage: aws_client.mjs PROXY_PORT
import { once } from 'node:events';
import net from 'node:net';
import { EC2Client, RunInstancesCommand } from '@aws-sdk/client-ec2';

let sent = '';
let connections = 0;
const relay = net.createServer((client) => {
  const proxy = net.connect(Number(process.argv[2]), '127.0.0.1');
  client.on('data', (data) => { sent += data; }).pipe(proxy);
  if (connections++ > 0) proxy.pipe(client);
  else proxy.once('data', () => client.resetAndDestroy());
  for (const socket of [client, proxy]) socket.on('error', () => {});
});
await once(relay.listen(0, '127.0.0.1'), 'listening');

const run = (accessKeyId, ClientToken) => new EC2Client({
  region: 'us-east-1', endpoint: `http://127.0.0.1:${relay.address().port}/pay`,
  credentials: { accessKeyId, secretAccessKey: 'secret' },
}).send(new RunInstancesCommand({ ImageId: 'ami-1', MinCount: 1, MaxCount: 1, ClientToken }));

const result = await run('AKIAFIRST');
const signatures = new Set(sent.match(/Signature=\w+/g)).size;
const other = await run('AKIAOTHER', sent.match(/ClientToken=([\w-]{36})/)[1]).catch((error) => error);
console.log(JSON.stringify({
  reservation: result.ReservationId, attempts: result.$metadata.attempts, signatures,
  other_account: other.$response?.statusCode,
}));
process.exit(0);
