import assert from 'node:assert/strict';
import { test } from 'node:test';
import { numberIds, register, registerAndFail } from './clients.js';
import { openTab } from './fixture.js';
import { eventually, runCommand, startCluster, startDev } from './nodes.js';

test('owners are listed in pages, and only a declared device is in trouble', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await tab.visit('#/owners', /^No people$/);
  await Promise.all(numberIds('valve', 51).map((id) => register(node, id, { owner: id })));
  await runCommand('expect', 'id', 'valve-x', '--addr', node.url);
  await registerAndFail(node, 'valve-x', 'battery', { owner: 'x <b>' });
  await runCommand('send', '--owner', 'x <b>', 'open', '--addr', node.url);
  await tab.page.getByRole('link', { name: /^Devices 5/ }).click();
  await tab.page.getByRole('link', { name: 'Next' }).click();
  await tab.expectText('tbody tr:last-child', /^valve-9 online now/);
  await tab.visit('#/owners?state=offline&prefix=x', /^1 person$/);
  await tab.expectText('tbody', /^x <b> offline .* ago 1 message waits$/);
  await tab.expectAccessible();
  await tab.page.getByLabel('Filter by name').fill('valve');
  await tab.page.keyboard.press('Enter');
  await tab.expectText('main', 'No person matches');
  await eventually(async () => {
    const { things: [troubled, ...others] } = await node.request('GET', '/v1/things?trouble=true');
    assert.deepEqual([troubled?.kind, troubled?.name, troubled?.state, others], ['device', 'valve-x', 'offline', []]);
  });
});

test('deaths stay explained after a room has turned over the event log, and after a restart', async (t) => {
  const [node] = await startCluster({ flags: ['--event-max=1000'] });
  const tab = await openTab(t, node);
  const run = (/** @type {string[]} */ ...args) => runCommand(...args, '--addr', node.url);
  await eventually(() => run('expect', 'service', 'web', '--min=2'));
  for (const reason of ['disk full', 'out of memory']) await registerAndFail(node, 'web-1', reason);
  await register(node, 'web-1');
  await Promise.all(numberIds('tab', 15).map(async (id) => {
    const path = `/v1/leases/${id}?ns=chat`;
    const { epoch } = await node.request('PUT', path, { owner: id, service: 'room', ttl_ms: 3_600_000 });
    for (let x = 0; x < 70; x++) await node.request('PATCH', path, { epoch, meta: { cursor: String(x) } });
  }));
  await node.kill();
  await node.start();

  await eventually(async () => assert.match(await run('incidents', '-o', 'json'), /out of memory/));
  assert.deepEqual((await node.request('GET', '/v1/leases/web-1/history')).events, []);
  assert.match(await run('why', 'web-1'), /UTC it failed (twice|2 times)/);
  assert.match(await run('history', 'web-1'), /out of memory[^]*disk full/);
  assert.equal((await node.request('GET', '/v1/availability?service=web')).health.deaths, 2);
  assert.deepEqual((await node.request('GET', '/v1/instances?service=web')).instances[0].periods.map((/** @type {any} */ { cause }) => cause), ['failed', 'failed', undefined]);
  await tab.visit('#/lease/web-1', /^web-1 is up/);
  await tab.expectText('.lead', 'died 2 times');
  await tab.expectText('.events', /out of memory.*disk full/);
});
