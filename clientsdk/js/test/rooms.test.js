import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import { becomes, client, namespace, record, views } from './fixture.js';
import { eventually, startDev } from './nodes.js';

const node = await startDev();

/** Returns a function that connects people in a namespace of their own. */
function world(t) {
  const ns = namespace();
  return Object.assign((owner, options) => client(t, node.url, { ns, owner, ...options }), { ns });
}

describe('rooms', { concurrency: true }, () => {
  after(() => node.kill());

  test('people join, change their meta and leave', async (t) => {
    const arrive = world(t);
    const room = await (await arrive('bob')).join('lobby', { name: 'Bob' });
    assert.deepEqual(room.people, [{ owner: 'bob', meta: { name: 'Bob' }, flags: [], status: 'online' }]);
    const [seen, joined, left] = [views(room), record(room, 'join', (p) => p.owner), record(room, 'leave', (p) => p.owner)];

    const ann = await arrive('ann+chat@example.org');
    const hers = await ann.join('lobby', { name: 'Ann', mood: 'fine' });
    const closed = record(hers, 'closed');
    assert.equal(hers.count, 2);

    // A view may skip to the latest state, so Bob sees each step before the next one.
    await becomes(() => room.people[0].meta, { name: 'Ann', mood: 'fine' });
    await hers.update({ mood: null, ['__proto__']: 'data' });
    await becomes(() => room.people[0].meta, JSON.parse('{"name":"Ann","__proto__":"data"}'));
    await (await ann.join('lobby', { name: 'Anna' })).leave();
    await becomes(() => room.people[0].meta, JSON.parse('{"name":"Anna","__proto__":"data"}'));
    await hers.leave();

    const both = `${ann.owner} bob`;
    await becomes(() => seen, ['bob', both, both, both, 'bob']);
    assert.deepEqual([joined, left, closed], [[ann.owner], [ann.owner], [undefined]]);
    await assert.rejects(hers.update({ name: 'late' }), { code: 'closed' });
  });

  test('a second tab and a reload are no event, and closing the last tab is one', async (t) => {
    const arrive = world(t);
    const tab = async () => {
      const me = await arrive('ann', { grace: 200, ttl: 600_000 });
      await me.join('lobby', { name: 'Ann' });
      return me;
    };
    const first = await tab();
    const bob = await arrive('bob');
    const seen = views(await bob.join('lobby'));
    const friends = [];
    bob.follow(['ann', 'ann', '__proto__'], (f) => friends.push([f.owner, f.online, f.lastSeen instanceof Date]));
    const second = await tab();
    await first.close();
    await becomes(async () => (await bob.list({ owner: 'ann' })).length, 2);
    await second.close();

    await becomes(() => seen, ['ann bob', 'bob']);
    await becomes(() => friends.slice(2), [['ann', false, true]]);
    assert.deepEqual(friends.slice(0, 2).sort(), [['__proto__', false, false], ['ann', true, false]]);
    assert.deepEqual(second.states, ['disconnected']);
  });

  test('the membership ends with the last leave of its joins', async (t) => {
    const ann = await world(t)('ann');
    const first = ann.join('lobby');
    const left = first.then((room) => room.leave().then(() => room.leave())); // as React's strict mode does, and once more
    const [room, other] = await Promise.all([ann.join('lobby'), ann.join('lobby'), left]);
    const heard = [await first, room, other].map((each) => record(each, 'message', (m) => m.body));
    await room.send('hello');
    await becomes(() => heard, [[], ['hello'], ['hello']]);
    await other.leave();
    assert.deepEqual([room.count, other.count, ann.network.frames('watch').length], [1, 0, 1]);
    assert.equal((await ann.list({ service: 'lobby' })).length, 1);
    await room.leave();
    assert.deepEqual(await ann.list({ service: 'lobby' }), []);
  });

  test('each join decides whether it gets people', async (t) => {
    const ann = await world(t)('ann');
    const counted = await ann.join('lobby', {}, { people: false });
    const listed = await ann.join('lobby');
    assert.deepEqual([counted.people, counted.count, listed.people.length], [[], 1, 1]);
    await listed.leave();
    await becomes(() => ann.network.frames('unwatch').filter((frame) => frame.watch).length, 1);
  });

  test("the meta of a person's devices is merged, and the latest write of each key wins", async (t) => {
    const arrive = world(t);
    const first = await (await arrive('ann')).join('lobby', { name: 'Ann', status: 'busy' });
    const seen = record(first, 'change', ([ann]) => Object.values(ann.meta).sort().join(' '));
    const second = await (await arrive('ann')).join('lobby', { name: 'Ann' });
    assert.deepEqual(second.people[0].meta, { name: 'Ann', status: 'busy' });
    await second.update({ status: 'away' });
    await becomes(() => seen, ['Ann busy', 'Ann away']);
    await first.update({ page: '7' });
    await becomes(() => seen.slice(2), ['7 Ann away']);
    await second.update({ status: 'out' });
    await becomes(() => seen.at(-1), '7 Ann out');
    await Promise.all([first.update({ status: 'back' }), first.update({ page: '8' })]);
    await becomes(() => seen.at(-1), '8 Ann back');
  });

  test('a device can write a value again that another has overwritten', async (t) => {
    const arrive = world(t);
    const first = await (await arrive('ann')).join('lobby', { status: 'busy' });
    await (await arrive('ann')).join('lobby', { status: 'away' });
    await becomes(() => first.people[0].meta.status, 'away');
    await first.update({ status: 'busy' });
    await becomes(() => first.people[0].meta.status, 'busy');
  });

  test('a membership that fails for good is released', async (t) => {
    const ann = await world(t)('ann');
    const closed = record(await ann.join('lobby'), 'closed', (reason) => reason.code);
    const [{ id }] = await ann.list({ service: 'lobby' });
    ann.network.refuse = { op: 'heartbeat', id, code: 'invalid_request' };
    ann.network.socket.cut();
    await becomes(() => closed, ['invalid_request']);
    await becomes(() => ann.list({ service: 'lobby' }), []);
    assert.equal(ann.state, 'connected');
  });

  test('a flag is registered once however often it is set, and ends by time or on request', async (t) => {
    const ann = await world(t)('ann');
    const room = await ann.join('lobby');
    const seen = views(room);
    for (let i = 0; i < 1000; i++) room.flag('typing', 60_000);
    await becomes(() => seen, ['ann', 'ann+typing']);
    room.flag('typing', 1);
    await becomes(() => seen.slice(2), ['ann']);
    room.flag('__proto__', Infinity);
    await becomes(() => seen.slice(3), ['ann+__proto__']);
    room.flag('__proto__', 0);
    await becomes(() => seen.slice(4), ['ann']);
    assert.equal(ann.network.frames('register').filter((frame) => frame.tags).length, 2);
    assert.deepEqual(ann.errors, []);
  });

  test('heartbeats prolong a flag, without an event', async (t) => {
    const ann = await world(t)('ann');
    const room = await ann.join('lobby');
    room.flag('typing', 3000);
    room.flag('typing', 60_000);
    await becomes(() => room.people[0].flags, ['typing']);
    const seen = views(room);
    await becomes(async () => (await ann.list({ tag: 'flag:typing' })).map(({ seq }) => seq > 0), [true]);
    assert.deepEqual(seen, ['ann+typing']);
  });

  test('a room without people has a count', async (t) => {
    const arrive = world(t);
    const ann = await arrive('ann');
    const room = await ann.join('stadium', {}, { people: false });
    const counts = [];
    ann.count('stadium', (count) => counts.push(count));
    for (const owner of ['bob', 'bob']) await (await arrive(owner)).join('stadium');
    await becomes(() => [room.count, room.people, counts.at(-1)], [2, [], { people: 2, leases: 3 }]);
    assert.deepEqual(await ann.count('stadium'), { people: 2, leases: 3 });
  });

  test('follow takes more owners than one watch, and stops', async (t) => {
    const arrive = world(t);
    const ann = await arrive('ann');
    const online = new Map();
    const stop = ann.follow(Array.from({ length: 1500 }, (_, i) => `user${i}`), (f) => online.set(f.owner, f.online));
    await arrive('user1499');
    await becomes(() => [online.size, online.get('user1499')], [1500, true]);
    stop();
    await becomes(() => ann.network.frames('unwatch').filter((frame) => frame.watch).length, 2);
  });

  test('a message waits for a device and for a handler', async (t) => {
    const arrive = world(t);
    const pending = async ({ id }) => (await node.request('GET', `/v1/mailboxes/${id}?ns=${arrive.ns}`)).pending;
    const sent = await (await arrive('ann')).send({ owner: 'bob' }, { text: 'hello' });
    assert.equal(sent.recipients, 0);
    const deaf = await arrive('bob', { grace: 0 });
    await becomes(() => pending(deaf), 1);
    await deaf.close();

    const bob = await arrive('bob');
    const messages = record(bob, 'message');
    await becomes(() => messages.length, 1);
    assert.deepEqual(messages, [{ id: sent.id, from: 'ann', body: { text: 'hello' }, sentAt: new Date(messages[0].sentAt) }]);
    await becomes(() => pending(bob), 0);
  });

  test("a room's message reaches the listeners of the room and of the client", async (t) => {
    const arrive = world(t);
    const [ann, bob] = await Promise.all([arrive('ann'), arrive('bob')]);
    const [hers, his] = await Promise.all([ann.join('lobby'), bob.join('lobby')]);
    const [inRoom, all] = [record(his, 'message', (m) => m.body), record(bob, 'message', (m) => [m.room, m.body])];
    await hers.send('to all');
    await ann.send({ id: bob.id }, 'to one');
    await becomes(() => all, [['lobby', 'to all'], [undefined, 'to one']]);
    assert.deepEqual(inRoom, ['to all']);
  });

  test('a message comes again if its handler fails', async (t) => {
    const ann = await world(t)('ann');
    let calls = 0;
    ann.on('message', async () => {
      if (++calls === 1) throw new Error(`no\n${'💥'.repeat(300)}`);
    });
    await ann.send({ id: ann.id }, 1);
    await becomes(() => [calls, ann.network.frames('ack').length, ann.errors.length], [2, 1, 1]);
  });

  test('an operator can remove somebody from a room', async (t) => {
    const arrive = world(t);
    const ann = await arrive('ann');
    const closed = record(await ann.join('lobby'), 'closed', (reason) => reason.code);
    const [{ id }] = await ann.list({ service: 'lobby' });
    await node.request('DELETE', `/v1/leases/${id}?evict=true&ns=${arrive.ns}`);
    await becomes(() => closed, ['evicted']);
  });

  test('mistakes are explained, and leave the client usable', async (t) => {
    const ann = await world(t)('ann');
    await assert.rejects(ann.join('no\nnewline'), { code: 'invalid_request', message: /service/ });
    await assert.rejects(ann.join('lobby', { age: 7 }), { code: 'invalid_request', message: /meta/ });
    await assert.rejects(ann.send('bob', 1), /one recipient/);
    await assert.rejects(ann.send({ owner: 'bob' }), /JSON value/);
    await assert.rejects(ann.send({ owner: 'bob' }, 'x'.repeat(2 << 20)), { code: 'too_large' });
    assert.throws(() => ann.follow('bob', () => {}), /list of owners/);
    assert.throws(() => ann.on('mesage', () => {}), /want state, message, error/);
    const room = await ann.join('lobby');
    assert.throws(() => room.flag('typing'), /duration/);
    room.on('change', () => assert.fail('from a listener'));
    await eventually(() => assert.match(ann.errors[0].message, /from a listener/));
    assert.deepEqual(ann.states, []);
  });
});
