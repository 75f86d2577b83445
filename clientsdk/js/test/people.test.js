// The merge of a person's tabs, also with the client and the node of rules level 4.

import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import WebSocket from 'ws';
import { becomes, client, namespace, views } from './fixture.js';
import { application, Link } from './link.js';
import { eventually, findFreeAddress, RollcallNode, runCommand, scratch, startDev, startProgram } from './nodes.js';
import * as released from './released.js';

const node = await startDev();

async function releasedClient(t, url, options) {
  const me = await released.connect(url, { WebSocket, ...options });
  t.after(() => me.close());
  return me;
}

const metaOfAnn = (room) => room.people.find(({ owner }) => owner === 'ann')?.meta;
const allShow = (rooms, meta) => becomes(() => rooms.map(metaOfAnn), rooms.map(() => meta));

describe('people', { concurrency: true }, () => {
  after(() => node.kill());

  for (const [name, connectSecond] of Object.entries({ new: client, released: releasedClient })) {
    for (const end of ['removes it', 'closes']) {
      test(`a value goes when the ${name} tab that wrote it ${end}, for new and released viewers`, async (t) => {
        const options = { ns: namespace(), owner: 'ann', grace: 0 };
        const viewers = await Promise.all([client, releasedClient].map((connect) => connect(t, node.url, { ns: options.ns })));
        const observe = () => Promise.all(viewers.map((viewer) => viewer.observe('doc')));
        const seen = await observe();
        const expect = async (meta) => allShow([...seen, second, ...(await observe())].filter(({ count }) => count), meta);
        const first = await (await client(t, node.url, options)).join('doc', { slide: '1' }, { people: false });
        const tab = await connectSecond(t, node.url, options);
        const second = await tab.join('doc', { slide: '5' });
        await becomes(() => seen.map(({ count }) => count), [1, 1]);
        await first.update({ slide: '1' });
        await expect({ slide: '1' });
        await second.update({ slide: '9' });
        await first.update({ scroll: '7' });
        await expect({ slide: '9', scroll: '7' });
        await (end === 'closes' ? tab.close() : second.update({ slide: null }));
        await expect({ slide: '1', scroll: '7' });
      });
    }
  }

  test('each key keeps its place in the order when its device returns over a slow link', async (t) => {
    const { ns, end } = await application(node);
    let delay = 0;
    const [laptop, phone] = [await client(t, node.url, { ns, owner: 'ann' }), await client(t, node.url, { ns, owner: 'ann', network: new Link(() => delay) })];
    const away = await phone.join('doc', { x: 'phone' });
    const room = await laptop.join('doc', { x: 'laptop', y: 'laptop', ['__proto__']: 'text' });
    await away.update({ y: 'phone' });
    phone.network.unplug();
    await end(phone);
    await allShow([room], { x: 'laptop', y: 'laptop', ['__proto__']: 'text' });
    [delay, phone.network.unplugged] = [500, false];
    await allShow([room, away], { x: 'laptop', y: 'phone', ['__proto__']: 'text' });
  });

  test('a room is merged key by key before, during and after an upgrade of the cluster', async (t) => {
    const flags = [`--data-dir=${scratch}/upgraded`, `--raft-addr=${await findFreeAddress()}`, `--gossip-addr=${await findFreeAddress()}`];
    const old = new RollcallNode('n1', await findFreeAddress(), ['server', '--node-id=n1', ...flags]);
    old.process = startProgram(process.env.ROLLCALL_RELEASED, [...old.args, '--http-addr', old.address]);
    t.after(() => old.kill());
    const { ns } = await application(old);
    const arrive = (slide) => client(t, old.url, { ns, owner: 'ann', rooms: [{ name: 'doc', meta: { slide } }] });
    const tabs = [await arrive('1'), await arrive('2')];
    const rooms = await Promise.all(tabs.map((tab) => tab.join('doc')));
    const seen = views(rooms[0]);
    const play = async (value, view) => {
      await becomes(() => tabs.map(({ state, network }) => [state, network.frames('watch').at(-1).view]), Array(2).fill(['connected', view]));
      await rooms[1].update({ slide: value });
      await rooms[0].update({ scroll: value });
      await allShow(rooms, { slide: value, scroll: value });
      await rooms[1].update({ slide: null });
      await allShow(rooms, { slide: '1', scroll: value });
    };
    await play('released', 'leases');
    await old.kill();
    old.args.push('--hold-rules');
    await old.start();
    await play('held', 'leases');
    await eventually(() => runCommand('cluster', 'raise-rules', '--addr', old.url));
    await becomes(async () => (await old.request('GET', '/v1/cluster')).rules_level >= 5, true);
    for (const { network } of tabs) network.socket.cut();
    await play('raised', 'people');
    assert.deepEqual([new Set(seen), tabs.flatMap(({ errors }) => errors)], [new Set(['ann']), []]);
  });
});
