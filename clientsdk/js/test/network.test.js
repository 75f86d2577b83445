import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import { becomes, client, namespace, Network, record, views } from './fixture.js';
import { eventually, startDev } from './nodes.js';

const node = await startDev();

describe('a bad network', { concurrency: true }, () => {
  after(() => node.kill());

  test('a lost response causes no second lease and no second message', async (t) => {
    const network = new Network({ loseResponseTo: 'register' });
    const ann = await client(t, node.url, { network, ns: namespace(), owner: 'ann' });
    network.loseResponseTo = 'register';
    await ann.join('lobby');
    assert.equal((await ann.list()).length, 2);

    const bodies = record(ann, 'message', (message) => message.body);
    network.loseResponseTo = 'send';
    await ann.send({ owner: 'ann' }, 'first');
    await ann.send({ owner: 'ann' }, 'last');
    await becomes(() => bodies, ['first', 'last']);

    network.loseResponseTo = 'heartbeat';
    network.socket.cut();
    const beats = () => network.frames('heartbeat').filter(({ id }) => id === ann.id).map(({ seq }) => seq);
    const before = beats().length;
    await eventually(() => assert.equal(beats()[before + 1], beats()[before] ?? NaN));
  });

  for (const op of ['register', 'heartbeat']) {
    test(`a device is renewed at once when its socket breaks during a ${op}`, async (t) => {
      const network = new Network({ loseResponseTo: op });
      const ann = await client(t, node.url, { network, ns: namespace(), owner: 'ann', ttl: 600_000 });
      if (op === 'heartbeat') network.socket.cut();
      // After a proxy's close frame, only a seq that the broken socket has not carried keeps the lease.
      const seqs = () => network.frames('heartbeat').filter(({ id }) => id === ann.id).map(({ seq }) => seq);
      await becomes(seqs, op === 'register' ? [1] : [1, 1, 2]);
    });
  }

  test('a message whose ack was lost is handled once', async (t) => {
    const ns = namespace();
    const network = new Network({ refuse: { op: 'ack', code: 'overloaded' } });
    const ann = await client(t, node.url, { network, ns, owner: 'ann' });
    const bodies = record(ann, 'message', ({ body }) => (body === 'first' && network.socket.cut(), body));
    for (const body of ['first', 'last']) await ann.send({ id: ann.id }, body);
    await becomes(() => bodies.at(-1), 'last');
    network.refuse = undefined;
    network.socket.cut();
    await becomes(async () => (await node.request('GET', `/v1/mailboxes/${ann.id}?ns=${ns}`)).pending, 0);
    assert.deepEqual(bodies, ['first', 'last']);
  });

  test('a room without a listener keeps only its latest messages', async (t) => {
    const ns = namespace();
    const ann = await client(t, node.url, { ns, owner: 'ann' });
    const room = await ann.join('lobby');
    await ann.send({ owner: 'ann' }, 'personal');
    await Promise.all(Array.from({ length: 110 }, (_, i) => room.send(i)));
    await becomes(async () => (await node.request('GET', `/v1/mailboxes/${ann.id}?ns=${ns}`)).pending, 100);
    const bodies = record(ann, 'message', ({ body }) => body);
    await becomes(() => [bodies[0], bodies.length], ['personal', 100]);
  });

  test('an unanswered heartbeat replaces the socket, with no leave and no lost event', async (t) => {
    const ns = namespace();
    const ann = await client(t, node.url, { ns, owner: 'ann', ttl: 600_000, grace: 0 });
    const seen = views(await ann.join('lobby'));
    const events = [];
    ann.watch({ service: 'lobby' }, ({ type }) => events.push(type));
    await ann.register({ ttl: 6000 });
    await becomes(() => events, ['snapshot']);
    ann.network.socket.dead = true;
    await (await (await client(t, node.url, { ns, owner: 'bob' })).join('lobby')).leave();
    await becomes(() => [seen, events, ann.states.slice(0, 2)], [['ann'], ['snapshot', 'registered', 'left'], ['reconnecting', 'connected']]);
  });

  for (const [op, code] of [['list', 'no_leader'], ['heartbeat', 'overloaded']]) {
    test(`a node that keeps refusing ${op} with ${code} is abandoned`, async (t) => {
      const ann = await client(t, node.url, { ns: namespace(), owner: 'ann', ttl: 3000 });
      ann.network.socket.refuse = { op, code };
      await ann.list();
      await becomes(() => [ann.network.sockets.length > 1, ann.state], [true, 'connected']);
    });
  }

  test('a client without leases notices a silent socket', async (t) => {
    const me = await client(t, node.url, { ttl: 1000 });
    me.network.socket.dead = true;
    await becomes(() => me.states.slice(0, 2), ['reconnecting', 'connected']);
  });

  test('after a sleep the client is back in its rooms, as it left them', async (t) => {
    const ns = namespace();
    const bob = await client(t, node.url, { ns, owner: 'bob' });
    const ann = await client(t, node.url, { ns, owner: 'ann', ttl: 2000 });
    const [hers, abandoned] = await Promise.all([ann.join('lobby', { name: 'Ann' }), ann.join('other')]);
    await hers.update({ mood: 'sleepy' });
    const service = await ann.register({ service: 'web', ttl: 2000 });
    await service.update({ state: 'draining', port: 81 });
    const lost = record(service, 'lost', (record) => record.cause);

    ann.network.down = true;
    await becomes(async () => (await bob.list()).map(({ owner }) => owner), ['bob']);
    const leaving = abandoned.leave();
    await bob.send({ owner: 'ann' }, 'wake up');
    const his = await bob.join('lobby');
    const bodies = record(ann, 'message', (message) => message.body);
    ann.network.down = false;

    await leaving;
    const people = [{ owner: 'ann', meta: { name: 'Ann', mood: 'sleepy' }, flags: [], status: 'online' }, { owner: 'bob', meta: {}, flags: [], status: 'online' }];
    await becomes(() => [his.people, hers.people, bodies, ann.state, lost[0]], [people, people, ['wake up'], 'connected', 'expired']);
    await becomes(async () => (await bob.list({ service: 'web' })).map(({ id, state, port }) => [id, state, port]), [[service.id, 'draining', 81]]);
    await becomes(async () => [await bob.list({ service: 'other' }), ann.errors], [[], []]);
  });

  test("an operator's drain outlasts a cut", async (t) => {
    const ns = namespace();
    const [bob, ann] = [await client(t, node.url, { ns }), await client(t, node.url, { ns })];
    const service = await ann.register({ id: 'web-1', service: 'web', ttl: 2000 });
    // On a busy machine the lease may have expired already, and come back under another epoch.
    await eventually(() => node.request('PATCH', `/v1/leases/web-1?ns=${ns}`, { epoch: service.epoch, state: 'draining' }));
    const states = async () => (await bob.list({ service: 'web' })).map(({ state }) => state);
    ann.network.down = true;
    await becomes(states, []);
    ann.network.down = false;
    await becomes(states, ['draining']);
  });

  test('a join that times out leaves no member behind', async (t) => {
    const ns = namespace();
    const ann = await eventually(() => client(t, node.url, { ns, owner: 'ann', ttl: 600_000, timeout: 1000 }));
    ann.network.socket.pause();
    await assert.rejects(ann.join('lobby'), { code: 'timeout' });
    ann.network.down = true;
    const members = async () => (await node.request('GET', `/v1/alive?service=lobby&ns=${ns}`)).count;
    await becomes(members, 1);
    ann.network.down = false;
    ann.network.socket.cut();
    await becomes(members, 0);
  });

  test('watches start over when the cluster has forgotten their revision', async (t) => {
    const forgetful = await startDev();
    t.after(() => forgetful.kill());
    const [ann, bob] = await Promise.all(['ann', 'bob'].map((owner) => client(t, forgetful.url, { owner })));
    await bob.join('lobby');
    const room = await ann.join('lobby');
    const friends = [];
    ann.follow(['bob', 'eve'], (f) => friends.push(`${f.owner} ${f.online}`));
    await becomes(() => friends, ['bob true', 'eve false']);
    await forgetful.kill();
    await bob.close();
    await forgetful.start();
    await becomes(() => [room.people.map(({ owner }) => owner), friends.slice(2), ann.state], [['ann'], ['bob false'], 'connected']);
  });
});
