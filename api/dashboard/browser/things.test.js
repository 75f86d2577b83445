import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtemp, writeFile } from 'node:fs/promises';
import { delimiter, dirname, join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { startAgent } from './agents.js';
import { register, registerAndFail, sendMessage } from './clients.js';
import { browser, openTab } from './fixture.js';
import { environment, eventually, program, runCommand, scratch, startCluster, startCommand, startDev } from './nodes.js';
import { Tab } from './tab.js';

/** @typedef {import('./nodes.js').RollcallNode} Node */

/**
 * Connects a person with a long id, as a browser has it, and joins some rooms.
 * @param {Node} node
 * @param {string} owner
 * @param {string[]} rooms
 */
async function connect(node, owner, ...rooms) {
  const id = `${owner}-${'f'.repeat(59)}`;
  const { epoch } = await register(node, id, { service: '', owner });
  await Promise.all(rooms.map((service, index) => register(node, `${id}.${index}`, { service, owner, parent: { id, epoch }, meta: { typing: 'true' } })));
}

/**
 * Waits until the page is that of a thing.
 * @param {Tab} tab
 * @param {string} kind
 * @param {string} state
 */
const expectThing = (tab, kind, state) => tab.expectText(`[data-thing][data-kind=${kind}][data-state=${state}] h1`, state);

test('a machine shows its services, checks and agent, and what died with it', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await tab.visit('#/', /./);
  assert.ok(!tab.requestedUrls.some((url) => url.endsWith('/machines.js')));
  await tab.page.getByRole('link', { name: 'Machines', exact: true }).click();
  await tab.expectText('main', /^No machines .* rollcall agent/);

  const check = { name: 'accepts connections', tcp: node.address, interval: '1s' };
  const { process: agent } = await startAgent(node, 'db1', { services: [{ name: 'postgres', port: 5432, check }] }, '--ttl=10s');
  t.after(() => agent.kill('SIGKILL'));

  await tab.page.locator('tr[data-kind=machine][data-name=db1][data-state=up] a').click();
  await tab.expectText('[data-kind=instance][data-state=up]', /postgres .*:5432/);
  await tab.expectText('[aria-label=Checks]', /passing accepts connections of \S*postgres\S* TCP/);
  await tab.expectText('[aria-label=Agent]', /Version \S+ Address [\d.]+ .*Lease agent:db1/);

  await runCommand('expect', 'machine', 'db1', '--grace=1s', '--addr', node.url);
  agent.kill('SIGKILL');
  await expectThing(tab, 'machine', 'dead');
  await tab.expectText('[data-kind=instance][data-state=dead]', /postgres .* died with/);
  await tab.expectText('.outage-strip header', /1 outage, .* the rest is unknown/);
  await tab.button('Silence…').first().waitFor();
  await tab.expectAccessible();

  tab.expectedFailures = /status of 404/;
  await tab.page.route(/\/describe\?/, (route) => route.fulfill({ status: 404, body: 'Not Found' }));
  await tab.expectText('[data-thing][data-state=unknown] h1', 'db1 was dead');
  await tab.expectText('tr[data-state=unknown]', 'was dead');
});

test('a room shows its people, and any name stays text and leads to its page', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const rooms = ['lobby', 'a/b?c=%2F&d#e', `"<b data-written>'`, `\u05d0\u05d1 ${'w'.repeat(58)}`];
  await connect(node, 'ann', ...rooms);
  await connect(node, 'bob', 'lobby');

  await tab.visit('#/rooms/lobby', /^lobby is occupied$/);
  await tab.expectText('[aria-label=People] tbody', /^ann online bob online$/);
  assert.doesNotMatch(await tab.expectText('main', '2 people'), /fff|typing/);
  await tab.page.getByRole('link', { name: 'ann', exact: true }).click();
  await expectThing(tab, 'person', 'online');
  assert.doesNotMatch(await tab.expectText('main', /No message waits.* Last seen now Devices Device 1/), /fff|typing/);
  await tab.expectAccessible();

  for (const room of rooms.slice(1)) {
    await tab.page.locator('tr[data-kind=room]').filter({ hasText: room.slice(-5) }).getByRole('link').click();
    await expectThing(tab, 'room', 'occupied');
    assert.equal(await tab.page.locator('[data-written]').count(), 0);
    await tab.page.getByRole('link', { name: 'ann', exact: true }).click();
  }
  await tab.visit('#/rooms/..', /^\.\. is empty$/);

  // Only a ticket can set a profile.
  const parts = [{ kind: 'person', name: 'u42', label: 'Ann Lee', state: 'online' }];
  await tab.page.route(/\/describe\?/, (route) => route.fulfill({ json: { kind: 'room', name: 'hall', state: 'occupied', incidents: [], parts } }));
  await tab.visit('#/rooms/hall', /^hall /);
  await tab.expectText('[aria-label=People] tbody', /^Ann Lee u42 online$/);
});

test('a lock goes by the name that its user wrote, also when it is vacant', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const holder = startCommand('lock', '--addr', node.url, '--ttl=2m', 'orders/1042', '--', 'cat'); // it ends with its standard input
  t.after(() => holder.kill('SIGKILL'));

  await tab.visit('#/locks', /^1 lock$/);
  await tab.page.getByRole('link', { name: 'orders/1042' }).click();
  await tab.expectText('[data-thing]', /^orders\/1042 is held .* held by \S/);

  const { locks: [{ name: key }] } = await node.request('GET', '/v1/locks');
  await tab.visit(`#/locks/${key}`, /^orders\/1042 is held$/);
  await tab.expectText('[aria-label=Holder] td:nth-child(3)', /^\S+$/);

  await registerAndFail(node, 'nightly:a', 'disk full', { service: '', lock: 'nightly' });
  await tab.visit('#/locks', /^1 of 2 locks needs attention: 1 vacant$/);
  await tab.expectText('.things tbody', /^nightly vacant .* orders\/1042 held/);
});

test('a device shows all its waiting mail once, and looking delivers nothing', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await registerAndFail(node, 'valve', 'battery', { owner: 'valve' });
  for (const body of ['open', 'close']) await node.request('POST', '/v1/owners/valve/messages', { body });

  await tab.visit('#/mail/valve', /^2 messages wait/);
  await tab.expectText('.letters', '2 messages wait for the device valve');
  await tab.page.locator('.mail-owners [data-name=valve] a').click();
  await expectThing(tab, 'device', 'offline');
  await tab.expectText('.waiting-mail', /^2 messages wait To valve .* "open" To valve .* "close"$/);
  await tab.expectText('.facts', /Last seen \d/);
  assert.equal(await tab.page.locator('.outage-strip').count(), 0, 'nobody records the outages of a device that is not declared');
  await runCommand('expect', 'id', 'valve', '--addr', node.url);
  await tab.page.locator('.outage-strip').waitFor();

  await sendMessage(node, 'valve', 'flush');
  await register(node, 'valve', { owner: 'valve' }); // Its mailbox gets copies of the two.
  await expectThing(tab, 'device', 'online');
  await tab.expectText('.waiting-mail', /^3 messages wait [^"]*"open" [^"]*"close" [^"]*"flush"$/);
  await tab.expectAccessible();

  await registerAndFail(node, 'ann-phone', 'battery', { owner: 'ann' });
  await sendMessage(node, 'ann-phone', 'wake');
  const { messages: [{ id, offset }] } = await node.request('GET', '/v1/mailboxes/ann-phone/messages');
  await node.request('POST', '/v1/mailboxes/ann-phone/nack', { ids: [id] });
  await tab.visit('#/owners/ann', /^ann is offline$/);
  await tab.expectText('.waiting-mail', /^1 message waits To ann-phone from billing .* nacked 1 time .*"wake"$/);
  assert.equal((await node.request('POST', '/v1/mailboxes/ann-phone/ack', { up_to: offset })).pending, 1);
});

test('a token that cannot know of waiting mail is not told that none waits', async (t) => {
  const [node] = await startCluster({ secured: true });
  const tab = await openTab(t, node);
  tab.expectedFailures = /status of 401/;
  await registerAndFail(node, 'valve', 'battery', { owner: 'valve' });
  await node.request('POST', '/v1/owners/valve/messages', { body: 'open' });

  /** @type {[object, RegExp][]} */
  const cases = [
    [{ role: 'reader' }, /^Mail This token may not see mail/],
    [{ role: 'operator' }, /^Mail 1 message waits for valve\. This token may not read them\.$/],
    [{ role: 'service', ids: ['valve'] }, /"open" .* other messages may wait\.$/],
    [{ role: 'service', ids: ['pump'] }, /^Mail This token sees only the mail of its own ids/],
  ];
  for (const [grant, words] of cases) {
    await tab.page.goto('about:blank');
    await tab.visit('#/devices/valve', /asks for a token/);
    await tab.page.getByLabel('Token', { exact: true }).fill((await node.request('POST', '/v1/tokens', grant)).token);
    await tab.page.keyboard.press('Enter');
    await tab.expectText('.waiting-mail', words);
  }
  await tab.visit('#/mail', /^The mailboxes of this token are empty$/);
});

test('the lines on the page of a job ping it', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const id = "it's#1+a";
  const path = `/v1/jobs/${encodeURIComponent(id)}?ns=ops`;
  const cwd = await mkdtemp(join(scratch, 'job-'));
  await writeFile(join(cwd, 'job.sh'), '#!/bin/sh\n', { mode: 0o700 });
  await runCommand('ping', id, '--ttl=2h', '--failed', '--ns=ops', '--addr', node.url);
  await tab.visit(`#/jobs/${encodeURIComponent(id)}?ns=ops`, /has failed$/);
  await tab.expectText('.facts', 'Last success none known');

  /** @param {string} title */
  const run = async (title) => {
    const script = await tab.page.locator(`[aria-label="${title}"] pre`).innerText();
    return (await promisify(execFile)('sh', ['-c', script], { cwd, env: { ...environment, PATH: dirname(program) + delimiter + process.env.PATH } })).stdout;
  };
  const pingWithKey = async () => {
    const url = await tab.page.locator('[aria-label="With a ping key"] code').innerText();
    assert.ok((await fetch(url.replace('KEY', (await run('With a ping key')).trim()))).ok);
  };

  for (const ping of [() => run('Around its command'), () => run('With curl'), pingWithKey]) {
    const before = (await node.request('GET', path)).succeeded_at;
    await ping();
    await eventually(async () => assert.notEqual((await node.request('GET', path)).succeeded_at, before));
  }
  assert.equal((await node.request('GET', path)).ttl_ms, 7_200_000);
  await tab.expectText('.facts', /^Last success \d/);
});

test('the strip counts days in the zone of the page, and never shows unknown time as up', async (t) => {
  const node = await startDev();
  const tab = await Tab.create(browser, node, { timezoneId: 'Europe/Berlin' });
  t.after(() => tab.close().finally(() => node.kill()));

  const history = {
    since: '2026-08-03T12:00:00Z',
    until: '2026-11-01T12:00:00Z',
    count: 2,
    total_ms: 27 * 3_600_000,
    outages: [{ from: '2026-10-24T21:30:00Z', to: '2026-10-25T23:30:00Z', incident: 7 }, { from: '2026-11-01T11:00:00Z', incident: 9 }],
    unknown: [{ from: '2026-08-03T12:00:00Z', to: '2026-10-01T04:00:00Z' }, { from: '2026-10-02T04:00:00Z', to: '2026-10-02T10:00:00Z' }],
  };
  const machine = { kind: 'machine', name: 'db1', state: 'dead', reason: 'it went silent at 2026-11-01 11:00:00 UTC', incidents: [], parts: [], history };
  await tab.page.route(/\/describe\?/, (route) => route.fulfill({ json: machine }));
  await tab.visit('#/machines/db1', /^db1 is dead$/);
  await tab.expectText('.lead', 'it went silent at 12:00:00');
  await tab.expectText('.outage-strip header', '2 outages, 1 day 3 h in total. Records cover 31 days 2 h; the rest is unknown.');

  const days = await tab.page.locator('.outage-days li').evaluateAll((cells) => cells.map((cell) => `${cell.dataset.day} ${cell.textContent?.trim()}`));
  assert.equal(new Set(days).size, 32);
  assert.deepEqual(days.filter((day) => /08-04|09-30|10-0[12]|10-2[4-7]|11-01/.test(day)), [
    'clear 2026-10-01: no outage', // The records begin on this day.
    'unknown 2026-10-02: unknown for 6 h',
    'outage 2026-10-24: 1 outage, 30 min',
    'outage 2026-10-25: 1 outage, 1 day 1 h', // The clocks went back.
    'outage 2026-10-26: 1 outage, 30 min',
    'clear 2026-10-27: no outage',
    'outage 2026-11-01: 1 outage, 1 h',
  ]);
  assert.equal(await tab.page.getByRole('link', { name: '2026-10-25: 1 outage' }).getAttribute('href'), '#/incidents/7');
  await tab.expectAccessible();
});
