// Servers as processes: their stops and their crashes. tests/recipes puts them behind balancers.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Agent, get } from 'node:http';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { after, describe, test } from 'node:test';
import WebSocket from 'ws';
import { becomes, client, longTTL, namespace } from './fixture.js';
import { eventually, findFreeAddress, startDev, startProgram } from './nodes.js';

const node = await startDev(longTTL);
after(() => node.kill());

/** Returns a namespace with an observer. events lists what happens to its leases. */
async function setUp(t) {
  const ns = namespace();
  const [me, events] = [await client(t, node.url, { ns }), []];
  await new Promise((watching) => me.watch({}, ({ type, lease, certificate }) => (type === 'snapshot' ? watching() : events.push(certificate?.reason?.replace(/ at \S+/, '') ?? lease?.state ?? type))));
  const address = await findFreeAddress();
  const port = Number(address.split(':')[1]);

  // In the program, /held gets its response when stdin ends, and /throw and /reject crash it.
  const run = (code, addr = node.url) => {
    const program = `import { createServer } from 'node:http'; import { connectFromEnv } from '@rollcall/client/node';
      const client = await connectFromEnv();
      const web = { service: 'web', port: ${port}, ttl: 600_000 };
      const server = createServer({ keepAliveTimeout: 600_000 }, ({ url }, response) => {
        if (url === '/throw') throw new Error('a bug');
        if (url === '/reject') return Promise.reject(new RangeError('a bug'));
        if (url !== '/held') return response.end('ok');
        response.flushHeaders();
        process.stdin.resume().on('end', () => response.end('ok'));
      });
      ${code};
      await client.close();`;
    const child = startProgram(process.execPath, ['--input-type=module', '-e', program], { ROLLCALL_ADDR: addr, ROLLCALL_NS: ns });
    t.after(() => child.kill('SIGKILL'));
    return Object.assign(child, { exited: once(child, 'exit').then(([code, signal]) => signal ?? code) });
  };
  const request = async (path) => (await once(get(`http://${address}${path}`, { agent: new Agent({ keepAlive: true }) }), 'response'))[0];
  return { me, ns, events, address, port, run, request };
}

describe('serve', { concurrency: 3 }, () => {
  test('drains, serves until a second signal, finishes a slow request, and leaves', async (t) => {
    const { me, events, address, port, run, request } = await setUp(t);
    const child = run('await client.serve(web, server, { drainDelay: Infinity, shutdownTimeout: Infinity })');
    const view = me.view('web');
    await becomes(() => view.addresses, [address]);
    const unused = connect(port, '127.0.0.1').resume();
    const held = await request('/held');

    child.kill('SIGTERM');
    await becomes(() => events, ['alive', 'draining']);
    assert.equal((await request('/')).resume().headers.connection, 'close');
    child.kill('SIGTERM');
    await once(unused, 'close');

    child.stdin.end();
    assert.deepEqual([await text(held), await child.exited], ['ok', 0]);
    await becomes(() => events, ['alive', 'draining', 'left']);
  });

  test('ends a WebSocket after shutdownTimeout', async (t) => {
    const { events, address, run } = await setUp(t);
    const child = run(`new (await import('ws')).WebSocketServer({ server });
      await client.serve({ ...web, port: undefined }, server.listen(web.port), { drainDelay: 0, shutdownTimeout: 100 })`);
    await becomes(() => events, ['alive']);
    await once(new WebSocket(`ws://${address}`), 'open');
    child.kill('SIGINT');
    assert.equal(await child.exited, 0);
  });

  test('keeps and registers the host on which the server has begun to listen', { skip: process.platform !== 'linux' }, async (t) => {
    const { me, port, run, request } = await setUp(t);
    run("await client.serve(web, server.listen(web.port, '127.0.0.2'))");
    const view = me.view('web');
    await becomes(() => view.addresses, [`127.0.0.2:${port}`]);
    await assert.rejects(request('/'), { code: 'ECONNREFUSED' });
  });

  test('starts and stops without the cluster', async (t) => {
    const { run, request } = await setUp(t);
    const child = run('await client.serve(web, server, { drainDelay: 10 })', await findFreeAddress());
    await eventually(() => request('/'));
    child.kill('SIGTERM');
    assert.equal(await child.exited, 0);
  });

  test('reports a failed start, which is never listed', async (t) => {
    const { events, run } = await setUp(t);
    assert.equal(await run("await client.serve(web, () => { throw new Error('no database') })").exited, 1);
    await becomes(() => events, ['draining', 'cannot start: Error']);
  });

  test('reports a start that has failed for an invalid port', async (t) => {
    const { events, run } = await setUp(t);
    assert.equal(await run('await client.serve({ ...web, port: 99_999 }, server)').exited, 1);
    await eventually(() => assert.match(events.join(), /^draining,cannot start: RangeError/));
  });

  test('reports a port in use, and spares the instance that has it', async (t) => {
    const { me, events, run } = await setUp(t);
    const code = "await client.serve({ ...web, id: 'web-1' }, server)";
    run(code);
    await becomes(() => events, ['alive']);
    assert.equal(await run(code).exited, 1);
    await eventually(() => assert.match(events.join(), /^alive,draining,cannot start: .*EADDRINUSE/));
    assert.deepEqual((await me.list()).map(({ id }) => id), ['web-1']);
  });

  for (const [path, code, reason, status] of [
    ['/throw', 'await client.serve(web, server)', 'uncaught exception: Error', 1],
    ['/reject', 'await client.serve(web, server)', 'unhandled rejection: RangeError', 1],
    ['/throw', "process.on('uncaughtException', () => process.exit(3)); await client.register(web); await new Promise(() => server.listen(web.port))", 'uncaught exception: Error', 3],
  ]) {
    test(`a crash says why, and exits with ${status}: ${reason}`, async (t) => {
      const { events, run, request } = await setUp(t);
      // The client has to know of its grant, which an observer may see first.
      // It waits for the watch's snapshot before it registers, because a lease in the snapshot has no event.
      const child = run(`await new Promise((watching) => client.watch({}, ({ lease }) => (lease ? client.list().then(() => console.log()) : watching())));
        ${code}`);
      await once(child.stdout, 'data');
      await eventually(() => request('/'));
      request(path).catch(() => {});
      assert.equal(await child.exited, status);
      await becomes(() => events, ['alive', reason]);
    });
  }

  test('an exception that the program survives is no death', async (t) => {
    const { events, run, request } = await setUp(t);
    const child = run("process.on('uncaughtException', () => process.kill(process.pid)); await client.serve(web, server, { drainDelay: 0, shutdownTimeout: 0 })");
    await becomes(() => events, ['alive']);
    request('/throw').catch(() => {});
    assert.equal(await child.exited, 0);
    await becomes(() => events.at(-1), 'left');
  });
});
