import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { drain, evict, numberIds, register, registerAndFallSilent } from './clients.js';
import { browser, openTab } from './fixture.js';
import { eventually, runCommand, startCommand, startDev } from './nodes.js';
import { Tab } from './tab.js';
import { startUglyNode } from './ugly.js';

/**
 * Returns what the explanation of an expiry says: when, after which silence, TTL and delay, and whether the leader stalled.
 * @param {string} text
 */
function readFacts(text) {
  const durations = [...text.matchAll(/([\d.]+) ?(ms|s)\b/g)].slice(0, 3);
  return {
    time: text.match(/\d\d:\d\d:\d\d/)?.[0],
    // From 10 s on, the command rounds more than the page.
    durationsMs: durations.map(([, number, unit]) => Math.min(10_000, Number(number) * (unit === 's' ? 1000 : 1))),
    leader: text.match(/had run without a stall|had not stalled|was not counted against/)?.[0],
  };
}

test('a client appears, is frozen, runs out, and its death is explained as by rollcall why', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await tab.visit('#/', /Nobody is registered yet/);
  await tab.expectText('main', `${node.url}/v1/leases/hello`);
  await tab.page.getByLabel('Time zone').selectOption('utc'); // as rollcall why
  await tab.expectAccessible();

  // cat ends when the client is killed, because its input is closed then.
  const client = startCommand('run', `--addr=${node.url}`, '--service=web', '--id=web-1', '--ttl=9s', '--', 'cat');
  t.after(() => client.kill('SIGKILL'));
  await tab.row('web-1', 'alive').waitFor();
  await tab.expectText('h1', /^All is well$/);
  await eventually(async () => assert.ok((await node.request('GET', '/v1/leases/web-1')).renewals > 0));

  // The page records how the silent line looks, so that a slow test misses nothing.
  const looks = await tab.page.evaluateHandle(() => {
    const seen = new Set();
    new MutationObserver(() => {
      for (const arc of document.querySelectorAll('.row[data-state=silent] svg')) seen.add(arc.innerHTML);
    }).observe(document, { subtree: true, attributes: true, childList: true });
    return seen;
  });
  client.kill('SIGSTOP');
  await tab.expectText('[role=status]', 'web-1 fell silent.');
  await tab.expectText('h1', /^Service web is down$/);
  await tab.row('web-1', 'expired').click();
  assert.ok((await looks.evaluate((seen) => seen.size)) > 1, 'the ring did not run out before the lease expired');

  const sentence = await tab.expectText('.notice .sentence', 'web-1');
  const why = await runCommand('why', 'web-1', `--addr=${node.url}`);
  assert.match(sentence, /^web-1 went silent\. Its lease expired .* dev decided\./);
  assert.match(why, /fell silent and expired.* Node dev, the leader/s);
  assert.deepEqual(readFacts(sentence), readFacts(why));
  assert.equal(readFacts(why).durationsMs[1], 9000);
});

test('the keyboard reaches lines, deaths and an instance', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await Promise.all(numberIds('web', 8).map((id) => register(node, id)));
  await registerAndFallSilent(node, 'web-9');
  await drain(node, 'web-5');
  await tab.visit('#/', /^Service web is degraded$/);
  await tab.expectText('.service header', '7 up, 1 draining, 1 dead');
  const { keyboard } = tab.page;
  const focused = tab.page.locator(':focus');

  await eventually(async () => {
    await keyboard.press('Tab');
    assert.equal(await tab.row('web-1').and(focused).count(), 1);
  });
  assert.notEqual(await focused.evaluate((element) => getComputedStyle(element).outlineStyle), 'none');
  await keyboard.press('ArrowDown');
  await tab.row('web-2').and(focused).waitFor();
  await keyboard.press('Enter');
  await tab.expectText('.notice', 'web-2');
  await keyboard.press('Escape');
  await tab.page.locator('.notice').waitFor({ state: 'detached' });
  await tab.row('web-2').and(focused).waitFor();

  await keyboard.press('n');
  const sentence = await tab.expectText('.notice .sentence', /web-9 .*never renewed/);
  await keyboard.press('c');
  await eventually(async () => {
    const copied = await tab.page.evaluate(() => navigator.clipboard.readText());
    assert.equal(copied.replace(/ UTC\S* on [\d-]+/, '').replace(/\s/g, ' '), sentence.replace(/ on [\d-]{10}/, ''));
  });
  await tab.expectAccessible();

  await keyboard.press('/');
  await tab.page.getByRole('search').getByLabel('Find').and(focused).waitFor();
  await keyboard.type('web-5');
  await keyboard.press('Enter');
  await tab.expectText('h1', /web-5 .*drain/);
});

test('on ugly data, the first screen names what is wrong or was wrong', async (t) => {
  const node = await startUglyNode({ neighbours: 10 });
  const tab = await openTab(t, node);
  await evict(node, 'meter-1', 'fleet');
  await tab.visit('#/', /^Service webhook-relay is down; 3 more incidents$/);
  const section = (/** @type {string} */ service) => `.service[data-service="${service}"]`;
  for (const viewport of [{ width: 390, height: 844 }, { width: 1440, height: 900 }]) {
    await tab.page.setViewportSize(viewport);
    for (const service of [...node.facts.down, 'ledger', 'storefront']) {
      await eventually(async () => {
        const box = await tab.page.locator('.summary, .incident h2').getByRole('link', { name: service }).boundingBox();
        assert.ok(box && box.y + box.height < viewport.height, `${service} is not on the first screen of ${viewport.width} px`);
      });
    }
  }
  await tab.expectText('.warning', 'in the namespace fleet (1 service)');
  await tab.expectText(section('webhook-relay'), /down since .* \(1\d min\) none is up, 4 dead/);
  await eventually(async () => assert.equal(await tab.page.locator(`${section('webhook-relay')} .row[data-state=expired]`).count(), 4)); // A phone has 2.
  await tab.expectText(section('ledger'), /^ledger stopped at .* none is left$/);
  await tab.expectText(section('storefront'), /recovered at .* 120 up, after 120 deaths; unavailable for 18 min/);
  assert.equal(await tab.page.locator(`${section('storefront')} .strip-loss`).count(), 1);
  assert.equal(await tab.page.locator('.healthy .strip-loss').count(), 0);
  assert.equal((await tab.page.locator('.healthy li').first().boundingBox())?.height, 26);

  // The filter and the page are in the address, and change neither the headline nor the lead.
  await tab.page.getByRole('link', { name: /^\d+ up$/ }).click();
  await tab.page.locator('.service').first().waitFor({ state: 'detached' });
  await tab.page.getByRole('link', { name: 'Next' }).click();
  await tab.expectText('.page-links', /151 to 29\d of 29\d/);
  await tab.page.reload();
  await tab.page.locator('.healthy [data-service=tax-api]').waitFor();
  await tab.expectText('h1', 'webhook-relay');

  await tab.visit('#/?span=5m&status=recovered', /is down/);
  await tab.expectText('main', 'No service is recovered.');
  await tab.visit('#/?status=down', /is down/);
  await tab.expectAccessible();
});

test('the namespaces are listed, and an empty one says where the leases are', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  for (const ns of ['calm', 'shop']) await node.request('PUT', `/v1/leases/web-1?ns=${ns}`, { service: 'web', ttl_ms: 3_600_000 });
  await evict(node, 'web-1', 'shop');
  await tab.visit('#/', /^Nobody is registered in default$/);
  await tab.expectText('.lead', 'There are leases in shop and calm.');

  await tab.page.getByRole('link', { name: 'Namespace default' }).click();
  await tab.expectText('tbody', /^shop 1 service: 1 down calm 1 service$/);
  await tab.expectAccessible();
  await tab.page.getByRole('link', { name: 'shop' }).click();
  await tab.expectText('h1', /^Service web is down$/);
  await tab.expectTitle('Service web is down · Services · shop · rollcall');
});

test('Connect follows its example, and its crontab line reports the exit code of its job', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await tab.visit('#/connect', /Connect/);
  const line = await tab.expectText('[aria-label="From a crontab"] pre', /^0 3 \* \* \* \.\/backup\.sh;/);
  const runJob = (/** @type {string} */ job) => promisify(execFile)('sh', ['-c', line.replace(/^[^;]*/, job)]);
  await registerAndFallSilent(node, 'hello');
  await tab.page.getByRole('img', { name: 'hello: expired' }).waitFor();
  await register(node, 'hello');
  await tab.page.getByRole('img', { name: 'hello: alive' }).waitFor();
  await runJob('true');
  await tab.visit('#/', /^All is well$/);
  await tab.expectText('.kinds', /^1 service 1 job$/);
  await runJob('(exit 7)');
  await tab.expectText('h1', /^Job backup has failed$/);
  await tab.expectText('.failures', /^backup failed at .*7/);
});

test('no view works in a hidden tab', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await register(node, 'web-1');
  await node.request('POST', '/v1/leases/backup/ping?ttl=25h');
  const views = Object.entries({ '#/lease/web-1': /web-1/, '#/mail': /No message/, '#/cluster': /leads/, '#/': /^All is well$/ });
  for (const [index, [route, headline]] of views.entries()) {
    await tab.visit(route, headline);
    await tab.setHidden(true);
    const before = await tab.countWork();
    await register(node, `late-${index}`);
    await sleep(3200); // longer than a view waits between two requests
    assert.deepEqual(await tab.countWork(), before, `${route} worked in a hidden tab`);
    await tab.setHidden(false);
  }
  await tab.expectText('.totals', 'Instances: 5 up.');
});

test('the title and the icon show trouble in any view, and in a hidden tab', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  tab.expectedFailures = /net::ERR_/;
  await tab.page.clock.install();
  await Promise.all(['web-1', 'web-2'].map((id) => register(node, id)));
  await tab.visit('#/mail', /No message/);
  const icons = new Set();
  /** @type {(title: string, stepMs: number) => Promise<void>} */
  const expectAfterSteps = async (title, stepMs) => {
    await eventually(async () => {
      await tab.page.clock.fastForward(stepMs);
      assert.equal(await tab.page.title(), title);
    });
    icons.add(await tab.page.locator('link[rel=icon]').getAttribute('href'));
  };
  await expectAfterSteps('Mail · rollcall', 0);
  await evict(node, 'web-1');
  await expectAfterSteps('Service web is degraded · Mail · rollcall', 500);

  await tab.setHidden(true);
  const asked = tab.requestedUrls.length;
  await evict(node, 'web-2');
  await expectAfterSteps('Service web is down · Mail · rollcall', 5000);
  await node.kill();
  await expectAfterSteps('No response · Mail · rollcall', 5000);
  for (const url of tab.requestedUrls.slice(asked)) assert.match(url, /\/v1\/(overview\?.*limit=1$|incidents\?)/);
  assert.equal(icons.size, 4);
});

test('seven visible windows share the six connections of HTTP/1.1', async (t) => {
  const node = await startDev();
  t.after(() => node.kill());
  await register(node, 'web-1');
  const context = await browser.newContext({ viewport: { width: 480, height: 320 } }); // Only the windows of one context share connections.
  t.after(() => context.close());
  const tabs = [];
  while (tabs.length < 7) {
    const tab = await Tab.create({ newPage: () => context.newPage() }, node);
    await tab.visit('#/', /^All is well$/);
    tabs.push(tab);
  }
  assert.equal(await tabs[0].page.evaluate('performance.getEntriesByType("navigation")[0].nextHopProtocol'), 'http/1.1');
  await evict(node, 'web-1');
  await Promise.all(tabs.map((tab) => tab.expectText('h1', /^Service web is down$/)));
  await Promise.all(tabs.map((tab) => tab.close()));
});
