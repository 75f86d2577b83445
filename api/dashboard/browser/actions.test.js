import assert from 'node:assert/strict';
import { test } from 'node:test';
import { register } from './clients.js';
import { openTab } from './fixture.js';
import { startCluster, startDev } from './nodes.js';

test('drain, undo and evict ask first, and never touch a newer lease', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const readState = async () => (await node.request('GET', '/v1/leases/pay-1')).state;
  await register(node, 'pay-1');
  await tab.visit('#/lease/pay-1', /^pay-1 is up/);

  await tab.button('Drain…').click();
  await tab.expectText('dialog', /^Drain pay-1\? Namespace default, service pay .* If it restarts, it is back in service; .* It is the last healthy instance of pay\./);
  await tab.expectAccessible();
  await tab.page.keyboard.press('Enter'); // Cancel has the focus.
  await tab.expectText('button:focus', 'Drain…');
  assert.equal(await readState(), 'alive');

  await register(node, 'pay-2');
  await tab.button('Drain…').click();
  await tab.button('Drain').click({ trial: true });
  assert.doesNotMatch(await tab.expectText('dialog', 'pay-1'), /last healthy/);
  await tab.button('Drain').click();
  await tab.expectText('h1', /^pay-1 is draining/);
  await tab.button('Put back in service…').click();
  await tab.button('Put back').click();
  await tab.expectText('.events', /^[\d: -]+ back in service [\d: -]+ began to drain/);

  for (const verb of ['Drain', 'Evict']) {
    await tab.button(`${verb}…`).click();
    await tab.button(verb).click({ trial: true });
    const { epoch } = await register(node, 'pay-1');
    await tab.button(verb).click();
    await tab.expectText('dialog', `Nothing was changed: pay-1 has registered again, with epoch ${epoch}`);
    assert.equal(await readState(), 'alive');
    await tab.button('Close').click();
    await tab.expectText('.facts', `Epoch ${epoch},`);
  }

  tab.expectedFailures = /ERR_FAILED/;
  await tab.page.route(/evict=true/, (route) => route.abort(), { times: 1 });
  await tab.button('Evict…').click();
  await tab.button('Evict').click();
  await tab.expectText('dialog', /may register again.*The change was not confirmed\. The node does not respond\./);
  await tab.button('Evict').click();
  await tab.expectText('.gone-head', /^pay-1 is dead It was evicted\./);
  assert.equal(await tab.page.locator('.lease-actions').count(), 0);

  for (const id of ['cron:eu:a', 'cron:eu:b']) await register(node, id, { service: '', lock: 'cron:eu' });
  await tab.visit('#/lease/cron:eu:b', /cron:eu:b/);
  await tab.expectText('.facts', 'Lock waits for cron:eu');
  await tab.visit('#/lease/cron:eu:a', /cron:eu:a/);
  await tab.button('Evict…').click();
  await tab.expectText('dialog', 'It holds the lock cron:eu. Its slot stays blocked');
  await tab.page.goBack();
  await tab.page.locator('dialog').waitFor({ state: 'detached' });
});

test('a token has only the actions and matches of its role and bindings, and signing out forgets it', async (t) => {
  const [node] = await startCluster({ secured: true });
  const tab = await openTab(t, node);
  const { page } = tab;
  tab.expectedFailures = /status of 40[13]/;
  for (const id of ['web-1', 'web-2']) await register(node, id);
  await node.request('PUT', '/v1/leases/web-3?ns=shop', { ttl_ms: 3_600_000 });
  /** @param {object} fields */
  const signIn = async (fields) => {
    await page.getByLabel('Token', { exact: true }).fill((await node.request('POST', '/v1/tokens', fields)).token);
    await page.keyboard.press('Enter');
    await tab.button('Sign out').waitFor();
  };
  /** @param {string} id */
  const listActions = async (id) => {
    await tab.visit(`#/lease/${id}`, new RegExp(`^${id} is`));
    return page.locator('.lease-actions button').allInnerTexts();
  };

  await tab.visit('#/', /asks for a token/);
  await signIn({ role: 'reader', namespaces: ['default'] });
  assert.deepEqual(await listActions('web-1'), []);
  await tab.expectText('main', /Mailbox hidden/);
  await tab.visit('#/search?q=web-', /^2 matches/);
  const views = { 'service/web': /web-1, up/, events: /web-2 web registered/, locks: /^No locks/, namespaces: /^1 namespace/ };
  for (const [route, words] of Object.entries(views)) {
    await tab.visit(`#/${route}`, /./);
    await tab.expectText('main', words);
  }
  for (const route of ['service', 'events', 'locks']) {
    await tab.visit(`#/${route}?ns=shop`, /./);
    await tab.expectText('.band', 'This token may not read this namespace.');
    assert.doesNotMatch(await tab.expectText('main', 'The node says'), /web-|No lock|No event/);
  }
  await tab.visit('#/', /^All is well$/);

  await tab.button('As reader').click();
  await signIn({ role: 'service', ids: ['web-1'], services: ['*'] });
  assert.deepEqual(await listActions('web-1'), ['Drain…']);

  await tab.button('As service').click();
  await signIn({ role: 'operator', ids: ['web-1*'] });
  assert.deepEqual(await listActions('web-2'), []);
  assert.deepEqual(await listActions('web-1'), ['Drain…', 'Evict…']);
  await tab.button('Drain…').click();
  await tab.button('Drain').click();
  await tab.expectText('h1', /^web-1 is draining/);
  await tab.button('Evict…').click();
  await tab.button('Evict').click();
  await tab.expectText('.sentence', /^An operator evicted web-1 at .*, with token /);

  await tab.button('Sign out').click();
  await tab.expectText('h1', /asks for a token/);
  assert.doesNotMatch(page.url() + (await page.content()), /web-1/);
  await page.goBack();
  await tab.expectText('h1', /asks for a token/);
});
