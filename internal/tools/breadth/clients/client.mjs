// The JavaScript client of the rows. go_client.go says what each call does.
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { connectFromEnv } from '../../../../clientsdk/js/dist/node.js';

const hugeService = 'checkout';
const largeRoom = 'Großer-Saal-大广间';
const viewChanges = 20;

const [call, name] = process.argv.slice(2);
const [n, renewMs] = process.argv.slice(4).map(Number);
const client = await connectFromEnv(call === 'presence' ? { owner: name } : {});

async function repeat(times, action) {
  for (let i = 0; i < times; i++) await action(i);
}

/** Resolves when the listener that subscribe gets has been called so many times. */
function awaitCalls(times, subscribe) {
  return new Promise((resolve) => {
    let calls = 0;
    subscribe(() => {
      calls++;
      if (calls === times) resolve();
    });
  });
}

const calls = {
  start: () => client.list({ service: 'tiny-0' }),
  lookup: () => client.list({ service: hugeService }),
  watch: () => awaitCalls(1, (listener) => client.watch({ service: hugeService }, listener)),
  register: (ttl = 3_600_000) => repeat(n, () => client.register({ service: name, address: '10.3.0.1', port: 80, ttl })),
  renew: () => sleep(renewMs),
  lock: () => repeat(n, () => client.lead(name, () => {})),
  send: () => repeat(n, (order) => client.send({ id: name }, { order, note: 'größer '.repeat(50) })),
  ping: () => repeat(n, (i) => client.request('POST', `/v1/leases/job-${i}/ping`)),

  async view() {
    const view = client.view(hugeService);
    await view.ready();

    await repeat(Math.min(n, viewChanges), async (i) => {
      await client.register({ service: hugeService, address: '10.3.0.1', port: 1024 + i });
      while (!view.addresses.includes(`10.3.0.1:${1024 + i}`)) await sleep(2);
    });
    view.close();
  },

  // Only this client has rooms, so it also enters the large one.
  async presence() {
    const people = Array.from({ length: n }, (_, i) => `Zoë-Ångström-山田-${String(i).padStart(6, '0')}@example.com`);
    await awaitCalls(n, (listener) => client.follow(people, listener));

    const room = await client.join(largeRoom);
    await awaitCalls(1, (listener) => room.on('change', listener));
  },

  async read() {
    const lease = await client.register({ id: name });
    await awaitCalls(n, (listener) => lease.on('message', listener));
  },
};
const preparations = { renew: () => calls.register(6000), read: calls.send };

await calls.start();
await preparations[call]?.();

console.log('prepared');
await once(process.stdin, 'data');
const ended = once(process.stdin, 'end');
await calls[call]();

console.log('done');
await ended;
await client.close();
