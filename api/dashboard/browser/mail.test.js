import assert from 'node:assert/strict';
import { test } from 'node:test';
import { register, sendDeadLetter, sendMessage } from './clients.js';
import { openTab } from './fixture.js';
import { startDev } from './nodes.js';

/**
 * @param {import('./nodes.js').RollcallNode} node
 * @param {string} mailbox
 * @param {string} id
 * @param {object} members
 */
const nack = (node, mailbox, id, members) => node.request('POST', `/v1/mailboxes/${mailbox}/nack`, { ids: [id], ...members });

test('a mailbox shows its waiting messages, and the one that holds the others back', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const ids = [];
  for (let invoice = 1; invoice <= 11; invoice++) ids.push(await sendMessage(node, 'books', { invoice }));

  await tab.visit('#/mail/books', /^11 messages wait/);
  await tab.expectText('.letters .waiting-mail', /^11 messages wait, .* To books from billing .*"invoice":1}.*"invoice":10} Next messages$/);

  await nack(node, 'books', ids[0], { reason: 'database down' });
  await tab.expectText('.letters .runs li:first-child', /nacked 1 time Holds back later messages .* “database down”/);
  await nack(node, 'books', ids[0], { reason: 'disk full' });
  await tab.expectText('.letters .runs li:first-child', /nacked 2 times .* “disk full”/);
  await tab.expectAccessible();

  await tab.button('Next messages').click();
  await tab.expectText('.letters .runs pre', /^{"invoice":11}$/);
  await node.request('POST', '/v1/mailboxes/books/ack', { ids: [ids[10]] });
  await tab.expectText('.letters .runs', '"invoice":1}');
});

test('a dead letter that replaces another is shown, and is discarded only after a question', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const first = await sendDeadLetter(node, 'books', 'old', 'no such customer');
  await tab.visit('#/mail/books', /message|letter/);
  await tab.expectText('.letters ul', /no such customer.*"old"/);

  const unchanged = await tab.page.waitForResponse(/\/books\/dead/);
  assert.equal(unchanged.status(), 304);

  await tab.setHidden(true); // The page must not see the counts change.
  await node.request('POST', '/v1/mailboxes/books/discard', { ids: [first] });
  await sendDeadLetter(node, 'books', 'new', 'no such account');
  await tab.setHidden(false);
  await tab.expectText('.letters ul', /^“no such account”.*"new"/);

  await tab.button('Discard…').dblclick();
  await tab.expectText('.letters .question', 'Delete this letter for good?');
  await tab.expectAccessible();
  await tab.button('Keep it').click();
  await tab.expectText('.letters button:focus', 'Discard…');
  assert.equal((await node.request('GET', '/v1/mailboxes/books')).dead, 1);

  await tab.button('Discard…').click();
  await tab.button('Yes, discard').click();
  await tab.expectText('.letters', /The letter was discarded\..*There are no dead letters/);
});

test('the page of a device shows the failures of a message to its owner', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await register(node, 'valve', { owner: 'valve' });
  const { id } = await node.request('POST', '/v1/owners/valve/messages', { body: 'open' });
  await node.request('POST', '/v1/owners/valve/messages', { body: 'close' });
  await tab.visit('#/devices/valve', /^valve is online$/);
  await tab.expectText('.waiting-mail', /^2 messages wait/);

  await nack(node, 'valve', id, { reason: 'stuck' });
  await tab.expectText('.waiting-mail', /^2 messages wait .* nacked 1 time Holds back later messages .* “stuck” "open" To valve .* "close"$/);
});
