import assert from 'node:assert/strict';
import { test } from 'node:test';
import { numberIds, register, sendMessage } from './clients.js';
import { openTab } from './fixture.js';
import { startDev } from './nodes.js';

test('a search opens the one exact match, and else lists what matched', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const { page } = tab;
  await Promise.all(numberIds('pay', 12).map((id, index) => register(node, id, { address: `10.20.0.${index + 1}`, port: 80, tags: ['blue'] })));
  await node.request('POST', '/v1/leases/backup/ping?ttl=1s');
  await sendMessage(node, 'pay-1', 1);
  await sendMessage(node, 'archive', 1);
  await node.request('DELETE', '/v1/leases/pay-7?evict=true');
  await node.request('PUT', '/v1/leases/cart-1?ns=shop', { service: 'cart', address: '10.20.0.7', ttl_ms: 3_600_000 });
  await node.request('PUT', '/v1/leases/tab-1?ns=shop', { owner: 'ann', ttl_ms: 3_600_000 });
  /** @type {(text: string, headline: RegExp) => Promise<void>} */
  const find = async (text, headline) => {
    await page.locator('main').press('/');
    await page.keyboard.type(text);
    await page.keyboard.press('Enter');
    await tab.expectText('h1', headline);
  };

  await tab.visit('#/connect', /./);
  await find('pay-1', /^pay-1 is up/);
  assert.equal(tab.requestedUrls.filter((url) => url.includes('/v1/search')).length, 1);
  await page.goBack();
  assert.match(page.url(), /#\/connect$/, 'Back skips the search that opened its match');
  await find('10.20.0.2', /^pay-2 is up/);
  await find(' 10.20.0.1:80 ', /^pay-1 is up/);
  await find('archive', /messages wait/);
  await tab.expectText('.letters h2', 'archive');

  await find('10.20.0.7', /^2 matches for “10.20.0.7”/);
  const rows = /pay-7 exact address 10.20.0.7 dead \(evicted\) pay 10.20.0.7:80 default cart-1 exact address 10.20.0.7 up cart 10.20.0.7 shop/;
  await tab.expectText('.matches tbody', rows);
  await tab.expectAccessible();
  await page.getByRole('link', { name: 'cart-1' }).click();
  await tab.expectText('h1', /^cart-1 is up/);
  await page.goBack();
  await page.reload();
  await tab.expectText('.matches tbody', rows);
  assert.equal(await page.locator('#find').inputValue(), '10.20.0.7');

  await tab.visit('#/search?q=pay-1', /matches/); // A shared link lists, also if one match is exact.
  await tab.expectText('.matches tbody tr:first-child', /^pay-1 instance up/);
  await find('blue', /^12 matches/);
  await find('ann', /^ann is online/);
  await find('nobody', /^Nothing matches “nobody”/);
  await find('backu', /^1 match/);
  await tab.expectText('.matches tbody', /^backup job late/);
  await find('2026-03-01 03:10:07 UTC', /^What happened at/);
  await find('03:10', /at 03:10\?/);
  await page.getByRole('link', { name: 'Show the events at 03:10' }).click();
  assert.match(page.url(), /#\/events\?ns=shop&at=03%3A10$/);

  await page.setViewportSize({ width: 375, height: 800 });
  await page.getByLabel('Time zone').selectOption('utc');
  await page.locator('#find').waitFor({ state: 'hidden' });
  await tab.button('Find').click();
  await page.locator('#find:focus').press('Escape');
  await page.locator('#find').waitFor({ state: 'hidden' });
});
