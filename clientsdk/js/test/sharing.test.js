// Many parts of a page use the same rooms and owners, and a client has only 100 watches.

import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { becomes, client, record, views } from './fixture.js';
import { application } from './link.js';
import { startDev } from './nodes.js';

const node = await startDev();
const range = (length) => Array.from({ length }, (_, i) => i);
const distinct = (values) => [...new Set(values)];
const openWatches = ({ network }) => network.frames('watch').length - network.frames('unwatch').filter(({ watch }) => watch).length;

/** Returns Ann, whose tickets have the current claims, and a function that connects others. */
async function world(t) {
  const app = await application(node);
  const claims = {};
  const ann = await client(t, node.url, { getTicket: () => app.ticket('ann', claims) });
  return { app, ann, claims, arrive: (owner) => client(t, node.url, { ns: app.ns, owner, grace: 0 }) };
}

describe('shared watches', { concurrency: true }, () => {
  after(() => node.kill());

  test('the observers and joins of a room have one, until the last leaves', async (t) => {
    const { ann, arrive } = await world(t);
    const bob = await arrive('bob');
    await bob.join('table');
    const [first, ...rows] = await Promise.all(range(120).map(() => ann.observe('table')));
    first.on('join', () => assert.fail('from a listener'));
    const seen = rows.map(views);

    const joined = await ann.join('table');
    const late = await ann.observe('table');
    assert.deepEqual([joined.count, late.count, ann.errors.length], [2, 2, 1]);
    await Promise.all([first, first, joined, late].map((room) => room.leave()));
    await becomes(() => distinct(seen.map(String)), ['bob,ann bob,bob']);
    assert.equal(ann.network.frames('watch').length, 1);

    ann.network.socket.cut();
    await bob.close();
    await becomes(() => distinct(rows.map(({ count }) => count)), [0]);
    await Promise.all(rows.map((room) => room.leave()));
    await becomes(() => ann.network.frames('unwatch').filter(({ watch }) => watch).length, 1);
  });

  test('an observer sees its own person go when the join is evicted', async (t) => {
    const { app, ann } = await world(t);
    const [observed] = await Promise.all([ann.observe('table'), ann.join('table')]);
    const seen = views(observed);
    await app.end((await ann.list({ service: 'table' }))[0]);
    await becomes(() => seen, ['ann', '']);
  });

  test('a refusal closes all observers, and a later one starts over', async (t) => {
    const { ann, claims } = await world(t);
    const closed = (await Promise.all(range(2).map(() => ann.observe('table')))).map((room) => record(room, 'closed', ({ code }) => code));
    claims.join = [];
    await ann.refreshTicket();
    await becomes(() => closed, [['forbidden'], ['forbidden']]);

    claims.join = ['table'];
    await ann.refreshTicket();
    assert.equal((await ann.observe('table')).count, 0);
  });

  test('counts share one, and a join or a single count still includes the latest write', async (t) => {
    const { ann, arrive } = await world(t);
    const seen = range(120).map(() => []);
    const stops = seen.map((counts) => ann.count('table', ({ people }) => counts.push(people)));
    const observed = await ann.observe('table', { people: false });
    assert.equal(openWatches(ann), 1);

    assert.equal((await ann.join('table', {}, { people: false })).count, 1);
    await (await arrive('bob')).join('table');
    const counts = await Promise.all(range(120).map(() => ann.count('table')));
    assert.deepEqual(distinct(counts.map(({ people }) => people)), [2]);
    await becomes(() => [observed.count, ...distinct(seen.map(String))], [2, '0,1,2']);

    const late = [];
    ann.count('table', (count) => late.push(count));
    for (const stop of [...stops, ...stops]) stop();
    await nextTurn();
    assert.deepEqual(late, [{ people: 2, leases: 2 }]);
    await becomes(() => openWatches(ann), 1);
  });

  test('a single count does not share the response to an earlier one', async (t) => {
    const { ann, arrive } = await world(t);
    const { socket } = ann.network;
    socket.pause();
    const earlier = ann.count('table');
    await (await arrive('bob')).join('table');

    const later = ann.count('table');
    socket.resume();
    await earlier;
    assert.equal((await later).people, 1);
  });

  test('120 follows of five owners have one', async (t) => {
    const { ann, arrive } = await world(t);
    const seen = [];
    const listener = ({ owner, online }) => owner === 'user0' && seen.push(online);
    const stops = [ann.follow(['user0'], () => assert.fail('from a listener')), ...range(120).map((i) => ann.follow([`user${i % 5}`], listener))];
    await becomes(() => seen.length, 24);
    seen.length = 0;

    stops.push(ann.follow(['user0'], listener));
    ann.follow(['user0'], listener)();
    await nextTurn();
    assert.deepEqual(seen.splice(0), [false]);

    stops[1]();
    await ann.refreshTicket();
    await arrive('user0');
    await becomes(() => seen, Array(24).fill(true));
    assert.deepEqual([ann.network.frames('watch').length, ann.errors.length], [1, 2]);
    for (const stop of stops) stop();
    await becomes(() => openWatches(ann), 0);
  });

  test('follows that come one by one are merged, and repeat nothing', async (t) => {
    const { ann, arrive } = await world(t);
    const seen = [];
    const follow = (i) => ann.follow([`user${i}`], ({ owner, online }) => seen.push(`${owner} ${online}`));
    for (const i of range(20)) {
      follow(i);
      await becomes(() => seen.length, i + 1);
    }
    for (const i of range(1000)) follow(20 + i);
    await becomes(() => [seen.length, openWatches(ann) < 10], [1020, true]);

    ann.network.socket.cut();
    await arrive('user0');
    await becomes(() => [seen.slice(1020), ann.errors], [['user0 true'], []]);
  });

  test('an owner whom nobody follows any more does not end the watch under a narrower ticket', async (t) => {
    const { ann, arrive, claims } = await world(t);
    const seen = [];
    const stop = ann.follow(['eve'], () => {});
    ann.follow(['bob'], ({ online }) => seen.push(online));
    await becomes(() => seen, [false]);

    stop();
    claims.follow = ['bob'];
    await ann.refreshTicket();
    await arrive('bob');
    await becomes(() => [seen, ann.errors], [[false, true], []]);
  });

  test('at the limit, only what needs another watch is refused', async (t) => {
    const { ann } = await world(t);
    const seen = [];
    ann.follow(['bob'], ({ owner }) => seen.push(owner));
    const [room] = await Promise.all(range(99).map((i) => ann.observe(`room${i}`)));

    await assert.rejects(ann.observe('other'), RangeError);
    await assert.rejects(ann.join('other'), RangeError);
    assert.throws(() => ann.count('other', () => {}), RangeError);
    assert.throws(() => ann.follow(['bob'], () => {}, { status: true }), RangeError);
    assert.equal(ann.network.frames('register').length, 1); // the device

    ann.follow(['eve'], ({ owner }) => seen.push(owner));
    await ann.join('room1');
    await becomes(() => [seen, ann.errors], [['bob', 'eve'], []]);
    await room.leave();
    await ann.join('other');
  });

  test('at the limit, stopping a follow frees its watch at once', async (t) => {
    const { ann } = await world(t);
    const stop = ann.follow(['bob'], () => {});
    await Promise.all(range(99).map((i) => ann.observe(`room${i}`)));

    stop();
    await ann.count('other');
  });
});
