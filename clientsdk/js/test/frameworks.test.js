// What frameworks and bundlers do with the client, without installing them.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { becomes, client, longTTL, namespace } from './fixture.js';
import { environment, scratch, startDev } from './nodes.js';

const node = await startDev(longTTL);
const shipped = (name) => new URL(`../${name}`, import.meta.resolve('@rollcall/client'));

/** Wraps a value in proxies by Vue's rule, which covers more objects than Svelte's. */
function reactive(value) {
  const wraps = ['[object Object]', '[object Array]'].includes(Object.prototype.toString.call(value)) && Object.isExtensible(value);
  return wraps ? new Proxy(value, { get: (...args) => reactive(Reflect.get(...args)) }) : value;
}

describe('frameworks', { concurrency: true }, () => {
  after(() => node.kill());

  test("the client's objects work in reactive state, and take it as arguments", async (t) => {
    const state = reactive({ meta: { name: 'Ann' }, filter: { tag: ['eu'] }, spec: { service: 'web', address: 'host', port: 80, tags: ['eu'] } });
    state.me = await client(t, node.url, { ns: namespace(), owner: 'ann', meta: state.meta, rooms: reactive([{ name: 'lobby', meta: {} }]) });
    state.room = await state.me.join('lobby', state.meta);
    state.observed = await state.me.observe('lobby');
    state.lease = await state.me.register(state.spec);
    state.view = state.me.view('web', state.filter);

    await state.room.update(reactive({ page: '7' }));
    await state.lease.update(reactive({ tags: ['eu', 'new'] }));
    await becomes(() => [{ ...state.observed.people[0].meta }, state.view.addresses, state.lease.state], [{ name: 'Ann', page: '7' }, ['host:80'], 'connected']);
    assert.equal(await state.me.lead('job', (lock) => reactive(lock).held, { meta: state.meta }), true);
    assert.deepEqual([...state.me.errors], []);
  });

  test('connect works with a ws whose bufferutil is an empty module, as in Next.js', async () => {
    const app = join(scratch, 'bundled');
    mkdirSync(join(app, 'node_modules/bufferutil'), { recursive: true });
    writeFileSync(join(app, 'node_modules/bufferutil/index.js'), '');
    cpSync(new URL('.', import.meta.resolve('ws')), join(app, 'node_modules/ws'), { recursive: true });
    const program = `
      import WebSocket from 'ws';
      import { connect } from '${shipped('dist/rollcall.js')}';
      const me = await connect('${node.url}', { WebSocket, ns: '${namespace()}', owner: 'ann' });
      const received = new Promise((resolve) => me.on('message', resolve));
      await me.send({ id: me.id }, 'é'.repeat(10_000));
      console.log((await received).body);
      await me.close();`;

    const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program], { cwd: app, env: environment });
    assert.equal(stdout.trim(), 'é'.repeat(10_000));
  });

  test('the entry point for Node.js asks bundlers to leave ws alone', () => {
    assert.match(readFileSync(shipped('dist/node.js'), 'utf8'), /import\(\s*\/\* webpackIgnore: true \*\/\s*"ws"/);
  });
});
