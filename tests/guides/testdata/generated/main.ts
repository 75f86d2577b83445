// Runs a lease, a lock and a message with openapi-fetch and the types that openapi-typescript generates.

import createClient from 'openapi-fetch';
import type { paths } from './api.js';

declare const process: { env: Record<string, string> };
const client = createClient<paths>({ baseUrl: process.env.ROLLCALL_ADDR });
const params = { path: { id: 'web-1' } };

function must<T>({ data, error }: { data?: T; error?: unknown }): T {
  if (data === undefined) throw new Error(JSON.stringify(error));
  return data;
}

function expect<T>(got: T, want: T) {
  if (JSON.stringify(got) !== JSON.stringify(want)) throw new Error(JSON.stringify({ got, want }));
}

async function leave({ id, epoch }: { id: string; epoch: number }) {
  expect(must(await client.DELETE('/v1/leases/{id}', { params: { path: { id }, query: { epoch } } })).cause, 'left');
}

async function runLease() {
  const lease = must(await client.PUT('/v1/leases/{id}', { params, body: { service: 'web', meta: { zone: 'a' } } }));
  for (const duplicate of [false, true]) {
    expect(must(await client.POST('/v1/leases/{id}/heartbeat', { params, body: { epoch: lease.epoch, seq: 1 } })).duplicate, duplicate);
  }
  // openapi-fetch does not follow the style of a parameter by itself.
  const querySerializer = { object: { style: 'form', explode: true } } as const;
  for (const [zone, count] of Object.entries({ a: 1, b: 0 })) {
    expect(must(await client.GET('/v1/alive', { params: { query: { 'meta.': { 'meta.zone': zone } } }, querySerializer })).count, count);
  }
  await leave(lease);
}

async function runLock() {
  const first = must(await client.POST('/v1/leases', { body: { lock: 'scheduler' } }));
  const { id, epoch, lock_state } = must(await client.POST('/v1/leases', { body: { lock: 'scheduler' } }));
  expect([first.lock_state, lock_state], ['held', 'waiting']);
  expect((await client.POST('/v1/leases', { body: { lock: 'scheduler', lock_try: true } })).error?.code, 'id_taken');
  await leave(first);
  expect(must(await client.GET('/v1/leases/{id}/lock', { params: { path: { id }, query: { epoch, wait_ms: 30000 } } })).lock_state, 'held');
}

async function runMessage() {
  for (const body of [{ a: 1 }, ['a'], 'a', false]) {
    must(await client.POST('/v1/mailboxes/{id}/messages', { params, body: { body } }));
    const { messages, next } = must(await client.GET('/v1/mailboxes/{id}/messages', { params }));
    expect<unknown>(messages[0].body, body);
    expect(must(await client.POST('/v1/mailboxes/{id}/ack', { params, body: { up_to: next } })).acked, 1);
  }
}

await runLease();
await runLock();
await runMessage();
