import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { connectFromEnv } from '@rollcall/client/node';

test('each raw PUT has its own idempotency key, which its retry repeats', async (t) => {
  const keys = [];
  const server = createServer((request, response) => {
    if (request.method === 'PUT' && keys.push(request.headers['idempotency-key']) === 1) request.socket.destroy();
    else response.end();
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = await connectFromEnv({ addr: `127.0.0.1:${server.address().port}`, onRetry: () => undefined });
  t.after(() => client.close().then(() => server.close()));
  await client.request('PUT', '/v1/leases/a');
  await client.request('PUT', '/v1/leases/a');
  await client.request('PUT', '/v1/leases/a', { headers: { 'Idempotency-Key': 'mine' } });
  assert.deepEqual(keys, [keys[0], keys[0], keys[2], 'mine']);
  assert.notEqual(keys[0], keys[2]);
});
