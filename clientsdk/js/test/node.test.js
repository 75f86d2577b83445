// The entry point for Node.js, and what a backend does with it.

import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { connectFromEnv, signTicket } from '@rollcall/client/node';
import { becomes, client, longTTL, namespace, record } from './fixture.js';
import { eventually, findFreeAddress, runCommand, scratch, startCluster, startDev } from './nodes.js';

for (const name of Object.keys(process.env)) if (name.startsWith('ROLLCALL_')) delete process.env[name];
const [dev, [secured]] = await Promise.all([startDev(longTTL), startCluster({ secured: true, flags: [longTTL] })]);
after(() => Promise.all([dev.kill(), secured.kill()]));
const web = { service: 'web', address: '10.0.0.9', port: 80, ttl: 120_000 };

/** Returns a client for variables such as {NS: 'shop'}. */
async function fromEnv(t, variables, options) {
  for (const [name, value] of Object.entries(variables)) process.env[`ROLLCALL_${name}`] = value;
  const connecting = connectFromEnv(options);
  for (const name of Object.keys(variables)) delete process.env[`ROLLCALL_${name}`];
  const me = await connecting;
  t.after(() => me.close());
  return Object.assign(me, { errors: record(me, 'error') });
}

function save(content) {
  const path = `${scratch}/${namespace()}`;
  writeFileSync(path, content, { mode: 0o600 });
  return path;
}

/** Returns a client of two fake nodes. script(response, n) handles the nth request, and seen lists them. */
async function scripted(t, script) {
  const seen = [];
  const serve = async () => {
    const server = createServer(({ url }, response) => server.frozen || (url === '/healthz' ? response.end() : script(response, seen.push(url), server)));
    await once(server.on('upgrade', (_, socket) => socket.destroy()).listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close().closeAllConnections());
    return `127.0.0.1:${server.address().port}`;
  };
  return { seen, me: await fromEnv(t, { ADDR: `${await serve()},${await serve()}`, NS: 'shop' }) };
}

describe('a backend', { concurrency: 4 }, () => {
  test('shares a lock with the command, through a list of short addresses', async (t) => {
    const me = await fromEnv(t, { ADDR: ` ${await findFreeAddress()} ,, ${secured.address}`, NS: 'shop', TOKEN: `${secured.admin.token}\n` });
    await me.lead('job', async ({ id }) => {
      assert((await runCommand('locks', 'job', '--ns=shop', '--addr', secured.address, '--token-file', save(secured.admin.token))).includes(id));
      assert.equal((await me.request('GET', '/v1/locks/job')).body.holders[0].id, id);
    });
  });

  test('reports no error when it closes with several watches', async (t) => {
    const me = await fromEnv(t, { ADDR: dev.url, NS: namespace() }, { owner: 'ann' });
    await me.join('lobby');
    await new Promise((resolve) => me.follow(['bob'], resolve));
    await me.close();
    assert.deepEqual(me.errors, []);
  });

  test('is told of mistakes in its settings, without the token', async (t) => {
    const { token } = secured.admin;
    for (const [variables, message] of [
      [{ TOKEN: token.slice(0, -8) + '00000000' }, /mistyped/],
      [{ TOKEN: token, TOKEN_FILE: save(token) }, /only one/],
      [{ TOKEN_FILE: token }, /in place of a path/],
      [{ TOKEN_FILE: save('') }, /no token/],
      [{ CACERT: save('x') }, /no PEM/],
      [{ ADDR: token }, /must not contain/],
      [{ ADDR: ',' }, /empty/],
      [{ ADDR: `${dev.address}?x` }, /or a query/],
      [{ ADDR: dev.url.replace('127.0.0.1', '0.0.0.0'), TOKEN: token }, /plain text/],
    ]) {
      await assert.rejects(fromEnv(t, { ADDR: dev.url, ...variables }), (error) => message.test(error.message) && !error.message.includes(token));
    }
  });

  test('trusts the pinned CA or that of a file, also while the secret is replaced', async (t) => {
    const [node] = await startCluster({ secured: true });
    t.after(() => node.kill());
    const stranger = { ADDR: node.address, TOKEN: secured.admin.token };
    const distrustful = await fromEnv(t, stranger);
    await assert.rejects(distrustful.request('GET', '/v1/alive'), { code: 'untrusted' });
    await eventually(() => assert.match(distrustful.errors[0].message, /not trusted/));
    await assert.rejects((await fromEnv(t, { ...stranger, CACERT: save(node.admin.ca) })).list(), { code: 'unauthenticated' });

    const file = node.args.at(-1).split('=')[1];
    const [old, next] = [readFileSync(file, 'utf8'), `${await runCommand('secret', 'new')}\n`];
    const tokens = [node.admin.token, await runCommand('secret', 'show', 'admin-token', '--secret-file', save(next))];
    for (const secrets of [old + next, next + old]) {
      writeFileSync(file, secrets);
      await node.kill();
      await node.start();
      for (const TOKEN of tokens) await (await fromEnv(t, { ADDR: node.address, TOKEN })).request('GET', '/v1/alive');
    }
  });

  test('makes a node warn of a TLS handshake only if it distrusts the node', async (t) => {
    const [node] = await startCluster({ secured: true });
    t.after(() => node.kill());
    let log = '';
    node.process.stderr.on('data', (data) => (log += data));

    const me = await fromEnv(t, { ADDR: node.address, TOKEN: node.admin.token });
    await me.register(web);
    await me.request('GET', '/v1/alive');

    for (let lifetime = 0; lifetime < 20; lifetime++) {
      const script = await fromEnv(t, { ADDR: node.address, TOKEN: node.admin.token });
      await sleep(lifetime); // some close in the middle of a handshake
      await script.close();
    }
    await me.request('GET', '/v1/alive');
    assert.doesNotMatch(log, /TLS handshake/);

    await fromEnv(t, { ADDR: node.address, TOKEN: secured.admin.token });
    await eventually(() => assert.match(log, /TLS handshake/));
  });

  test('keeps its lease and its lock when the token file is replaced after a revocation', async (t) => {
    const [first, second] = await Promise.all(['a', 'b'].map((name) => secured.request('POST', '/v1/tokens', { name, role: 'service', namespaces: ['*'], ids: ['*'], services: ['web'] })));
    const file = save(first.token);
    const me = await fromEnv(t, { ADDR: secured.address, TOKEN_FILE: file, NS: namespace() });
    const lease = await me.register(web);
    await me.lead('job', async () => {
      await secured.request('DELETE', `/v1/tokens/${first.id}`);
      await becomes(() => me.errors[0]?.code, 'unauthenticated');
      writeFileSync(file, second.token);
      assert.equal((await me.request('GET', '/v1/alive')).body.count, 2);
      await lease.update({ port: 81 });
    }, { ttl: web.ttl });
  });

  test('starts during an outage, and its view outlasts the next one', async (t) => {
    const node = await startDev();
    t.after(() => node.kill());
    await node.kill();
    const [me, other] = await Promise.all([fromEnv(t, { ADDR: node.address }, { timeout: 1 }), fromEnv(t, { ADDR: node.address }, { owner: 'bot', timeout: Infinity })]);
    const [lease, view, led] = [me.start(web), other.view('web'), other.lead('job', () => 'ran', { wait: 0 })];
    const read = () => [view.loaded, view.stale, ...view.addresses];
    await assert.rejects(me.view('web').ready(), { code: 'timeout' });
    await becomes(() => me.errors.length, 1);
    assert.deepEqual([me.state, lease.state, read()], ['connecting', 'connecting', [false, true]]);
    await node.start();
    await becomes(read, [true, false, '10.0.0.9:80']);
    assert.deepEqual([await led, me.state, me.errors.length, (await other.join('lobby')).count], ['ran', 'connected', 1, 1]);

    const changes = record(view, 'change', read);
    await node.kill();
    await me.close();
    await node.start(); // without its data
    await other.view('web').ready();
    await other.register({ ...web, address: '::1' });
    await becomes(() => changes.at(-1), [true, false, '[::1]:80']);
    assert.deepEqual([changes[0], changes.every(({ length }) => length === 3)], [[true, true, '10.0.0.9:80'], true]);
  });

  test('gives up on a job before another machine can have released its lock', async (t) => {
    const { me } = await scripted(t, assert.fail);
    await assert.rejects(me.lead('job', assert.fail, { wait: 0, minHold: 2200 }), { code: 'timeout', message: /within 1100 ms/ });
  });

  test('stops during an outage, while a drain is pending', async (t) => {
    const me = await fromEnv(t, { ADDR: await findFreeAddress() }, { timeout: Infinity });
    const drained = assert.rejects(me.start(web).update({ state: 'draining' }), { code: 'closed' });
    await Promise.all([drained, me.close()]);
    assert.equal(me.state, 'disconnected');
  });

  test('keeps its list after an empty snapshot, until an instance registers', async (t) => {
    const me = await client(t, dev.url, { ns: namespace() });
    await me.register(web);
    const view = await me.view('web').ready();
    for (const list of [view.addresses, view.leases]) assert.throws(() => list.pop(), TypeError);
    const { rid } = me.network.frames('watch').at(-1);
    me.network.socket.emit('message', JSON.stringify({ op: 'event', rid, event: { type: 'snapshot', revision: 1, leases: [] } }));
    assert.deepEqual([view.stale, view.addresses], [true, ['10.0.0.9:80']]);
    me.start({ ...web, port: 81 });
    await becomes(() => [view.stale, view.addresses], [false, ['10.0.0.9:81']]);
  });

  test('sees no address of a draining instance, and hears of a refused start', async (t) => {
    const me = await fromEnv(t, { ADDR: dev.url, NS: namespace() });
    const view = await me.view('web').ready();
    assert.deepEqual([view.loaded, view.stale, view.leases], [true, false, []]);
    const lease = me.start(web);
    await lease.update({ state: 'draining' });
    await becomes(() => [view.leases.length, view.addresses], [1, []]);
    await lease.leave();
    await becomes(() => view.leases, []);
    me.start({ port: -1 });
    await becomes(() => me.errors.map(({ code }) => code), ['invalid_request']);
  });

  test('causes no death by an orderly stop, or by an exception without reportErrors', async (t) => {
    const variables = { ADDR: dev.url, NS: namespace() };
    const [observer, events] = [await fromEnv(t, variables), []];
    await new Promise((resolve) => observer.watch({}, (event) => resolve(events.push(event))));
    const me = await fromEnv(t, variables);
    await me.register(web);
    await assert.rejects(me.lead('job', () => assert.fail('sold out'), { reportErrors: false }), /sold out/);
    me.start(web); // still on its way
    await me.close();
    await becomes(() => events.flatMap(({ certificate: end }) => (end ? [end.failed || end.cause] : [])), ['left', 'left', 'left']);
    await assert.rejects(me.request('GET', '/v1/alive'), { code: 'closed' });
  });

  test('marks a lock per request, whose exception is a death only with reportErrors', async (t) => {
    const [me, ends] = [await fromEnv(t, { ADDR: dev.url, NS: namespace() }), []];
    await new Promise((resolve) => me.watch({}, ({ certificate: end }) => resolve(end && ends.push(end))));
    for (const reportErrors of [undefined, true]) {
      await assert.rejects(me.lead('k'.repeat(90), () => assert.fail('sold out'), { perRequest: true, reportErrors }), /sold out/);
    }
    await becomes(() => ends.map(({ failed = false }) => failed), [false, true]);
    assert.match(ends[0].id, /:req@[\w-]{1,22}-[a-z0-9]{10}$/);
  });

  test('signs tickets with both kinds of keys', async (t) => {
    for (const { publicKey, privateKey } of [generateKeyPairSync('ed25519'), generateKeyPairSync('ec', { namedCurve: 'P-256' })]) {
      const ns = namespace();
      await dev.request('POST', `/v1/ticket-keys?ns=${ns}`, { public_key: publicKey.export({ type: 'spki', format: 'pem' }) });
      const claims = { ns, owner: 'josé', ttl: 3_600_000, join: ['web'], profile: { name: 'José' } };
      const me = await client(t, dev.url, { getTicket: () => signTicket(privateKey.export({ type: 'pkcs8', format: 'pem' }), claims) });
      assert.deepEqual((await me.join('web')).people[0].profile, claims.profile);
      await assert.rejects(me.register(web), { code: 'forbidden' });
      assert.deepEqual((await me.view('web').ready()).addresses, []);
      await assert.rejects(me.view('other').ready(), { code: 'forbidden' });
      assert.throws(() => signTicket(publicKey, claims), /private/);
      for (const bad of [{ ttl: 300 }, { owner: 7 }, { join: 'web' }, { rooms: [] }]) assert.throws(() => signTicket(privateKey, { ...claims, ...bad }));
    }
  });

  test('takes ROLLCALL_NS for leases, requests and tickets, unless an option names another', async (t) => {
    const [ns, other] = [namespace(), namespace()];
    for (const [options, want] of [[{}, ns], [{ ns: other }, other]]) {
      const me = await fromEnv(t, { ADDR: dev.url, NS: ns }, options);
      await me.register(web);
      assert.equal((await dev.request('GET', `/v1/alive?ns=${want}`)).count, 1);
      assert.equal((await me.request('GET', '/v1/alive')).body.count, 1);

      process.env.ROLLCALL_NS = ns;
      const ticket = signTicket(generateKeyPairSync('ed25519').privateKey, { owner: 'ann', ...options });
      delete process.env.ROLLCALL_NS;
      assert.equal(JSON.parse(Buffer.from(ticket.split('.')[1], 'base64url')).aud, `rollcall:${want}`);
    }
  });

  test('adds its namespace to the requests that have one', async (t) => {
    const { me, seen } = await scripted(t, (response) => response.end());
    for (const path of ['/v1/alive?ns=a', '/v1/cluster', '/v1/cluster/release']) await me.request('GET', path);
    await me.request('GET', '/v1/alive?owner=a+b', { query: { tag: ['c d', 1], id: undefined } });
    assert.deepEqual(seen, ['/v1/alive?ns=a', '/v1/cluster', '/v1/cluster/release?ns=shop', '/v1/alive?owner=a%2Bb&tag=c%20d&tag=1&ns=shop']);
  });

  const lost = (response) => response.destroy();
  const problem = (code, retryable) => (response) => response.writeHead(503, { 'content-type': 'application/problem+json' }).end(JSON.stringify({ code, detail: code, retryable }));
  for (const [request, name, fault, outcome] of [
    ['PUT /v1/leases/a', 'a lost response', lost, 200],
    ['POST /v1/silences', 'a lost response', lost, 200],
    ['POST /v1/jobs/a/runs', 'a lost response', lost, 'disconnected'],
    ['DELETE /v1/leases/a?evict=true', 'a lost response', lost, 'disconnected'],
    ['POST /v1/bans', 'no_leader', problem('no_leader', true), 'no_leader'],
    ['POST /v1/bans', 'overloaded', problem('overloaded', true), 200],
    ['POST /v1/bans', "a proxy's error", (response) => response.writeHead(502).end(), 'http_error'],
    ['GET /v1/alive', 'a refusal', problem('forbidden', false), 'forbidden'],
    ['GET /v1/alive', 'old data', (response) => response.setHeader('rollcall-staleness-ms', 20_000).end(), 200],
    ['GET /v1/alive', 'a frozen node', (_, server) => (server.frozen = true), 200],
  ]) {
    test(`${outcome === 200 ? 'repeats' : 'does not repeat'} ${request} after ${name}`, async (t) => {
      const { me, seen } = await scripted(t, (response, n, server) => (n === 1 ? fault(response, server) : response.end()));
      const result = await me.request(...request.split(' ')).catch((error) => error);
      assert.deepEqual([result.status ?? result.code, seen.length], [outcome, outcome === 200 ? 2 : 1]);
    });
  }

  test('waits for a response until the timeout, the signal or close', async (t) => {
    const { me, seen } = await scripted(t, () => {});
    const endless = assert.rejects(me.request('GET', '/v1/alive', { timeout: Infinity }), { code: 'closed' });
    await becomes(() => seen.length, 1);
    await assert.rejects(me.request('GET', '/v1/alive', { timeout: 50 }), { code: 'timeout' });
    await assert.rejects(me.request('GET', '/v1/alive', { signal: AbortSignal.timeout(50) }), { name: 'TimeoutError' });
    await Promise.all([endless, me.close()]);
  });
});
