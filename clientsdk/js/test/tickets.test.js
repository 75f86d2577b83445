import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import { backend, becomes, client, Network, record, views } from './fixture.js';
import { eventually, startDev } from './nodes.js';

const node = await startDev();

describe('tickets', { concurrency: true }, () => {
  after(() => node.kill());

  test('a ticket names the owner and what it may do', async (t) => {
    const { ticket } = await backend(node);
    const claims = { join: ['lobby'], follow: ['auth0|*'], send: ['auth0|*'] };
    const [ann, bob] = await Promise.all(['auth0|a', 'auth0|b'].map((sub) => client(t, node.url, { getTicket: async () => ticket(sub, claims) })));
    const room = await ann.join('lobby', { name: 'Ann' });
    const [seen, senders, online] = [views(room), record(ann, 'message', (m) => m.from), []];
    ann.follow([bob.owner], (f) => online.push(f.online));
    const his = await bob.join('lobby');
    his.flag('typing', 60_000);
    await his.send('to all');
    await bob.send({ owner: ann.owner }, 'to Ann');
    await becomes(() => [seen.at(-1), senders, online], ['auth0|a auth0|b+typing', [bob.owner, bob.owner], [true]]);

    await assert.rejects(bob.join('private'), { code: 'forbidden' });
    await assert.rejects(bob.list({ service: 'private' }), { code: 'forbidden' });
    await assert.rejects(bob.count('private'), { code: 'forbidden' });
    await assert.rejects(bob.send({ owner: 'eve' }, 1), { code: 'forbidden' });
    bob.follow(['eve'], () => {});
    await becomes(() => bob.errors.map((error) => error.code), ['forbidden']);
  });

  test('a room has nothing in common with the service of its name', async (t) => {
    const { ns, ticket } = await backend(node);
    const api = (method, path, body) => node.request(method, `/v1/${path}?ns=${ns}`, body);
    await api('PUT', 'leases/web-1', { service: 'web', address: '10.0.0.5', port: 80, ttl_ms: 600_000 });
    await api('PUT', 'leases/web-2', { service: 'web', owner: 'ops', address: '10.0.0.6', port: 80, ttl_ms: 600_000 });
    const bot = await client(t, node.url, { ns, owner: 'bot' });
    const ann = await client(t, node.url, { getTicket: async () => ticket('ann', { join: ['web'] }) });
    const [hers, its] = [ann, bot].map((me) => record(me, 'message', (m) => m.body));
    await bot.join('web');
    const room = await ann.join('web');
    await becomes(() => room.people.map((person) => person.owner).sort(), ['ann', 'bot']);
    assert.deepEqual((await ann.list({ service: 'web' })).map((lease) => lease.owner).sort(), ['ann', 'bot']);

    await api('POST', 'services/web/messages', { body: 'reload' });
    await room.send('hello');
    await becomes(() => [hers, its], [['hello'], ['reload', 'hello']]);
    assert.deepEqual((await api('GET', 'mailboxes/web-1/messages')).messages.map((m) => m.body), ['reload']);
    await assert.rejects(ann.register({ service: 'web', address: '192.0.2.66', port: 80 }), { code: 'forbidden' });
  });

  test('a ticket is refreshed on the same socket, although getTicket fails for a while', async (t) => {
    const { ticket } = await backend(node);
    let calls = 0;
    const getTicket = () => ([1, 3].includes(++calls) ? assert.fail('backend down') : ticket('ann'));
    const ann = await client(t, node.url, { getTicket, network: new Network({ ticketLife: 2000 }) });
    await becomes(() => calls > 4, true);
    assert.deepEqual([ann.network.sockets.length, ann.states], [1, []]);
  });

  test('a client reconnects while the backend is down', async (t) => {
    const { ticket } = await backend(node);
    let calls = 0;
    const ann = await client(t, node.url, { getTicket: () => (++calls === 1 ? ticket('ann') : assert.fail('backend down')) });
    ann.network.socket.cut();
    await becomes(() => ann.states, ['reconnecting', 'connected']);
  });

  test('a client comes back after its ticket has expired', async (t) => {
    const { ticket } = await backend(node);
    let seconds = 600;
    const getTicket = () => (seconds ? ticket('ann', { seconds, join: ['lobby'] }) : assert.fail('backend down'));
    const ann = await client(t, node.url, { getTicket });
    const room = await ann.join('lobby');
    seconds = 1;
    await eventually(() => ann.refreshTicket());
    seconds = 0;
    await becomes(() => ann.state, 'reconnecting');
    await becomes(() => ann.errors[0]?.code, 'ticket_failed');
    seconds = 600;
    await room.update({ back: 'yes' });
    await becomes(() => room.people[0]?.meta, { back: 'yes' });
  });

  for (const reconnect of [false, true]) {
    test(`a narrower ticket closes the rooms that it excludes${reconnect ? ', after a reconnect too' : ''}`, async (t) => {
      const { ticket } = await backend(node);
      let claims = { join: ['kept', 'hidden', 'visible'] };
      const ann = await client(t, node.url, { getTicket: () => ticket('ann', claims), ttl: 120_000 });
      const rooms = await Promise.all(claims.join.map((name) => ann.join(name)));
      const closed = rooms.map((room) => record(room, 'closed', (reason) => reason?.code));
      if (reconnect) ann.network.socket.cut();
      claims = { join: ['kept', 'new'], see: ['visible'] };
      await ann.refreshTicket();
      await becomes(() => closed, [[], ['forbidden'], ['forbidden']]);
      for (const room of rooms.slice(1)) {
        assert.deepEqual([room.people, room.count], [[], 0]);
        await assert.rejects(room.update({ late: 'yes' }), { code: 'forbidden' });
      }
      await ann.join('new');
      assert.deepEqual(ann.errors, []);
    });
  }

  test('follow continues with the owners that each ticket allows', async (t) => {
    const { ticket } = await backend(node);
    const arrive = (owner) => client(t, node.url, { getTicket: () => ticket(owner) });
    let follow = ['bob', 'team-*'];
    const ann = await client(t, node.url, { getTicket: () => ticket('ann', { follow }) });
    const seen = [];
    ann.follow(['ann', 'bob', 'eve', 'team-1'], (f) => seen.push(`${f.owner} ${f.online}`));
    await becomes(() => seen.toSorted(), ['ann true', 'bob false', 'team-1 false']);

    follow = ['bob'];
    await ann.refreshTicket();
    await ann.refreshTicket();
    await arrive('team-1');
    await arrive('bob');
    await becomes(() => seen.slice(3), ['bob true']);

    follow = ['*'];
    await ann.refreshTicket();
    await becomes(() => seen.slice(4).sort(), ['eve false', 'team-1 true']);
    assert.deepEqual(ann.errors.map(({ code, message }) => `${code} ${/lacks (.*):/.exec(message)?.[1]}`), ['forbidden eve', 'forbidden team-1']);
  });

  test('a ticket of another owner ends the client', async (t) => {
    const { ticket } = await backend(node);
    let owner = 'ann';
    const me = await client(t, node.url, { getTicket: () => ticket(owner), network: new Network({ ticketLife: 1000 }) });
    owner = 'bob';
    await assert.rejects(me.refreshTicket(), { name: 'RollcallError' });
    assert.equal(me.state, 'connected');
    me.network.socket.cut();
    await becomes(() => me.state, 'disconnected');
    await eventually(() => assert.match(me.errors.at(-1).message, /another owner/));
  });

  test("connect rejects with the server's explanation of a ticket that cannot work", async (t) => {
    const { ticket } = await backend(node);
    for (const [bad, message] of [[ticket('ann', { aud: 'other' }), /aud/], [ticket('ann', { seconds: -600 }), /expired/], ['<html>', /./]]) {
      await assert.rejects(client(t, node.url, { getTicket: () => bad }), { name: 'RollcallError', code: 'unauthenticated', message });
    }
    await assert.rejects(client(t, node.url, { getTicket: () => ({ ticket: 'x' }) }), /as a string/);
    await assert.rejects(client(t, node.url, { getTicket: () => assert.fail('backend down'), timeout: 300 }), { code: 'timeout', message: /backend down/ });
  });
});
