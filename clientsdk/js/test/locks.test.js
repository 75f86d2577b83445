import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import os from 'node:os';
import { after, describe, test } from 'node:test';
import WebSocket from 'ws';
import { backend, becomes, client, longTTL, namespace } from './fixture.js';
import { eventually, runCommand, scratch, startCluster, startDev, startProgram } from './nodes.js';

const node = await startDev(longTTL);
const ttl = 120_000; // no test waits for it
const over = once(node.process, 'exit'); // ends the holders of a test that has failed
const never = () => assert.fail('the function ran');
const stopped = ({ signal }) => signal.aborted || once(signal, 'abort');

/** Returns a client in a new namespace, and an operator's view of its lock `job`. */
async function setUp(t) {
  const ns = namespace();
  const state = () => node.request('GET', `/v1/locks/job?ns=${ns}`);
  const queued = (n) => becomes(async () => (await state()).waiting, n);
  const evict = ({ id }) => node.request('DELETE', `/v1/leases/${id}?evict=true&ns=${ns}`);
  return { ns, me: await client(t, node.url, { ns }), state, queued, evict };
}

/** Holds a lock until end is called, which returns the promise of lead. */
function take(me, options, name = 'job') {
  return new Promise((resolve, reject) => {
    const led = me.lead(name, (lock) => Promise.race([over, new Promise((finish) => resolve({ lock, end: () => (finish(), led) }))]), { ttl, ...options });
    led.catch(reject);
  });
}

describe('lead', { concurrency: 6 }, () => {
  test('runs in the order of arrival, and settles like the function', async (t) => {
    const { me, state, queued } = await setUp(t);
    const { lock, end } = await take(me, { address: '10.0.0.9', meta: { a: 'b' } });
    const [{ id, epoch, address, meta }] = (await state()).holders;
    assert.deepEqual([id, epoch, address, meta], [lock.id, lock.epoch, '10.0.0.9', { a: 'b' }]);
    assert(Number.isSafeInteger(epoch));
    let turns = 0;
    const waiters = [0, 1, 2].map(() => me.lead('job', () => turns++, { ttl }));
    await queued(3);
    assert.deepEqual([(await me.list()).length, turns, lock.held], [4, 0, true]);
    await end();
    assert.deepEqual([await Promise.all(waiters), lock.held], [[0, 1, 2], false]);
    await assert.rejects(me.lead('job', never), /the function ran/);
    await becomes(() => me.list(), []);
  });

  test('any text names a lock, under the key that all clients compute', async (t) => {
    const { me } = await setUp(t);
    const name = 'orders/42 é';
    const { lock, end } = await take(me, { meta: { a: 'b' } }, name);
    const [{ meta }] = await me.list({ prefix: 'orders_42_~deb1b46a6c732a97:' });
    assert.deepEqual([lock.name, meta], [name, { a: 'b', lock_name: name }]);
    await assert.rejects(me.lead(name, never, { wait: 0 }), { code: 'locked', message: /orders\/42 é/ });
    for (const other of ['orders/42 è', '..', 'x'.repeat(255), '🔒']) await me.lead(other, () => {}, { wait: 0 });
    for (const bad of ['a\n', '\x85', '\ud800', 'é'.repeat(128)]) await assert.rejects(me.lead(bad, never), TypeError);
    await Promise.all([me.lead(name, () => {}), end()]);
  });

  test('an exception is a failure, unless the signal has caused it', async (t) => {
    const { me } = await setUp(t);
    const ends = [];
    await new Promise((watching) => me.watch({ prefix: 'job:' }, ({ certificate }) => (certificate ? ends.push(certificate.failed && certificate.reason) : watching())));
    for (const run of [never, ({ signal }) => signal.throwIfAborted(), ({ signal }) => once(process, 'never', { signal })]) {
      const cancel = new AbortController();
      await assert.rejects(me.lead('job', (lock) => (cancel.abort('enough'), run(lock)), { ttl, signal: cancel.signal }));
    }
    await becomes(() => ends.map((reason) => reason?.split(' ')[0]), ['AssertionError', undefined, undefined]);
  });

  test('after a restore, a waiter joins again behind the former holder', async (t) => {
    const [own] = await startCluster();
    t.after(() => own.kill());
    const me = await client(t, own.url);
    const state = () => own.request('GET', '/v1/locks/job');
    await runCommand('cluster', 'backup', `${scratch}/locks.backup`, '--addr', own.url);
    const { lock, end } = await take(me);
    const waiter = me.lead('job', ({ epoch }) => epoch > lock.epoch && !lock.held, { ttl });
    const before = await eventually(async () => (await state()).waiters[0].id);
    await runCommand('cluster', 'restore', '--yes', `${scratch}/locks.backup`, '--addr', own.url);
    await becomes(async () => (await state()).waiters.map(({ id }) => id === before), [false]);
    await Promise.allSettled([end()]);
    assert(await waiter);
  });

  test('limit, wait and signal decide who runs', async (t) => {
    const { me, queued } = await setUp(t);
    const cancel = new AbortController();
    const options = { ttl, limit: 2, signal: cancel.signal };
    const holders = [await take(me, options), await take(me, { ...options, wait: 0 })];
    for (const wait of [0, 500]) await eventually(() => assert.rejects(me.lead('job', never, { ...options, wait }), { code: 'locked', message: wait ? /after 500 ms/ : /job/ }));
    const waiter = me.lead('job', never, options);
    await queued(1);
    cancel.abort(new Error('enough'));
    assert.equal(holders[0].lock.signal.reason.message, 'enough');
    await assert.rejects(waiter, /enough/);
    await queued(0);
    for (const { end } of holders) await end();
  });

  test('lead waits for minHold', async (t) => {
    const { me } = await setUp(t);
    const began = performance.now();
    assert.equal(await me.lead('job', () => 7, { ttl, minHold: 500 }), 7);
    assert(performance.now() - began > 480); // the uptime has steps of 10 ms
  });

  test('minHold outlasts a failure and the signal, but not close', async (t) => {
    const { me, state } = await setUp(t);
    const cancel = new AbortController();
    await assert.rejects(me.lead('job', () => (cancel.abort(), never()), { ttl, minHold: ttl, signal: cancel.signal }), /the function ran/);
    me.network.socket.cut();
    await becomes(async () => (await state()).holders[0].seq > 0, true);
    await me.close();
    await becomes(async () => (await state()).holders, []);
  });

  test('a child ends with the lock, for good', async (t) => {
    const { me, evict } = await setUp(t);
    for (const evicted of [false, true]) {
      const { lock, end } = await take(me);
      const child = await me.register({ service: 'web', parent: lock });
      assert.deepEqual((await me.list({ prefix: `${lock.id}.` }))[0].parent, { id: lock.id, epoch: lock.epoch });
      await (evicted ? evict(lock) : end());
      await becomes(() => child.state, 'disconnected');
      await assert.rejects(me.register({ parent: lock }), { code: 'lease_ended' });
      await Promise.allSettled([end()]);
    }
    await assert.rejects(me.register({ parent: 'job' }), TypeError);
    assert.deepEqual([await me.list(), me.errors], [[], []]);
  });

  test('refuses only a call that would wait for its caller', async (t) => {
    const [{ me, ns }, elsewhere] = [await setUp(t), await setUp(t)];
    const job = (run, limit, by = me) => () => by.lead('job', run, { ttl, limit });
    const twin = await client(t, node.url, { ns });
    for (const nested of [job(job(never)), job(job(never, 2)), job(job(never, 1, twin)), job(job(job(never, 2), 2), 2), job(() => me.lead('other', job(never)))]) {
      await assert.rejects(nested, { code: 'locked', message: /not reentrant/ });
    }
    await job(job(() => {}, 2), 2)();
    await job(job(() => {}, 1, elsewhere.me))();
    const first = job(() => ({ next: first.then(job(() => 7)) }))();
    assert.equal(await (await first).next, 7);
  });

  test('tracks the promises of the process only while a function runs', async (t) => {
    const program = `import { executionAsyncId } from 'node:async_hooks'; import { connectFromEnv } from '@rollcall/client/node';
      const client = await connectFromEnv();
      const nested = () => client.lead('job', async () => (await client.lead('other', () => {}), client.lead('job', () => {}))).catch(({ code }) => code);
      const codes = [await nested(), await nested()];
      await client.close();
      await new Promise(setImmediate);
      const before = executionAsyncId(); // a tracked promise has its own
      await null;
      process.exitCode = codes.join() === 'locked,locked' && executionAsyncId() === before ? 0 : 3;`;
    const child = startProgram(process.execPath, ['--input-type=module', '-e', program], { ROLLCALL_ADDR: node.url, ROLLCALL_NS: namespace() });
    t.after(() => child.kill('SIGKILL'));
    assert.deepEqual(await once(child, 'exit'), [0, null]);
  });

  test('refuses bad arguments and tickets', async (t) => {
    const { me } = await setUp(t);
    for (const args of [['', never], ['job'], ['job', never, { health: true }], ['job', never, { min_hold: 1 }]]) await assert.rejects(me.lead(...args), TypeError);
    for (const options of [{ wait: -1 }, { minHold: '30s' }, { maxHold: NaN }, { stopMargin: null }, { ttl, stopMargin: ttl / 2 + 1 }]) await assert.rejects(me.lead('job', never, options), { name: 'RangeError', message: / ms/ });
    await assert.rejects(me.lead('job', never, { limit: 1001 }), { code: 'invalid_request' });
    await assert.rejects(me.lead('job', never, { ttl: 10 }), /ttl_ms/);
    const { ticket } = await backend(node);
    const ann = await client(t, node.url, { getTicket: () => ticket('ann') });
    await assert.rejects(ann.lead('job', never), /a ticket cannot take locks/);
  });

  test('an eviction fails a waiter, and blocks the lock until the holder has stopped', async (t) => {
    const { me, state, queued, evict } = await setUp(t);
    const { lock, end } = await take(me);
    const waiters = [assert.rejects(me.lead('job', never, { ttl }), { code: 'evicted' }), me.lead('job', () => {}, { ttl })];
    await queued(2);
    await evict((await state()).waiters[0]);
    await evict(lock);
    await stopped(lock);
    assert.equal((await state()).blocked.length, 1);
    await assert.rejects(end(), { code: 'lock_lost' });
    await Promise.all(waiters);
  });

  test('a waiter that has expired joins the queue again', async (t) => {
    const { me, ns, queued } = await setUp(t);
    const [{ end }, other] = [await take(me), await client(t, node.url, { ns })];
    const waiter = other.lead('job', () => {}, { ttl: 2000 });
    await queued(1);
    other.network.down = true;
    await queued(0);
    other.network.down = false;
    await Promise.all([end(), waiter]);
  });

  test('a closed client renews until the function ends, also on a new socket', async (t) => {
    const { me, state } = await setUp(t);
    const { lock, end } = await take(me);
    await me.close();
    assert.equal(lock.held, false);
    me.network.socket.cut();
    await becomes(async () => (await state()).holders[0].seq > 0, true);
    await assert.rejects(end(), { code: 'lock_lost' });
    await becomes(async () => (await state()).holders, []);
    await assert.rejects(me.lead('job', never), { code: 'closed' });
  });

  test('a waiter keeps the process alive until close', async (t) => {
    const { me, ns, queued } = await setUp(t);
    const { end } = await take(me);
    const program = `import { connect } from '@rollcall/client'; import WebSocket from 'ws';
      const client = await connect('${node.url}', { WebSocket, ns: '${ns}' });
      process.once('SIGTERM', () => client.close());
      await client.lead('job', () => {}, { ttl: ${ttl * 2} }).catch(({ code }) => (process.exitCode = code === 'closed' ? 7 : 1));`;
    const child = startProgram(process.execPath, ['--input-type=module', '-e', program]);
    await queued(1);
    child.kill();
    assert.deepEqual(await once(child, 'exit'), [7, null]);
    await queued(0);
    await end();
  });

  for (const [why, options] of Object.entries({ maxHold: { maxHold: 300 }, 'returned false': { health: () => false }, hangs: { health: () => new Promise(() => {}) } })) {
    test(`hung work loses the lock: ${why}`, async (t) => {
      const { me } = await setUp(t);
      const { lock, end } = await take(me, { ttl: 3000, ...options });
      assert.equal(await me.lead('job', () => lock.held), false);
      await assert.rejects(end(), { code: 'lock_lost', message: new RegExp(`${why}|no renewal|expired`) }); // the others on a stalled machine
    });
  }

  test('a short failure of the health check is tolerated', async (t) => {
    const { me, state } = await setUp(t);
    let checks = 0;
    const { end } = await take(me, { health: () => assert(++checks > 1) });
    me.network.socket.cut();
    await becomes(async () => (await state()).holders[0].seq > 0, true);
    await end();
  });

  test('a duplicate is no renewal', async (t) => {
    class Duplicates extends WebSocket {
      emit(name, data, ...rest) {
        return super.emit(name, name === 'message' ? String(data).replace('"duplicate":false', '"duplicate":true') : data, ...rest);
      }
    }
    const me = await client(t, node.url, { ns: namespace(), WebSocket: Duplicates });
    await assert.rejects(me.lead('job', stopped, { ttl: 3000, maxHold: 10_000 }), /no renewal was acknowledged|expired/);
  });

  test('a client waits for more locks than it has watches', async (t) => {
    const { me } = await setUp(t);
    const names = Array.from({ length: 120 }, (_, i) => `shard-${i}`);
    const holders = await Promise.all(names.map((name) => take(me, {}, name)));
    const waiters = names.map((name) => me.lead(name, () => name, { ttl }));
    await becomes(async () => (await me.count('')).leases, 240);
    await Promise.all(holders.map(({ end }) => end()));
    assert.deepEqual([await Promise.all(waiters), me.errors], [names, []]);
  });

  test("the README's example runs on a secured cluster with the token of the guide", async (t) => {
    const [secured] = await startCluster({ secured: true });
    t.after(() => secured.kill());
    const { token } = await secured.request('POST', '/v1/tokens', { name: 'scheduler', role: 'service', namespaces: ['default'], ids: ['scheduler:*'], services: ['scheduler'] });
    class Trusting extends WebSocket {
      constructor(url, protocol) {
        super(url, protocol, { ca: secured.admin.ca });
      }
    }
    const me = await client(t, secured.url, { token, WebSocket: Trusting });
    await assert.rejects(me.lead('other', never), { code: 'forbidden' });
    await assert.rejects(client(t, secured.url, { WebSocket: Trusting }), { code: 'unauthenticated', message: /the option token/ });
    const { lock, end } = await take(me, {}, 'scheduler');
    await me.register({ service: 'scheduler', parent: lock });
    const [, example] = /## Locks\s+```js(.*?)```/s.exec(readFileSync('node_modules/@rollcall/client/README.md', 'utf8'));
    const led = new Function('client', 'work', `return (async () => {${example}})()`)(me, () => void me.close());
    await becomes(async () => (await secured.request('GET', '/v1/locks/scheduler')).waiting, 1);
    await Promise.all([end(), assert.rejects(led, { code: 'lock_lost' })]);
  });
});

describe("a holder's clock", () => {
  after(() => node.kill());
  const hasUptime = process.platform === 'linux';
  const step = (t, clock, method, by, read = clock[method].bind(clock)) => t.mock.method(clock, method, () => read() + by).mock;

  test('shows a pause or a sleep before any timer runs, and for good', async (t) => {
    const { me } = await setUp(t);
    for (const jump of [[performance, 'now', ttl], hasUptime ? [os, 'uptime', ttl / 1000] : [Date, 'now', ttl]]) {
      for (const read of [(lock) => assert(!lock.held), ({ signal }) => assert(signal.aborted), ({ signal }) => assert.throws(() => signal.throwIfAborted())]) {
        const { lock, end } = await take(me);
        const mock = step(t, ...jump);
        read(lock);
        mock.restore();
        await assert.rejects(end(), { code: 'lock_lost' });
      }
    }
  });

  test('ignores a step forward of the wall clock', { skip: !hasUptime }, async (t) => {
    const { me } = await setUp(t);
    await me.lead('job', () => step(t, Date, 'now', 3_600_000));
  });

  test('a silent node is noticed after a step back of the wall clock', async (t) => {
    const { me } = await setUp(t);
    const lease = await me.register({ ttl: 1500 });
    step(t, Date, 'now', -3_600_000);
    me.network.socket.dead = true;
    await becomes(() => [me.network.sockets.length > 1, lease.state], [true, 'connected']);
  });
});
