// The page must not pass an old view off as the present.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { evict, register, registerAndFallSilent } from './clients.js';
import { openTab } from './fixture.js';
import { eventually, startDev } from './nodes.js';

/**
 * Puts both clocks of the page forward. No timer fires sooner for it, so no request times out.
 * @param {import('./tab.js').Tab} tab
 * @param {number} ms
 */
function skipTime(tab, ms) {
  return tab.page.evaluate((skipped) => {
    for (const clock of [Date, performance]) {
      const read = clock.now.bind(clock);
      clock.now = () => read() + skipped;
    }
  }, ms);
}

test('the dead do not stay alive behind a summary that fails or never comes', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  tab.expectedFailures = /status of 502/;
  await register(node, 'web-1');
  await tab.visit('#/', /^All is well$/);
  await tab.page.route('**/v1/overview?*', (route) => route.fulfill({ status: 502, body: 'Bad Gateway' }));
  await tab.page.waitForResponse((response) => response.status() === 502); // An earlier poll could still see the death.
  await evict(node, 'web-1');
  await tab.expectText('.band', /sends no summary of the services since .* status 502/);
  await tab.expectText('h1', /^All was well$/);
  await tab.row('web-1', 'unknown').waitFor();
  await tab.expectTitle('Not up to date · Services · rollcall');
  await tab.page.reload();
  await tab.expectText('h1', 'What is up is not known');

  await tab.page.unroute('**/v1/overview?*');
  await tab.row('web-1', 'evicted').waitFor();
  await tab.page.locator('.band').waitFor({ state: 'hidden' });

  // This request is never answered, and does not time out either.
  await tab.page.evaluate(() => {
    const send = fetch;
    window.fetch = (url, options) => (String(url).includes('/v1/overview') ? new Promise(() => {}) : send(url, options));
  });
  await eventually(async () => {
    await skipTime(tab, 1000);
    assert.match((await tab.page.locator('.band').allInnerTexts()).join(), /sends no summary/);
  });
  await tab.expectText('h1', /^Service web was down$/);
});

test('no view passes for current when a proxy refuses its own request', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  tab.expectedFailures = /status of 404/;
  await register(node, 'web-1');
  await tab.page.route(/v1\/(availability|overview\/things|things|leases|events|namespaces|search)/, (route) => route.fulfill({ status: 404, body: 'Not Found' }));
  const views = { 'service/web': /^web$/, 'lease/web-1': /^web-1$/, events: /^Events$/, locks: /^Locks$/, namespaces: /^Namespaces$/, 'search?q=web': /^Looking/ };
  for (const [route, headline] of Object.entries(views)) {
    await tab.visit(`#/${route}`, headline);
    await tab.expectText('.band', /sends no .* status 404/);
    await tab.expectText('h1', headline);
    assert.match(await tab.page.title(), /^Not up to date/);
  }
});

test('a tab that is shown again does not wait for a time-out to doubt its view', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await register(node, 'web-1');
  await tab.visit('#/', /^All is well$/);
  await tab.setHidden(true);
  await tab.page.evaluate(() => {
    window.fetch = () => new Promise(() => {});
  });
  await skipTime(tab, 600_000);
  await tab.setHidden(false);
  await tab.expectText('h1', /^All was well$/);
  await tab.expectText('.band', 'not responded');
});

test('a node that is behind does not say who is alive, gone or unknown', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  tab.expectedFailures = /status of 404/;
  await register(node, 'web-1'); // If it came later, it would replace web-2.
  await registerAndFallSilent(node, 'web-2');
  const headers = { 'Rollcall-Node': 'dev', 'Rollcall-Leader': 'n2', 'Rollcall-Staleness-Ms': '8000' };
  await tab.page.route('**/v1/silent?*', (route) => route.fulfill({ headers, json: { silent: [], total: 0 } }));
  await tab.visit('#/', /^Service web was degraded$/);
  await tab.expectText('.service header', '1 was up');
  await tab.expectText('.band', 'dev is 8 s behind n2.');
  headers['Rollcall-Leader'] = 'dev';
  await tab.expectText('.band', 'dev leads, but its view is 8 s old.');
  await tab.visit('#/lease/web-2', /^web-2 was dead$/);
  await tab.expectText('.lead', 'cannot tell whether it has come back');
  await tab.visit('#/lease/web-3', /^This page does not know web-3$/);
});
