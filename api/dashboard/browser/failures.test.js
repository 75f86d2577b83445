import assert from 'node:assert/strict';
import { test } from 'node:test';
import { evict, register } from './clients.js';
import { openTab } from './fixture.js';
import { eventually, startCluster, startDev } from './nodes.js';

test('the words change when the leader is killed, the quorum is lost, and it returns', async (t) => {
  const nodes = await startCluster({ size: 3 });
  const [reader, second, third] = nodes;
  const tab = await openTab(t, ...nodes);
  tab.expectedFailures = /status of (404|503)/;
  await register(reader, 'web-1');
  await tab.visit('#/cluster', /leads/);
  await eventually(async () => {
    const { leader } = await reader.request('GET', '/v1/cluster');
    if (leader !== 'n2') await reader.request('POST', '/v1/cluster/transfer?to=n2');
    assert.equal(await tab.page.locator('h1').innerText(), 'n2 leads, n1 and n3 follow');
  });

  await second.kill();
  await tab.expectText('h1', /^n[13] leads, n[13] follows.* n2 /);
  await tab.expectAccessible();

  await tab.visit('#/', /^The cluster lacks 1 voter$/);
  await tab.expectText('.warning', '1 of 3 voters does not respond. If one more fails, the cluster stops.');
  await tab.expectTitle('The cluster lacks 1 voter · Services · rollcall');
  await third.kill();
  await tab.expectText('.band', /No quorum\. You see \d\d:\d\d:\d\d.*2 of 3/);
  await tab.expectText('h1', /^The cluster lacked \d voters?$/);
  await tab.row('web-1', 'unknown').waitFor();
  await tab.expectTitle('No quorum · Services · rollcall');
  await tab.page.reload(); // people open the page when the trouble has begun
  await tab.expectText('.band', 'No quorum');
  await tab.expectText('h1', /^The cluster lacked \d voters?$/);
  await tab.expectAccessible();
  const stale = {
    'service/web': /^web was up 1 instance healthy\..* web-1, was up, not known since/,
    'service/new': /^This page does not know new/,
    'events?type=died': /No known deaths\.$/,
    locks: /^No lock was known/,
    'search?q=web-': /web-1 id was up/,
    'search?q=new': /^No match for “new” is known/,
  };
  for (const [route, words] of Object.entries(stale)) {
    await tab.visit(`#/${route}`, /./);
    await tab.expectText('main', words);
    await tab.expectText('.band', 'No quorum');
  }
  await tab.visit('#/', /^The cluster lacked \d voters?$/);

  await second.start();
  await register(reader, 'web-2');
  await tab.expectText('.totals', 'Instances: 2 up.');
  await tab.page.locator('.band').waitFor({ state: 'hidden' });
});

test('the page recovers from a restarted node', async (t) => {
  const [node] = await startCluster();
  const tab = await openTab(t, node);
  tab.expectedFailures = /net::ERR_|status of 503/;
  await register(node, 'web-1');
  await tab.visit('#/', /^All is well$/);

  await node.kill();
  await tab.expectText('.band', /n1 has not responded since \d\d:\d\d:\d\d/);
  await node.start();
  await register(node, 'web-2');
  await tab.expectText('.totals', 'Instances: 2 up.');
  await tab.page.locator('.band').waitFor({ state: 'hidden' });
});

test('the page forgets the leases of a cluster that was founded anew', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  tab.expectedFailures = /net::ERR_|status of 503/;
  await register(node, 'old-1');
  await tab.visit('#/', /^All is well$/);

  await tab.setHidden(true); // people restart rollcall dev in another window
  await node.kill();
  await node.start();
  for (const id of ['new-1', 'new-2', 'new-3']) await register(node, id);
  await tab.setHidden(false);
  await tab.row('new-1', 'alive').waitFor();
  await tab.expectText('.totals', 'Instances: 3 up.');
  assert.equal(await tab.row('old-1').count(), 0);
});

test('a death stays on the page when its event is no longer kept', async (t) => {
  const node = await startDev('--event-max=10');
  const tab = await openTab(t, node);
  await register(node, 'web-1');
  await tab.visit('#/', /^All is well$/);

  await tab.setHidden(true);
  await evict(node, 'web-1');
  const { revision } = await register(node, 'busy-1');
  const { epoch } = await register(node, 'busy-2');
  await eventually(async () => {
    await node.request('PATCH', '/v1/leases/busy-2', { epoch, meta: { now: String(Date.now()) } });
    await assert.rejects(node.request('GET', `/v1/watch?after=${revision}`), /compacted/);
  });
  await tab.setHidden(false);

  await tab.row('web-1', 'evicted').waitFor();
  await tab.expectText('h1', /^Service web is down$/);
  await tab.expectText('main', /What happened before .* is no longer kept/);
  await register(node, 'web-1');
  await tab.expectText('.totals', 'Instances: 3 up.');
  await tab.expectText('.summary', 'web has recovered.');
});

test('the buttons of the demo drain and kill a client, and kill and revive the leader', async (t) => {
  const demo = await startDev('--demo');
  const tab = await openTab(t, demo);
  tab.expectedFailures = /net::ERR_|status of 50[23]/;
  await tab.visit('#/', /./);
  const notice = tab.page.locator('.notice');
  await tab.row('web-1', 'alive').click();
  await notice.getByRole('button', { name: 'Kill' }).click();
  await tab.row('web-2', 'alive').click();
  await tab.expectText('.notice', 'web-2');
  await tab.expectText('.notice button', /^Copy sentence Drain… Evict… Freeze Kill Revive$/);
  await tab.page.getByLabel('Client').selectOption('web-2');
  await tab.button('Drain').click();
  await tab.row('web-2', 'draining').waitFor();
  await tab.expectAccessible();
  await tab.row('web-1', 'expired').waitFor();

  await tab.page.getByLabel('Client').selectOption({ label: 'db1' });
  await tab.expectText('.demo-strip', 'Kill the machine db1');
  await tab.page.getByLabel('Client').selectOption('backup');
  await tab.button('Fail').click();
  await tab.visit('#/jobs', /fail/);

  await tab.visit('#/cluster', /leads/);
  const [leader] = (await tab.expectText('h1', /^n\d leads/)).split(' ');
  await tab.button(new RegExp(`^Kill ${leader}`)).click();
  await tab.expectText('h1', new RegExp(`^(?!${leader})n\\d leads`));
  await tab.button(new RegExp(`^Revive ${leader}`)).click();
  await tab.expectText('h1', /leads, n\d and n\d follow$/);
});
