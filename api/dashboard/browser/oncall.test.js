// What the person on call asks, on ugly data. Each question starts at the overview, and takes at
// most three clicks or one search.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openTab } from './fixture.js';
import { startUglyNode } from './ugly.js';

/** The offset of the tab's zone, Asia/Kolkata. */
const OFFSET_MS = 330 * 60_000;
const DAY_MS = 86_400_000;

test('the questions of the person on call', async (t) => {
  const node = await startUglyNode();
  const { down, nightly, outage, begin } = node.facts;
  const tab = await openTab(t, node);
  const { page } = tab;
  const start = () => tab.visit('#/', /^Service webhook-relay is down/);
  /** @param {string} name */
  const clickLink = (name) => page.getByRole('link', { name, exact: true }).first().click();
  /** @param {string} text */
  const search = async (text) => {
    await page.keyboard.press('/');
    await page.keyboard.type(text);
    await page.keyboard.press('Enter');
  };

  await t.test('what is down now?', async () => {
    await start();
    for (const service of down) {
      const box = await page.getByRole('link', { name: `Service ${service} is down` }).boundingBox();
      assert.ok(box && box.y + box.height < (page.viewportSize()?.height ?? 0), `${service} is not on the first screen`);
    }
    assert.match(await page.title(), /^Service webhook-relay is down; 3 more incidents/);
  });

  await t.test('what died at that minute, and why?', async () => {
    await start();
    const minute = new Date(nightly.at + OFFSET_MS).toISOString().slice(11, 16);
    await clickLink('Events');
    await page.getByLabel('Time', { exact: true }).fill(minute);
    await tab.button('Show').click();
    await tab.expectText('h1', `1 death at ${minute}`);
    const row = await tab.expectText('section[aria-label="In that minute"]', nightly.id.slice(-5));
    assert.match(row, /shipping-labels/);
    assert.match(row, /silent/);
  });

  await t.test('which instance has this IP? take it out of service', async () => {
    await start();
    await search('10.20.0.1'); // three others begin with it
    await tab.expectText('h1', /^pay-1\b/);
    await tab.button('Drain…').click();
    await tab.expectText('dialog .primary[aria-disabled="false"]', 'Drain');
    await tab.button('Drain').click();
    await tab.expectText('h1', /draining/);
    assert.equal((await node.request('GET', '/v1/leases/pay-1')).state, 'draining');
  });

  await t.test('how available was this service today?', async () => {
    await start();
    await clickLink(outage.service);
    await tab.expectText('h1', outage.service);
    await clickLink('Today');
    const shown = await tab.expectText('main', /Available [\d.]+ % of .*? today/);
    const now = Date.now();
    const from = Math.max(begin, now - ((now + OFFSET_MS) % DAY_MS));
    const percent = 100 * (1 - Math.max(0, outage.to - Math.max(outage.from, from)) / (now - from));
    const error = Number(/Available ([\d.]+) %/.exec(shown)?.[1]) - percent;
    // Soon after midnight the day is so short that the seconds since the last poll count.
    assert.ok(Math.abs(error) <= 0.01 + (100 * 30_000) / (now - from), `${shown}; want ${percent} %`);
  });
});
