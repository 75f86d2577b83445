// A person's new name, while an older tab still has a ticket with the old one.

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import WebSocket from 'ws';
import { becomes, client } from './fixture.js';
import { application, Link } from './link.js';
import { startDev } from './nodes.js';
import * as released from './released.js';

const node = await startDev();
after(() => node.kill());

const ann = (room) => room.people.find(({ owner }) => owner === 'ann');

/** Records each new name of ann in a room. */
function names(room) {
  const seen = [];
  const note = () => ann(room) && ann(room).profile.name !== seen.at(-1) && seen.push(ann(room).profile.name);
  room.on('change', note);
  note();
  return seen;
}

test('a new name stays, whatever an older tab does', async (t) => {
  const app = await application(node);
  const arrive = (name, ageSeconds) => {
    const ticket = app.ticket('ann', { iat: Math.floor(Date.now() / 1000) - ageSeconds, public_profile: { name } });
    return client(t, node.url, { network: new Link(), getTicket: () => ticket, grace: 0 });
  };
  const [bob, cem] = [await client(t, node.url, { ns: app.ns }), await released.connect(node.url, { WebSocket, ns: app.ns })];
  t.after(() => cem.close());

  const older = await arrive('Ann', 60);
  const doc = await older.join('doc');
  const rooms = [doc, await bob.observe('doc'), await cem.observe('doc')];
  await becomes(() => rooms.map((room) => ann(room)?.profile.name), ['Ann', 'Ann', 'Ann']);
  const seen = rooms.map(names);
  const moveCursor = async (cursor) => {
    await doc.update({ cursor });
    await becomes(() => rooms.map((room) => ann(room)?.meta.cursor), [cursor, cursor, cursor]);
    assert.deepEqual(seen, Array(3).fill(['Ann', 'Anna']), cursor);
  };

  const newer = await arrive('Anna', 0);
  await newer.join('doc');
  await becomes(() => seen.map((list) => list.at(-1)), ['Anna', 'Anna', 'Anna']);
  await moveCursor('with both tabs');

  doc.flag('typing', 60_000);
  await becomes(() => ann(doc).flags, ['typing']);
  await moveCursor('after a flag');

  await app.end(older);
  await becomes(async () => (await node.request('GET', `/v1/alive?ns=${app.ns}&service=doc`)).alive.filter(({ tags }) => !tags.length).length, 2);
  await moveCursor('after registering again');

  await newer.close();
  await moveCursor('after the newer tab has closed');

  older.network.socket.cut();
  await moveCursor('after a reconnect');

  const other = await older.join('other');
  await becomes(() => ann(other)?.profile.name, 'Anna');
  const { alive } = await node.request('GET', `/v1/alive?ns=${app.ns}&owner=ann`);
  assert.deepEqual(new Set(alive.map(({ profile }) => profile.name)), new Set(['Anna']));
});
