import assert from 'node:assert/strict';
import { test } from 'node:test';
import { backend, becomes, client, record, views } from './fixture.js';
import { startCluster } from './nodes.js';

test('a killed leader and a node that shuts down cause no leave and no lost event', async (t) => {
  const nodes = await startCluster({ size: 3, flags: ['--insecure'] });
  t.after(() => Promise.all(nodes.map((node) => node.kill())));
  const { ticket } = await backend(nodes[0]);
  const urls = nodes.map(({ url }) => url);
  const nodeOf = (me) => nodes.find(({ address }) => me.network.socket.url.includes(address));
  const arrive = async (owner, node) => {
    const me = await client(t, urls, { getTicket: () => ticket(owner, { join: ['lobby'] }), grace: 0 });
    while (nodeOf(me) !== node) {
      me.network.socket.cut();
      await me.list({ service: 'lobby' });
    }
    return Object.assign(me, { room: await me.join('lobby', { step: '0' }) });
  };
  const { leader: leaderID } = await nodes[0].request('GET', '/v1/cluster');
  const leader = nodes.find(({ id }) => id === leaderID);
  const follower = nodes.find((node) => node !== leader);
  const bob = await arrive('bob', follower);
  const ann = await arrive('ann', leader);
  await becomes(() => bob.room.count, 2);
  const [seenByAnn, seenByBob] = [views(ann.room), views(bob.room)];
  const shown = record(ann.room, 'change', (people) => Number(people[1].meta.step));
  const steps = [];
  ann.watch({ service: 'lobby' }, ({ leases, lease = leases.find(({ owner }) => owner === 'bob') }) => steps.push(Number(lease.meta.step)));
  await becomes(() => steps, [0]);
  const bodies = record(ann, 'message', (message) => message.body);

  const all = Array.from({ length: 30 }, (_, i) => i + 1);
  for (const step of all) {
    const pending = [bob.room.update({ step: String(step) }), bob.room.send(step)];
    if (step === 10) await leader.kill();
    if (step === 15) await leader.start();
    if (step === 20) nodeOf(ann).process.kill('SIGTERM');
    await Promise.all(pending);
  }
  await becomes(() => [steps, bodies, shown.at(-1), ann.state], [[0, ...all], all, 30, 'connected']);
  assert.deepEqual(shown, steps.filter((step) => shown.includes(step)), 'a room may skip values, but never goes back');
  assert.deepEqual([...new Set([...seenByAnn, ...seenByBob])], ['ann bob']);
  assert.deepEqual([ann.errors, bob.errors], [[], []]);
});
