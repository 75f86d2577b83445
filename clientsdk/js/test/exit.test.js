// A program exits after close, whatever its nodes do, with the package ws and with the WebSocket of Node.js.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, describe, test } from 'node:test';
import { longTTL, namespace } from './fixture.js';
import { eventually, scratch, startCluster, startDev, startProgram } from './nodes.js';

const [plain, [secured]] = await Promise.all([startDev(longTTL), startCluster({ secured: true, flags: [longTTL] })]);
after(() => Promise.all([plain.kill(), secured.kill()]));

const caFile = join(scratch, 'ca.pem');
writeFileSync(caFile, secured.admin.ca);

const hasOwnWebSocket = 'WebSocket' in globalThis;
const maxLinger = 5000; // after the program's last line; undici itself gives up on a TLS handshake after 10 s

/** Returns the URL of a proxy, and a function after which its connections so far stay open and silent, like those of a frozen node. */
async function startProxy(t, node) {
  const [host, port] = node.address.split(':');
  const sockets = [];
  const proxy = { isFrozen: false };
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    sockets.push(socket.on('error', () => {}));
    if (proxy.isFrozen) return;

    const upstream = connect(port, host).on('error', () => {});
    sockets.push(upstream);
    socket.pipe(upstream).pipe(socket);
  });
  await once(server.listen(0, host), 'listening');
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });

  const freeze = () => sockets.forEach((socket) => socket.unpipe().pause());
  return Object.assign(proxy, { url: node.url.replace(node.address, `${host}:${server.address().port}`), freeze });
}

/** Runs a program to its end. Its `await freeze()` freezes the connections of the proxy. */
async function assertExits(t, node, proxy, prelude, code) {
  const program = `import { once } from 'node:events';
    import { connect } from '@rollcall/client';
    ${prelude};
    const url = '${proxy.url}';
    const options = { WebSocket, ns: '${namespace()}', token: '${node.admin?.token ?? ''}' };
    const freeze = () => (console.log('freeze'), once(process.stdin.resume(), 'end'));
    ${code};
    setTimeout(() => console.error('still running:', process.getActiveResourcesInfo()), ${maxLinger}).unref();`;
  const child = startProgram(process.execPath, ['--input-type=module', '-e', program], { NODE_EXTRA_CA_CERTS: caFile });
  t.after(() => child.kill('SIGKILL'));
  child.stdout.once('data', () => {
    proxy.freeze();
    child.stdin.end();
  });

  const stderr = text(child.stderr);
  await eventually(() => assert.notEqual(child.exitCode, null, 'the program has not exited'));
  assert.deepEqual([child.exitCode, await stderr], [0, '']);
}

for (const [kind, prelude] of Object.entries({ ws: "import WebSocket from 'ws'", 'its own WebSocket': '' })) {
  describe(`with ${kind}, a program exits`, { concurrency: 4, skip: !prelude && !hasOwnWebSocket }, () => {
    for (const [transport, node] of Object.entries({ 'plain text': plain, TLS: secured })) {
      for (const [name, code] of Object.entries({
        'after close on a frozen node': `const client = await connect(url, options);
          await client.register({ ttl: 600_000 });
          await freeze();
          await client.close()`,
        'on a connection that fetch has opened': `await (await fetch(url + '/healthz')).text();
          await new Promise((resolve) => setTimeout(resolve, 50));
          const client = await connect(url, options);
          await freeze();
          await client.close()`,
        'after a failover from a frozen connection': `const client = await connect(url, options);
          const lease = await client.register({ ttl: 4000 });
          await freeze();
          await new Promise((resolve) => lease.on('state', (state) => state === 'connected' && resolve()));
          await client.close()`,
      })) {
        test(`${name}, over ${transport}`, async (t) => assertExits(t, node, await startProxy(t, node), prelude, code));
      }

      test(`after a handshake without a response, over ${transport}`, async (t) => {
        const proxy = await startProxy(t, node);
        proxy.isFrozen = true;
        await assertExits(t, node, proxy, prelude, 'await connect(url, { ...options, timeout: 300 }).catch(() => {})');
      });
    }
  });
}
