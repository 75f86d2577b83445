// What the cluster learns when a process with a client from connectFromEnv ends without close.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { after, describe, test } from 'node:test';
import { connectFromEnv } from '@rollcall/client/node';
import { becomes, longTTL, namespace } from './fixture.js';
import { findFreeAddress, startCluster, startDev, startProgram } from './nodes.js';

const [plain, [secured]] = await Promise.all([startDev(longTTL), startCluster({ secured: true, flags: [longTTL] })]);
after(() => Promise.all([plain.kill(), secured.kill()]));

const prelude = `import { connectFromEnv, Failure } from '@rollcall/client/node';
  const client = await connectFromEnv();
  const register = (count, via = client) => Promise.all(Array.from({ length: count }, () => via.register({ service: 'web' })));
  const bug = () => { throw new RangeError('a bug') };`;
const uncaught = 'uncaught exception: RangeError';

/** Starts a program in a new namespace. ends counts the ends of its leases by their reason, or else their cause. */
async function run(t, node, code, { addr = node.url, flags = [] } = {}) {
  const ns = namespace();
  const token = node.admin?.token ?? '';
  const observer = await connectFromEnv({ addr: node.url, ns, token });
  t.after(() => observer.close());

  const ends = {};
  await new Promise((watching) => observer.watch({}, ({ certificate }) => {
    if (!certificate) return watching();
    const why = certificate.reason?.replace(/ at \S+/, '') ?? certificate.cause;
    ends[why] = (ends[why] ?? 0) + 1;
  }));

  const variables = { ROLLCALL_ADDR: addr, ROLLCALL_NS: ns, ROLLCALL_TOKEN: token };
  const child = startProgram(process.execPath, [...flags, '--input-type=module', '-e', prelude + code], variables);
  t.after(() => child.kill('SIGKILL'));
  const exited = once(child, 'exit').then(([status, signal]) => signal ?? status);
  return { observer, ends, child, exited };
}

describe('a crash', () => {
  for (const [name, code, want, status = 1] of [
    ['an exception', 'await register(3); setTimeout(bug)', { [uncaught]: 3 }],
    ['a rejection', 'await register(3); Promise.resolve().then(bug)', { 'unhandled rejection: RangeError': 3 }],
    ['process.exit', 'await register(3); process.exit(3)', { 'exit code 3': 3 }, 3],
    ['500 leases', 'await register(500); setTimeout(bug)', { [uncaught]: 500 }],
    ['two clients', 'await register(2); await register(2, await connectFromEnv()); setTimeout(bug)', { [uncaught]: 4 }],
    ['a write under way', 'await register(3); client.list(); process.nextTick(() => process.nextTick(bug)); await new Promise(() => {})', { [uncaught]: 3 }],
  ]) {
    test(`ends every lease as failed over TLS: ${name}`, async (t) => {
      const { ends, exited } = await run(t, secured, code);
      assert.equal(await exited, status);
      await becomes(() => ends, want);
    });
  }

  test('is reported without a session in plain text', async (t) => {
    const { ends, exited } = await run(t, plain, "await register(3); client.socket.drop('the test says so'); process.exit(1)");
    assert.equal(await exited, 1);
    await becomes(() => ends, { 'exit code 1': 3 });
  });

  test('ends the child of a lock, and leaves the lock to expire', async (t) => {
    const { observer, ends, exited } = await run(t, secured, `await client.lead('job', async (parent) => {
      await client.register({ parent });
      await new Promise(() => setTimeout(bug));
    })`);
    assert.equal(await exited, 1);
    await becomes(() => ends, { [uncaught]: 1 });
    assert.equal((await observer.request('GET', '/v1/locks/job')).body.holders.length, 1);
  });

  test('is reported without a session, past a dead node, a silent one and another cluster', async (t) => {
    const silent = createServer().listen(0, '127.0.0.1');
    await once(silent, 'listening');
    t.after(() => silent.close());

    const [stranger] = await startCluster({ secured: true });
    t.after(() => stranger.kill());

    const addr = [await findFreeAddress(), `127.0.0.1:${silent.address().port}`, stranger.address, secured.address].join();
    const code = `await client.register({ id: 'web:1@a+b' });
      client.socket.drop('the test says so');
      await new Promise(() => process.nextTick(() => { throw new Failure('1 + 1 & more?') }))`;
    const { ends, exited } = await run(t, secured, code, { addr });
    assert.equal(await exited, 1);
    await becomes(() => ends, { 'uncaught exception: 1 + 1 & more?': 1 });
  });

  test('is reported by a process that may not start threads', async (t) => {
    const permission = process.allowedNodeEnvironmentFlags.has('--permission') ? '--permission' : '--experimental-permission';
    const flags = [permission, '--allow-fs-read=*', '--allow-net'].filter((flag) => process.allowedNodeEnvironmentFlags.has(flag));
    const { ends, exited } = await run(t, secured, 'await register(3); setTimeout(bug)', { flags });
    assert.equal(await exited, 1);
    await becomes(() => ends, { [uncaught]: 3 });
  });

  test('does not fail a lease that was leaving', async (t) => {
    const { ends, exited } = await run(t, secured, 'const [lease] = await register(2); lease.leave(); process.exit(1)');
    assert.equal(await exited, 1);
    await becomes(() => ends, { left: 1, 'exit code 1': 1 });
  });

  test('ends the process although its node is frozen', async (t) => {
    t.after(() => secured.process.kill('SIGCONT'));
    const { exited } = await run(t, secured, `await register(1); process.kill(${secured.process.pid}, 'SIGSTOP'); setTimeout(bug)`);
    assert.equal(await exited, 1);
  });

  for (const status of [0, 130, 143]) {
    test(`is not what the exit code ${status} means`, async (t) => {
      const { observer, exited } = await run(t, plain, `await register(1); process.exit(${status})`);
      assert.equal(await exited, status);
      assert.equal((await observer.list()).length, 1);
    });
  }
});
