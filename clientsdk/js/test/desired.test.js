import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { becomes, client, record, views } from './fixture.js';
import { application, Link } from './link.js';
import { eventually, startDev } from './nodes.js';

const node = await startDev('--owner-leases=6');

/** Returns an application, with functions that connect a person, put a device to sleep, and wake it. */
async function world(t) {
  const app = await application(node);
  return {
    ...app,
    arrive: (owner, options, urls = node.url) => client(t, urls, { network: new Link(), getTicket: () => app.ticket(owner), ...options }),
    async doze(me) {
      me.network.unplug();
      await app.end(me);
      await becomes(() => me.state, 'reconnecting');
    },
    async wake(me) {
      me.network.unplugged = false;
      await becomes(() => me.state, 'connected');
    },
  };
}

/** Records each new value of the first person's mood. */
function moods(room) {
  const seen = [];
  room.on('change', ([person]) => person && person.meta.mood !== seen.at(-1) && seen.push(person.meta.mood));
  return seen;
}

describe('the desired state', { concurrency: true }, () => {
  after(() => node.kill());

  test('the next node is tried while the first is still silent', async (t) => {
    const { arrive } = await world(t);
    const silent = createServer((socket) => socket.resume().on('error', () => {})).listen(0, '127.0.0.1');
    t.after(() => silent.close());
    await once(silent, 'listening');
    const network = new Link();
    let raced;
    network.WebSocket = class extends network.WebSocket {
      constructor(url, protocol) {
        const [first] = network.sockets;
        raced ??= first && first.readyState === first.CONNECTING;
        super(first ? url : `ws://127.0.0.1:${silent.address().port}`, protocol);
      }
    };
    await arrive('ann', { network }, [node.url, node.url.replace('127.0.0.1', 'localhost')]);
    assert(raced);
  });

  test('deadlines and the default grace period grow with the round trip', async (t) => {
    const { arrive } = await world(t);
    let delay = 1100;
    const network = new Link(() => delay);
    network.WebSocket = class extends network.WebSocket {
      emit(name, ...args) {
        return name === 'open' ? setTimeout(() => super.emit(name), 2 * delay) : super.emit(name, ...args); // the handshake crosses the link too
      }
    };
    const ann = await arrive('ann', { network, ttl: 8000 });
    assert.equal(ann.network.frames('register')[0].leave_on_close_ms, 20_000);
    await becomes(() => ann.network.frames('heartbeat').length > 1, true);
    delay = 0;
    assert.equal(ann.network.sockets.length, 1);
  });

  test('a signal cancels connect and join, and onRetry hears why they wait', async (t) => {
    const { arrive, wake } = await world(t);
    const cancel = new AbortController();
    const options = { getTicket: () => assert.fail('down'), signal: cancel.signal, onRetry: (error) => cancel.abort(error) };
    await assert.rejects(arrive('ann', options), { code: 'ticket_failed' });
    const ann = await arrive('ann');
    ann.network.unplug();
    for (const method of ['join', 'observe']) {
      await assert.rejects(ann[method]('lobby', ...(method === 'join' ? [{}] : []), { signal: AbortSignal.timeout(50) }), { name: 'TimeoutError' });
    }
    await wake(ann);
    await becomes(() => ann.list({ service: 'lobby' }), []);
  });

  test('an update that timed out is still wanted, and connected means back in the room', async (t) => {
    const { arrive, doze, wake } = await world(t);
    const ann = await eventually(() => arrive('ann', { timeout: 1000 }));
    const room = await eventually(() => ann.join('lobby', { mood: 'old' }));
    await doze(ann);
    await assert.rejects(room.update({ mood: 'new' }), { code: 'timeout' });
    const seen = record(ann, 'state', (state) => [state, room.people[0].meta.mood]);
    await wake(ann);
    assert.deepEqual(seen[0], ['connected', 'new']);
  });

  test('updates are merged, and an invalid one spoils no other', async (t) => {
    const { arrive, doze, wake } = await world(t);
    const ann = await arrive('ann');
    const room = await ann.join('lobby');
    await Promise.all(Array.from({ length: 300 }, (_, i) => room.update({ [i % 2 ? 'x' : 'y']: String(i), z: undefined })));
    assert.equal(ann.network.frames('update').length, 1);
    await doze(ann);
    const patches = [{ a: '1' }, { ['k'.repeat(99)]: '', x: 'spoilt' }, { b: '1' }, { b: 7 }, { b: '2' }];
    const results = Promise.all(patches.map((patch) => room.update(patch).catch(({ code }) => code)));
    await wake(ann);
    assert.deepEqual(await results, [undefined, 'invalid_request', undefined, 'invalid_request', undefined]);
    await becomes(() => room.people[0].meta, { x: '299', y: '298', a: '1', b: '2' });
  });

  test('an update that an abandoned node carries out late has no effect', async (t) => {
    const ann = await (await world(t)).arrive('ann');
    const room = await ann.join('lobby', { mood: 'first' });
    const [seen, { socket }] = [moods(room), ann.network];
    socket.close = socket.terminate = () => {};
    const thaw = socket.stall();
    const late = room.update({ mood: 'late' });
    await sleep(0);
    socket.abandon();
    await Promise.all([late, room.update({ mood: 'last' })]);
    const answered = new Promise((resolve) => socket.on('message', (text) => JSON.parse(text).written_ms && resolve()));
    thaw();
    await answered;
    await room.update({ done: 'yes' });
    await becomes(() => [seen, room.people[0].meta.done], [['first', 'last'], 'yes']);
  });

  for (const [writers, want] of [['laptop', ['laptop']], ['phone laptop', ['laptop']], ['laptop phone', ['laptop', 'phone']]]) {
    for (const ended of [true, false]) {
      const play = async (t, gap) => {
        const { arrive, doze, wake } = await world(t);
        const devices = { laptop: await arrive('ann'), phone: await arrive('ann', { status: 'away' }) };
        await sleep(3000); // so that the memberships are younger than the last heartbeats
        const rooms = { laptop: await devices.laptop.join('lobby', { mood: 'old' }), phone: await devices.phone.join('lobby', { mood: 'old' }) };
        const [seen, statuses, choices] = [moods(rooms.laptop), [], { laptop: 'busy', phone: 'online' }];
        devices.laptop.watchStatus((status) => statuses.push(status));
        await becomes(() => statuses, ['away']);
        await (ended ? doze(devices.phone) : devices.phone.network.unplug());
        const writes = [];
        for (const name of writers.split(' ')) {
          if (writes.length > 0) await sleep(gap);
          writes.push(Promise.all([rooms[name].update({ mood: name }), devices[name].setStatus(choices[name])]));
          if (name === 'laptop') await writes.at(-1);
        }
        const { sockets } = devices.phone.network;
        const next = sockets.length;
        await Promise.all([wake(devices.phone), ...writes, rooms.phone.update({ back: 'yes' })]);

        // The order is known only to within a response time. If a busy machine took longer than the gap, either order is right.
        if (writes.length > 1 && Date.now() - sockets[next].createdAt >= gap) return play(t, 2 * gap);
        await becomes(() => [rooms.laptop.people[0].meta.back, seen.slice(1), statuses.slice(1)], ['yes', want, want.map((name) => choices[name])]);
      };
      test(`the last of "${writers}" wins when the phone returns${ended ? ' after its end' : ''}`, (t) => play(t, 2000));
    }
  }

  for (const late of ['laptop', 'phone']) {
    test(`a write of another key brings back no old value, when the ${late} is late`, async (t) => {
      const { arrive, wake } = await world(t);
      const [laptop, phone] = [await arrive('ann'), await arrive('ann')];
      const [other, room] = [await laptop.join('lobby', { mood: 'first' }), await phone.join('lobby', { mood: 'second' })];
      await becomes(() => other.people[0].meta.mood, 'second');
      if (late === 'phone') phone.network.unplug();
      else laptop.network.socket.pause();
      const last = room.update({ mood: 'last' });
      await (late === 'phone' ? sleep(500) : last);
      const adopted = other.update({ page: '1' });
      if (late === 'phone') await adopted.then(() => wake(phone));
      await becomes(() => room.people[0].meta.page, '1');
      await room.update({ done: 'yes' });
      laptop.network.socket.resume();
      await Promise.all([last, adopted]);
      await becomes(() => room.people[0].meta, { mood: 'last', page: '1', done: 'yes' });
    });
  }

  for (const people of [true, false]) {
    test(`a device ${people ? 'with' : 'without'} people can write an earlier value again`, async (t) => {
      const { arrive } = await world(t);
      const rooms = [];
      for (const options of [{}, {}, { people }]) rooms.push(await (await arrive('ann')).join('lobby', { mood: 'a' }, options));
      for (const [i, mood] of [[0, 'b'], [0, 'c'], ...(people ? [[1, 'a']] : []), [2, 'b']]) {
        await rooms[i].update({ mood });
        await becomes(() => rooms.every(({ people: [ann] }) => !ann || ann.meta.mood === mood), true);
      }
      await rooms[0].update({ page: '1' });
      await becomes(() => rooms[1].people[0].meta, { mood: 'b', page: '1' });
    });
  }

  test('the status of a slow connect is as old as the call', async (t) => {
    const { arrive, ticket } = await world(t);
    const ann = await arrive('ann', { status: 'online', getTicket: () => sleep(600).then(() => ticket('ann')) });
    assert(ann.network.frames('register')[0].choice.age_ms >= 500);
  });

  test('a listener can reply after it has called close', async (t) => {
    const { arrive } = await world(t);
    const [ann, bob] = [await arrive('ann'), await arrive('bob')];
    const bodies = record(bob, 'message', ({ body }) => body);
    ann.on('message', async () => {
      void ann.close();
      await sleep(200);
      await ann.send({ owner: 'bob' }, 'bye');
    });
    await bob.send({ owner: 'ann' }, 'stop');
    await becomes(() => bodies, ['bye']);
  });

  test('a new status or profile brings back no old meta', async (t) => {
    const { arrive, ticket } = await world(t);
    let name = 'Ann';
    const phone = await arrive('ann', { getTicket: () => ticket('ann', { public_profile: { name } }) });
    await phone.join('lobby', { mood: 'old' });
    await (await arrive('ann')).join('lobby', { mood: 'new' });
    const bob = await arrive('bob', { getTicket: () => ticket('bob', { join: [], see: ['lobby'] }) });
    const room = await bob.observe('lobby');
    const seen = moods(room);
    await phone.setStatus('busy');
    name = 'Anna';
    await phone.refreshTicket();
    const people = [{ owner: 'ann', meta: { mood: 'new' }, flags: [], status: 'busy', profile: { name } }];
    await becomes(async () => [seen, room.people, (await bob.observe('lobby')).people], [['new'], people, people]);
  });

  test('after a long gap, rooms and follows show the net change, and watches every event', async (t) => {
    const { arrive, end, wake } = await world(t);
    const ann = await arrive('ann', { ttl: 1500 });
    const [seen, friends, events] = [views(await ann.join('lobby')), [], []];
    ann.follow(['bob'], ({ online }) => friends.push(online));
    ann.watch({ service: 'lobby' }, ({ owner, type }) => owner === 'ann' || events.push(type));
    await becomes(() => [friends, events], [[false], ['snapshot']]);
    ann.network.unplug();
    for (const stays of [false, false, true]) {
      const bob = await arrive('bob');
      await bob.join('lobby');
      if (!stays) await bob.close().then(() => end(bob));
    }
    await sleep(2000);
    await wake(ann);
    await becomes(() => [seen, friends, events.length], [['ann', 'ann bob'], [false, true], 6]);
  });

  for (const first of [true, false]) {
    test(`a listener that awaits close${first ? '' : ' after other work'} acknowledges its message`, async (t) => {
      const { arrive } = await world(t);
      const bob = await arrive('bob');
      await bob.send({ owner: 'ann' }, 'log out');
      const ann = await arrive('ann');
      ann.on('message', async () => {
        if (!first) await sleep(1);
        await ann.close();
      });
      await once(ann.network.socket, 'close');
      const bodies = record(await arrive('ann'), 'message', ({ body }) => body);
      await bob.send({ owner: 'ann' }, 'hello');
      await becomes(() => bodies, ['hello']);
    });
  }

  test('close does not acknowledge the message of a listener that is stuck', async (t) => {
    const ann = await (await world(t)).arrive('ann');
    await ann.send({ owner: 'ann' }, 1);
    await new Promise((resolve) => ann.on('message', () => new Promise(resolve)));
    await Promise.all([once(ann.network.socket, 'close'), ann.close()]);
    assert.deepEqual(ann.network.frames('ack'), []);
  });

  test('logging out closes the client and empties its rooms', async (t) => {
    const { arrive, ticket } = await world(t);
    let current = ticket('ann');
    const ann = await arrive('ann', { getTicket: () => current, grace: 0 });
    const seen = [await ann.join('lobby'), await ann.observe('lobby'), await (await arrive('bob')).observe('lobby')].map(views);
    current = null;
    await assert.rejects(ann.refreshTicket(), { code: 'logged_out' });
    await becomes(() => [ann.state, ...seen], ['disconnected', ...Array(3).fill(['ann', ''])]);
    await assert.rejects(arrive('ann', { getTicket: () => null }), { code: 'logged_out' });
  });

  test("a join waits for the old page's leases to end", async (t) => {
    const { arrive } = await world(t);
    const old = await arrive('ann', { grace: 0 });
    const [room] = await Promise.all(['a', 'b', 'c', 'd'].map((name) => old.join(name)));
    const ann = await arrive('ann');
    await eventually(() => assert.rejects(arrive('ann', { timeout: 500 }), { code: 'quota_exceeded' }));
    room.flag('typing', 60_000);
    await becomes(() => old.errors.map(({ code }) => code), ['quota_exceeded']);
    await Promise.all([ann.join('a'), becomes(() => ann.network.frames('register').length > 2, true).then(() => old.close())]);
    assert.deepEqual(ann.errors, []);
  });

  test('follow takes real names, and skips invalid ones', async (t) => {
    const { arrive, ticket } = await world(t);
    const follow = ['josé', 'a,b', 'new\nline', '..', null, 'é'.repeat(65)];
    const ann = await arrive('ann', { getTicket: () => ticket('ann', { follow }) });
    const seen = {};
    ann.follow(follow, ({ owner, status }) => (seen[owner] = status), { status: true });
    await arrive('josé', { status: 'busy' });
    await becomes(() => [seen, ann.errors.map(({ code }) => code)], [{ josé: 'busy', 'a,b': 'offline' }, ['invalid_request']]);
  });

  test('a client outlives a kick, but not a ban', async (t) => {
    const { arrive, ban } = await world(t);
    const ann = await arrive('ann', { status: 'invisible' });
    const closed = record(await ann.join('lobby'), 'closed');
    await ban({ owner: 'ann', room: 'lobby', reason: 'off topic' });
    await becomes(() => closed.map(({ problem }) => problem?.ban.reason), ['off topic']);
    const room = await ann.join('lobby');
    await ban({ owner: 'ann', reason: 'rude' });
    await becomes(() => [ann.states, room.count], [['reconnecting', 'connected'], 1]);
    assert.deepEqual(ann.network.sent.filter(({ choice }) => choice), ann.network.frames('register').slice(0, 1));
    await ban({ owner: 'ann', until: new Date(Date.now() + 600_000), reason: 'spam' });
    await becomes(() => [ann.state, room.count, ann.errors.map(({ code, problem }) => [code, problem.ban.reason])], ['disconnected', 0, [['kicked', 'rude'], ['banned', 'spam']]]);
    await assert.rejects(arrive('ann'), { code: 'banned' });
  });
});
