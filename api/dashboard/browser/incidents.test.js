import assert from 'node:assert/strict';
import { test } from 'node:test';
import { evict, loseMachine, numberIds, register, registerAndFail } from './clients.js';
import { openTab } from './fixture.js';
import { eventually, startBackdatedNode, startCluster, startDev } from './nodes.js';

const HEADS = 'main > .incidents > li > .incident-head h2';

test('the overview lists the open incidents, the gravest first, and names a dead machine as one', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const { page } = tab;
  await Promise.all(numberIds('web', 3).map((id) => register(node, id)));
  await tab.visit('#/', /^All is well$/);
  await loseMachine(node, 'db1', ['postgres', 'redis']);
  await tab.expectText('h1', /^Machine db1 is dead$/);
  await tab.expectTitle('Machine db1 is dead · Services · rollcall');

  // Each expectation holds both within the grace period and after it.
  await evict(node, 'web-1');
  await registerAndFail(node, 'leader:a', 'panic', { service: '', lock: 'leader' });
  await registerAndFail(node, 'lonely', 'panic', { service: '' });
  await tab.expectText(HEADS, /^Machine db1 is dead Instance lonely is dead Lock leader is vacant Service web is degraded$/);
  await tab.expectText('h1', /^Machine db1 is dead; 3 more incidents$/);
  await tab.expectTitle('Machine db1 is dead; 3 more incidents · Services · rollcall');
  const web = await tab.expectText('[data-shape=degraded]:last-child', /2 of 3 instances healthy, since \S+.* web-1 .*was evicted by an operator at/);
  assert.doesNotMatch(web, /UTC/);

  await node.request('POST', '/v1/leases/backup/ping?ttl=25h&exit=7');
  await tab.expectText('.incident-head:has([data-severity=critical])', /Job backup has failed/); // A job has no grace.
  assert.match(web, /\bwarning\b/);

  await page.getByText(/^It took down instances of (postgres and redis|redis and postgres)$/).press('Enter');
  await tab.expectText('.incident .incident', /Service postgres is down .* postgres-db1 died with machine db1/);
  await tab.expectAccessible();
  await page.getByRole('link', { name: 'Machine db1 is dead' }).click();
  await tab.expectText('.incident-page', /Machine db1 is dead .* Failures Machine db1 .* without a heartbeat/);
  assert.match(page.url(), /#\/incidents\/\d+$/);
  await tab.expectAccessible();

  await register(node, 'agent:db1', { service: 'rollcall-agent' });
  await tab.expectText('.incident-page', /Machine db1 is up again .* lasted \d.* Back at/);
  await tab.visit('#/incidents', /^6 open incidents$/);
  await tab.expectText(HEADS, /Service (postgres|redis) is down Service (postgres|redis) is down/);
  await register(node, 'web-1');
  await tab.visit('#/service/web', /web/);
  await page.getByRole('link', { name: '1 ended incident' }).click();
  await tab.expectText('.incident', /^Service web has recovered with 3 healthy instances lasted /);
  await tab.visit('#/incidents?show=ended', /^2 ended incidents$/);

  await loseMachine(node, 'db2', ['mysql']);
  await tab.visit('#/', / more incidents$/);
  await page.locator('.incident', { hasText: 'Machine db2 is dead' }).getByRole('button', { name: 'Dismiss…' }).first().click();
  await page.getByLabel('Also dismiss the 1 incident').check();
  await tab.button('Dismiss').click();
  await tab.visit('#/incidents?show=ended', /^4 ended incidents$/);

  tab.expectedFailures = /status of 404/;
  await tab.visit('#/incidents/999', /^Incident 999 is not known$/);
});

test('an incident is silenced, heard again and dismissed, by keyboard', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const { page } = tab;
  await register(node, 'calm-1');
  await registerAndFail(node, 'web-1', 'panic', { tags: ['eu'] });
  await tab.visit('#/', /^Service web is down$/);
  const icon = () => page.locator('link[rel=icon]').getAttribute('href');
  const alarming = await icon();

  await tab.button('Silence…').press('Enter');
  await tab.expectText('[name=scope] option', /^the service web the id web-1 the tag eu$/);
  await tab.expectAccessible();
  for (const key of ['End', 'Tab', 'ArrowDown', 'Tab']) await page.keyboard.press(key);
  await page.keyboard.type('new disks');
  await page.keyboard.press('Tab');
  await page.keyboard.type('ann\n');
  await tab.expectText('h1', /^1 incident is silenced; 1 service is down$/);
  assert.equal(await page.title(), 'Services · rollcall');
  assert.notEqual(await icon(), alarming);
  await tab.expectText('[data-shape=silenced]', /^Service web is down .* silenced/);
  await tab.expectText('button:focus', 'Silence…');
  const [{ match, name, author, reason, until, created_at: created }] = (await node.request('GET', '/v1/silences')).silences;
  assert.deepEqual([match, name, author, reason, Date.parse(until) - Date.parse(created)], ['tag', 'eu', 'ann', 'new disks', 8 * 3_600_000]);

  await page.getByRole('link', { name: '1 silence' }).press('Enter');
  await tab.expectText('.declarations', /^The tag eu until .* \(8 h left\) Set at .* by “ann”: “new disks” End…$/);
  await tab.expectAccessible();
  await tab.button('New silence…').press('Enter');
  tab.expectedFailures = /status of 400/;
  for (const key of ['ArrowDown', 'Tab']) await page.keyboard.press(key); // an id, since a lock may have any name
  await page.keyboard.type('no such name\n');
  await tab.expectText('dialog [role=alert]', /^Nothing was changed\. The node says: /);
  await page.keyboard.press('Escape');
  await tab.button('End…').press('Enter');
  await tab.button('End silence').press('Enter');
  await tab.expectText('h1', /^No silences$/);

  await tab.visit('#/', /^Service web is down$/);
  await tab.button('Dismiss…').press('Enter');
  await page.keyboard.type('retired\n');
  await tab.expectText('h1', /^No incident is open; 1 service is down$/);
  await tab.visit('#/incidents?show=ended', /^1 ended incident$/);
  await tab.expectText('.incident', /^Service web was dismissed by ann lasted .* Reason: “retired”/);
});

test('an expectation is listed, and its incident shows in a namespace without leases', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await node.request('POST', '/v1/expectations', { expectations: [{ subject: { kind: 'service', name: 'web' }, min: 2, grace_ms: 1000 }] });
  await tab.visit('#/', /^Service web is down$/);
  await tab.expectText('.incident', '0 of 2 instances healthy');
  await tab.visit('#/incidents?show=expectations', /^1 expectation$/);
  await tab.expectText('.declarations', /^Service web needs 2 healthy instances May be missing for 1 s\./);
});

test('an empty list names the namespaces that are in trouble', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await node.request('PUT', '/v1/leases/web-1?ns=shop', { service: 'web', ttl_ms: 3_600_000 });
  await evict(node, 'web-1', 'shop');
  await tab.visit('#/incidents', /^No open incidents$/);
  await tab.expectText('main', /There is trouble in the namespace shop/);
  await tab.expectAccessible();
});

test('text from clients stays text, and the longest names fit a phone', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const text = '<img src=x onerror=alert(1)> שלום: \u202Egnp.exe';
  const shown = /“<img src=x onerror=alert\(1\)> \u2067שלום\u2069: [^\u202E]*gnp\.exe”/;
  const service = 'W'.repeat(64);
  await registerAndFail(node, 'M'.repeat(128), text, { service });
  await node.request('POST', '/v1/silences', { match: 'id', name: 'X'.repeat(128), for_ms: 3_600_000, author: '<b>ann</b>', reason: text.replace('\u202E', '') });
  const [{ id }] = await eventually(async () => {
    const { incidents } = await node.request('GET', '/v1/incidents');
    assert.equal(incidents.length, 1);
    return incidents;
  });
  /** @param {string} route */
  const expectText = async (route) => {
    await tab.visit(route, /./);
    assert.doesNotMatch(await tab.expectText('main', shown), /\u202E/);
    assert.equal(await tab.page.locator('main img').count(), 0);
    await tab.expectAccessible();
  };
  for (const route of ['#/', `#/incidents/${id}`, '#/incidents?show=silences']) await expectText(route);
  await node.request('POST', `/v1/incidents/${id}/dismiss`, { author: '<b>ann</b>', reason: '<i>gone</i>' });
  await expectText(`#/service/${service}`);
  await tab.page.getByRole('link', { name: '1 ended incident' }).click();
  await tab.expectText('.incident', /dismissed by <b>ann<\/b> .* “<i>gone<\/i>”/);
});

test('the page stays small with more incidents than a namespace may have', async (t) => {
  const ids = numberIds('meter', 1005);
  const at = Date.now() - 60_000;
  const node = await startBackdatedNode([
    ...ids.map((id) => /** @type {const} */ ({ at: at - 60_000, action: 'register', ns: 'default', id, ttl: 3_600_000, spec: { service: id } })),
    ...ids.map((id) => /** @type {const} */ ({ at, action: 'evict', ns: 'default', id })),
  ]);
  const tab = await openTab(t, node);
  await tab.visit('#/', /^Namespace default has too many open incidents; 1000 more/);
  assert.equal(await tab.page.locator('.incident').count(), 6);
  await tab.page.getByRole('link', { name: '995 more open incidents' }).click();
  await tab.expectText('h1', /^1,001 open incidents$/);
  await tab.page.getByRole('link', { name: 'Next' }).click();
  await tab.expectText('.page-links', '51 to 100 of 1,001');
  assert.match(await tab.page.title(), /^Namespace default has too many/);
});

test('only an operator of all ids may silence and dismiss, and signs as the token', async (t) => {
  const [node] = await startCluster({ secured: true });
  const tab = await openTab(t, node);
  tab.expectedFailures = /status of 401/;
  await registerAndFail(node, 'web-1', 'panic');
  await tab.visit('#/', /asks for a token/);
  for (const [fields, buttons] of /** @type {const} */ ([[{ role: 'reader' }, 0], [{ role: 'operator', ids: ['web-1'] }, 0], [{ role: 'operator', name: 'ann' }, 2]])) {
    if (fields.role !== 'reader') await tab.button(/^As /).click();
    await tab.page.getByLabel('Token', { exact: true }).fill((await node.request('POST', '/v1/tokens', fields)).token);
    await tab.page.keyboard.press('Enter');
    await tab.expectText('h1', /^Service web is down$/);
    await tab.expectText('.incident', 'web');
    assert.equal(await tab.page.locator('.incident button').count(), buttons);
  }
  await tab.button('Dismiss…').click();
  assert.equal(await tab.page.getByLabel('Your name').count(), 0);
  await tab.button('Dismiss').click();
  await tab.visit('#/incidents?show=ended', /^1 ended/);
  await tab.expectText('.incident', 'was dismissed by ann');
});

test('a bound token has no buttons for the incident of a node, and its silence says what it spares', async (t) => {
  const [node] = await startCluster({ secured: true });
  const tab = await openTab(t, node);
  tab.expectedFailures = /status of 401/;
  const lost = {
    id: 1, ns: 'default', subject: { kind: 'node', name: 'n3' }, thing: { kind: 'node', name: 'n3', state: 'unreachable' }, cause: 'missing',
    summary: 'node n3 of the cluster is unreachable', severity: 'critical', since: new Date().toISOString(), healthy: 0, wanted: 1,
  };
  await tab.page.route(/v1\/incidents\?/, (route) => route.fulfill({ json: { incidents: [lost], total: 1, open: 1 } }));

  await tab.visit('#/incidents', /asks for a token/);
  for (const [role, namespaces, buttons] of /** @type {const} */ ([['admin', [], 2], ['operator', ['default'], 0]])) {
    if (namespaces.length) await tab.button(/^As /).click();
    await tab.page.getByLabel('Token', { exact: true }).fill((await node.request('POST', '/v1/tokens', { role, namespaces })).token);
    await tab.page.keyboard.press('Enter');
    await tab.button(new RegExp(`^As ${role}`)).waitFor();
    await tab.expectText('.incident', 'n3');
    assert.equal(await tab.page.locator('.incident button').count(), buttons);
  }

  await tab.visit('#/incidents?show=silences', /./);
  await tab.button('New silence…').click();
  await tab.page.locator('dialog input[name=name]').fill('n3');
  await tab.button('Silence').click();
  await tab.expectText('.declarations', 'covers no node or receiver');
});

test('a critical incident comes first, and a recovering one does not look down', async (t) => {
  const tab = await openTab(t, await startDev());
  const at = new Date().toISOString();
  /** @type {(id: number, name: string, state: string, severity: string) => object} */
  const incident = (id, name, state, severity) => ({
    id, severity, cause: 'critical', since: at, healthy: Number(state === 'recovering'), wanted: 1,
    thing: { kind: 'service', name, state }, subject: { kind: 'service', name }, summary: `service ${name} is ${state}`,
  });
  const failures = [{ id: 'db-1', cause: 'critical', at, back_at: at, count: 1, text: 'db-1 is unhealthy: disk full' }];
  const incidents = [incident(3, 'wiki', 'down', 'warning'), incident(2, 'pay', 'down', 'critical'), { ...incident(1, 'db', 'recovering', 'critical'), failures }];
  await tab.page.route('**/v1/incidents?*', (route) => route.fulfill({ json: { incidents, total: 3, open: 3 } }));

  await tab.visit('#/incidents', /^3 open incidents$/);
  await tab.expectText(HEADS, /^Service pay is down Service wiki is down /);
  await tab.expectText('[data-shape=degraded]', /^Service db is recovering incident open since .* db-1 was unhealthy from .* Back at /);
  await tab.page.unrouteAll({ behavior: 'wait' });
});

test('a failing receiver and an expiring certificate pass for no voter or dead instance', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const { page } = tab;
  await register(node, 'web-1');
  const common = { cause: 'critical', severity: 'warning', since: new Date().toISOString(), healthy: 0, wanted: 1 };
  const incidents = [
    { ...common, id: 1, source: 'receiver', thing: { kind: 'receiver', name: 'slack' }, subject: { kind: 'node', name: 'slack' }, summary: 'receiver slack is failing: 404 Not Found' },
    { ...common, id: 2, source: 'certificate', thing: { kind: 'certificate', name: 'web-1' }, subject: { kind: 'instance', name: 'web-1' }, service: 'web', summary: 'certificate of web-1 expires soon: on 2030-01-01' },
  ];
  await page.route('**/v1/incidents?*ns=default*', (route) => {
    const subject = new URL(route.request().url()).searchParams.get('subject');
    return route.fulfill({ json: { incidents: incidents.filter(({ thing }) => !subject || thing.name === subject), total: 2, open: 2 } });
  });
  await page.route('**/v1/incidents/1?*', (route) => route.fulfill({ json: incidents[0] }));
  await tab.visit('#/', /./);
  await tab.expectText('[data-shape=degraded] .incident-head', /^Receiver slack is failing 404 Not Found, since .* warning Certificate of web-1 expires soon on 2030-01-01, /);
  await tab.expectAccessible();
  await tab.visit('#/lease/web-1', /^web-1 is up$/);
  await tab.expectText('.incident h2', /^Certificate of web-1 expires soon$/);
  for (const route of ['#/?ns=empty', '#/']) {
    await tab.visit(route, /./);
    await tab.expectText('.warning', /^Alerts may not arrive: Receiver slack is failing\.$/);
  }
  await page.locator('.warning a').click();
  assert.doesNotMatch(await tab.expectText('.incident-page', /Receiver slack: 404 Not Found/), /Failures|missing/);
  assert.equal(await page.locator('.incident-page .lead a').count(), 0);
  await page.unrouteAll({ behavior: 'wait' });
});

test('an incident about mail names its mailboxes, and leaves their service up', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const { page } = tab;
  for (const id of numberIds('web', 5)) {
    await register(node, id);
    const message = crypto.randomUUID();
    await node.request('POST', `/v1/mailboxes/${id}/messages`, { id: message, from: 'shop', body: 1 });
    await node.request('POST', `/v1/mailboxes/${id}/nack`, { ids: [message], reason: '<b>no</b> invoice', give_up: true });
  }

  await tab.visit('#/', /^Mail for web has dead letters$/);
  await tab.expectText('.incident[data-shape=degraded]', /5 dead letters in mailboxes web-1, .* from shop, and failed with "<b>no<\/b> invoice"/);
  await page.getByRole('link', { name: 'Mail for web has dead letters' }).click();
  await tab.expectText('.incident-page', /Mailboxes web-1: 1 dead .* web-5: 1 dead/);
  await tab.expectAccessible();

  await page.getByRole('link', { name: 'web-5' }).click();
  await tab.expectText('.lease-incidents', /Mail for web has dead letters/);
  await tab.visit('#/service/web', /^web is up/);

  await tab.button('Silence…').click();
  await tab.button('Silence').click();
  await tab.visit('#/', /^1 incident is silenced/);
});
