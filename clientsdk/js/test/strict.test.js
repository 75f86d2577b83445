// A strict message holds back a device's whole mailbox, so the application has to hear if it lacks a listener.

import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { becomes, client, longTTL, Network, record } from './fixture.js';
import { application } from './link.js';
import { startDev } from './nodes.js';

const node = await startDev(longTTL);
const pastListenerWait = 3500;
const bodies = (emitter) => record(emitter, 'message', ({ body }) => body);
const codes = ({ errors }) => errors.map(({ code }) => code);

/** Returns Ann's page, a function that opens another, and functions that send as her backend. */
async function world(t) {
  const app = await application(node);
  const open = (options) => client(t, node.url, { getTicket: () => app.ticket('ann'), grace: 0, ...options });
  const [ann, backend] = await Promise.all([open(), client(t, node.url, { ns: app.ns, owner: 'backend' })]);
  return { app, ann, open, backend, sendStrict: (to, options) => backend.send(to, 'saved', { strict: true, ...options }) };
}

/** Waits for the one error about a message, and checks that the client has not settled it. */
async function expectReport(me, { id }, advice) {
  await becomes(() => codes(me), ['no_listener']);
  assert.match(me.errors[0].message, new RegExp(`strict message ${id} from backend.*: add a listener with ${advice}`));
  assert(![...me.network.frames('ack'), ...me.network.frames('nack')].some(({ ids }) => ids.includes(id)));
}

describe('a strict message without a listener', { concurrency: true }, () => {
  after(() => node.kill());

  for (const recipient of ['room', 'owner', 'id']) {
    test(`is reported once, and waits, if it is sent to the ${recipient}`, async (t) => {
      const { ann, backend, sendStrict } = await world(t);
      const [chat, doc] = [bodies(await ann.join('chat')), await ann.join('doc')];
      const sent = await sendStrict({ [recipient]: ann[recipient] ?? 'doc' });
      await backend.send({ room: 'chat' }, 'hello');
      await expectReport(ann, sent, recipient === 'room' ? 'room.on' : 'client.on');

      ann.network.socket.cut();
      await sleep(pastListenerWait);
      const got = bodies(recipient === 'room' ? doc : ann);
      await becomes(() => [got[0], chat, codes(ann)], ['saved', ['hello'], ['no_listener']]);
    });
  }

  test('is reported again after a reload', async (t) => {
    const { ann, open, sendStrict } = await world(t);
    const sent = await sendStrict({ owner: 'ann' });
    await ann.close();
    await expectReport(await open(), sent, 'client.on');
    assert.deepEqual(ann.errors, []);
  });

  test('is reported to a service', async (t) => {
    const { backend, sendStrict } = await world(t);
    const { id } = await backend.register({ service: 'web' });
    await expectReport(backend, await sendStrict({ id }), 'lease.on');
  });

  test('holds nothing back once its room was left, whether it has arrived or not', async (t) => {
    const { ann, backend, sendStrict } = await world(t);
    const doc = await ann.join('doc');
    const sent = [await sendStrict({ room: 'doc' }), await sendStrict({ room: 'doc' })];
    await doc.leave();

    const chat = bodies(await ann.join('chat'));
    await backend.send({ room: 'chat' }, 'hello');
    await becomes(() => chat, ['hello']);
    assert.deepEqual(ann.network.frames('ack').flatMap(({ ids }) => ids).slice(0, 2), sent.map(({ id }) => id));
  });

  test("reaches the client's listener after its room was left", async (t) => {
    const { ann, sendStrict } = await world(t);
    const doc = await ann.join('doc');
    await sendStrict({ room: 'doc' });
    const left = doc.leave();
    const got = bodies(ann);
    await left;
    await becomes(() => got, ['saved']);
  });

  test('waits for the join of a restarted client with the same id', async (t) => {
    const { app, sendStrict } = await world(t);
    const start = () => client(t, node.url, { ns: app.ns, owner: 'kiosk', id: 'kiosk', grace: 60_000 });
    const first = await start();
    await first.join('doc');
    await first.close();
    const sent = await sendStrict({ room: 'doc' });

    const second = await start();
    await expectReport(second, sent, 'client.on');
    const got = bodies(await second.join('doc'));
    await becomes(() => got, ['saved']);
  });

  test('is not dropped behind 100 others', async (t) => {
    const { ann, backend, sendStrict } = await world(t);
    await ann.join('doc');
    await Promise.all(Array.from({ length: 100 }, (_, i) => backend.send({ id: ann.id }, i)));
    await expectReport(ann, await sendStrict({ room: 'doc' }), 'room.on');
  });

  test('is not reported if it has expired or was cancelled', async (t) => {
    const { app, ann, backend, sendStrict } = await world(t);
    const chat = bodies(await ann.join('chat'));
    await sendStrict({ id: ann.id }, { ttl: 300 });
    await backend.send({ room: 'chat' }, 'hello');
    await becomes(() => chat, ['hello']);

    const { id } = await sendStrict({ owner: 'ann' });
    await node.request('DELETE', `/v1/owners/ann/messages/${id}?ns=${app.ns}`);
    await backend.send({ room: 'chat' }, 'again');
    await becomes(() => chat, ['hello', 'again']);
    const before = codes(ann); // not empty if the machine has stalled for seconds
    await sleep(pastListenerWait);
    assert.deepEqual(codes(ann), before);
  });

  test('is not reported during a slow join, or behind a slow listener', async (t) => {
    const { open, backend, sendStrict } = await world(t);
    const network = new Network({ refuse: { op: 'watch', code: 'overloaded' } });
    const ann = await open({ network });
    const joining = ann.join('doc');
    await becomes(async () => (await backend.count('doc')).people, 1);
    await backend.send({ room: 'doc' }, 'first');
    await sendStrict({ room: 'doc' });
    await sleep(pastListenerWait);

    network.refuse = network.socket.refuse = undefined;
    const doc = await joining;
    const got = bodies(doc);
    doc.on('message', ({ body }) => body === 'first' && sleep(pastListenerWait));
    await becomes(() => [got, ann.errors], [['first', 'saved'], []]);
  });
});
