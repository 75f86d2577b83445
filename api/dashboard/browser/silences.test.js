import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { loseMachine, register, registerAndFail } from './clients.js';
import { openTab } from './fixture.js';
import { startDev } from './nodes.js';

/** @import { RollcallNode } from './nodes.js' */
/** @import { Tab } from './tab.js' */

const PHONE = { width: 375, height: 667 };

/**
 * @param {RollcallNode} node
 * @param {string} kind
 * @param {string} name
 */
const expect = (node, kind, name, min = 1) => node.request('POST', '/v1/expectations', { expectations: [{ subject: { kind, name }, min, grace_ms: 1000 }] });

/**
 * Opens the link of an alert on a phone, and silences the incident on the first screen with the form's defaults.
 * @param {Tab} tab
 * @param {string} link
 * @param {string} headline of the incident
 */
async function silenceFrom(tab, link, headline) {
  const { page } = tab;
  await page.setViewportSize(PHONE);
  await page.goto('about:blank');
  await tab.visit(`${link}?ns=default`, /./);
  const entry = page.locator('.incident', { has: page.getByRole('link', { name: headline }) });
  const button = entry.getByRole('button', { name: 'Silence…' }).first();
  const box = await button.boundingBox();
  assert.ok(box && box.y + box.height <= PHONE.height, `${link} has the button at ${box?.y} px`);
  await button.click();
  await tab.button('Silence').click();
  await entry.locator('> .incident-head').getByRole('link', { name: 'silenced' }).waitFor();
}

test('the link of an alert leads to a button that silences its incident', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  tab.expectedFailures = /status of 404/;
  await expect(node, 'lock', 'cron');
  await silenceFrom(tab, '#/', 'Lock cron is vacant');
  await registerAndFail(node, 'web-1', 'panic');
  await registerAndFail(node, 'leader:a', 'panic', { service: '', lock: 'leader' });
  await node.request('POST', '/v1/leases/backup/ping?ttl=25h&exit=7');
  await expect(node, 'instance', 'ghost');
  await expect(node, 'machine', 'db9');
  await expect(node, 'service', 'queue');
  await loseMachine(node, 'db1', ['redis']);
  for (const [link, headline] of [
    ['#/lease/web-1', 'Service web is down'],
    ['#/lease/leader%3Aa', 'Lock leader is vacant'],
    ['#/lease/backup', 'Job backup has failed'],
    ['#/lease/ghost', 'Instance ghost is missing'],
    ['#/lease/agent%3Adb9', 'Machine db9 is missing'],
    ['#/lease/agent%3Adb1', 'Machine db1 is dead'],
    ['#/service/queue', 'Service queue is down'],
  ]) await silenceFrom(tab, link, headline);
  await tab.visit('#/', /^9 incidents are silenced; /); // redis with its machine
  await tab.visit('#/lease/web-1', /^web-1 is dead$/);
  await tab.expectText('.incident h2', /^Service web is down$/);
  await tab.expectAccessible();
});

test('the form marks the silences that leave a part of an outage', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await Promise.all(['a', 'b'].map((zone) => register(node, `web-${zone}`, { tags: ['prod', zone] })));
  for (const id of ['web-a', 'web-b']) await node.request('DELETE', `/v1/leases/${id}?evict=true`);
  await tab.visit('#/service/web', /web is down/);
  await tab.expectText('.incident', '0 of 2 instances');
  await tab.button('Silence…').click();
  await tab.expectText('[name=scope] option', /^the service web in part: the id web-a in part: the id web-b (in part: the tag a )?the tag prod .*in part: the tag b$/);
  await tab.page.locator('[name=scope]').selectOption('the tag prod');
  await tab.button('Silence').click();
  await tab.expectText('.incident', 'silenced');
});

test('a receiver that refuses its messages is silenced from the overview', async (t) => {
  const receiver = createServer((_, response) => response.writeHead(404).end()).listen(0, '127.0.0.1');
  t.after(() => receiver.close());
  await once(receiver, 'listening');
  const node = await startDev('--notify', `webhook=http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (receiver.address()).port}`);
  const tab = await openTab(t, node);
  await registerAndFail(node, 'web-1', 'panic');
  await tab.visit('#/', /./);
  await tab.expectText('.warning', /^Alerts may not arrive: Receiver webhook is failing\.$/);
  await silenceFrom(tab, '#/', 'Receiver webhook is failing');
  assert.equal(await tab.page.locator('.warning').count(), 0);
});

test('a planned silence is set in the zone of the page, and never passes for one in force', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const { page } = tab;
  const day = new Date(Date.now() + 3 * 86_400_000).toISOString().slice(0, 10);
  await tab.visit('#/incidents?show=silences', /^No silences$/);
  for (const [label, value] of [['Start', `${day}T05:30`], ['Schedule', `30 5 ${Number(day.slice(8))} * *`]]) {
    await tab.button('New silence…').click();
    await page.getByLabel('Name', { exact: true }).fill('db1');
    await page.getByLabel(label, { exact: true }).fill(value);
    await tab.expectAccessible();
    await tab.button('Silence').click();
  }
  await tab.expectText('h1', /^No silences in force, 2 planned$/);
  const { silences } = await node.request('GET', '/v1/silences?planned=true');
  assert.deepEqual(silences.map((/** @type {{from: string}} */ { from }) => Date.parse(from)), [Date.parse(day), Date.parse(day)]);
  assert.doesNotMatch(await tab.expectText('.declarations', `planned starts at 05:30:00 on ${day}, for 2 h recurs on the schedule 30 5`), /until|left|End…/);

  const anHourAgo = new Date(Date.now() - 3_600_000);
  await node.request('POST', '/v1/silences', { name: 'db1', schedule: `${anHourAgo.getUTCMinutes()} ${anHourAgo.getUTCHours()} * * *`, for_ms: 7_200_000 });
  await tab.expectText('h1', /^1 silence in force, 2 planned$/);
  await tab.expectText('.declarations li:first-child', /until .* left\) recurs on the schedule .* UTC, for 2 h .* End… Remove…$/);
  await tab.expectAccessible();
  await tab.button('End…').click();
  await tab.button('End silence').click();
  for (const planned of [3, 2, 1]) {
    await tab.expectText('h1', `No silences in force, ${planned} planned`);
    await tab.button('Remove…').first().click();
    await tab.button('Remove').click();
  }
  await tab.expectText('h1', /^No silences$/);
});
