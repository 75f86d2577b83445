// Statuses, names, bans and a slow network in the chat example. Each test has its own cluster.

import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { launchChromium, Tab } from '../tab.js';
import { Chat, JOSE, say, select, TTL_MS } from './chat.js';
import { startLink } from './link.js';

const browser = await launchChromium();
after(() => browser.close());

/**
 * Returns a chat whose backend is no admin, Ann's tab, and an empty tab for José.
 * @param {import('node:test').TestContext} t
 */
async function start(t, size = 1) {
  const chat = new Chat();
  t.after(() => chat.stop());
  await chat.start({ size, asGateway: true });
  return Promise.all([chat, chat.signIn(browser, 'Ann'), Tab.create(browser, chat)]);
}

describe('the chat', { concurrency: true }, () => {
  test('shows idleness, a chosen status and a sign-out', async (t) => {
    const [, ann, jose] = await start(t);
    await jose.page.clock.install();
    await jose.visit('?user=José', /lobby/);
    await jose.page.clock.fastForward('01:01');
    await ann.expectText('#friends', 'José away');
    await jose.page.keyboard.press('Shift');
    await ann.expectText('#friends', 'José online');

    await jose.page.selectOption('#status', 'busy');
    await ann.expectText('#friends', 'José busy');
    await ann.expectText('#people', 'José busy');
    await jose.page.reload();
    await jose.expectText('#status :checked', 'busy');
    await jose.page.selectOption('#status', 'invisible');
    await ann.expectText('#friends', 'José last seen');
    await ann.expectText('#people', 'José online');

    await jose.button('Sign out').click();
    await jose.page.locator('h1:visible', { hasText: /^Who are you\?$/ }).waitFor();
    await ann.expectText('#people', /^A Ann online$/);
    await Promise.all([ann.close(), jose.close()]);
  });

  test('lets a moderator ban', async (t) => {
    const [chat, ann, jose] = await start(t);
    await jose.visit('?user=José', /lobby/);
    await ann.expectText('#people', 'Ban');
    await ann.expectAccessible();
    await ann.button('Ban José').click();
    await jose.page.locator('#notice:visible', { hasText: /Ann has banned you until/ }).waitFor();
    await ann.expectText('#people', /^A Ann \w+$/);
    await jose.page.reload();
    await jose.page.locator('#notice:visible', { hasText: /Ann has banned you until/ }).waitFor();

    await chat.nodes[0].request('DELETE', `/v1/bans?ns=chat&owner=${encodeURIComponent(JOSE)}`);
    await jose.page.reload();
    await ann.expectText('#people', 'José online');
    await Promise.all([ann.close(), jose.close()]);
  });

  test('works at a round trip of 1.5 s', async (t) => {
    const [chat, ann, jose] = await start(t, 3);
    const nodes = await Promise.all(chat.nodes.map(async (node) => (await startLink(node, 1500)).url));
    await jose.page.route('**/directory', async (route) => route.fulfill({ json: { ...(await (await route.fetch()).json()), nodes } }));
    const began = Date.now();
    await jose.visit('?user=José', /lobby/);
    t.diagnostic(`in the rooms after ${Date.now() - began} ms`);
    const [{ epoch }] = await chat.devices(JOSE);
    const renewed = sleep(1.2 * TTL_MS);

    await Promise.all([select(ann, 'Büro 2/14'), select(jose, 'Büro 2/14')]);
    await say(jose, '¿Me oyes?');
    await ann.expectText('#messages', /José.*¿Me oyes\?/);
    await jose.page.selectOption('#status', 'busy');
    await jose.expectText('#people', /Ann.*José busy/);
    await renewed;
    assert.deepEqual((await chat.devices(JOSE)).map((device) => device.epoch), [epoch]);
    await Promise.all([ann.close(), jose.close()]);
  });
});
