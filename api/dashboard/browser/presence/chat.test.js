// Two people use the example on three nodes. The tests share them, and run in order.

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '../nodes.js';
import { launchChromium } from '../tab.js';
import { ANN, Chat, GRACE_MS, PRIVATE_ROOM, recordView, say, select, TTL_MS } from './chat.js';
import { tryEveryOperation, tryEveryRoute } from './private-room.js';

const [browser, chat] = await Promise.all([launchChromium(), new Chat().start()]);
after(() => Promise.all([browser.close(), chat.stop()]));

let ann = await chat.signIn(browser, 'Ann');
const bob = await chat.signIn(browser, 'Bob');

/** @param {number} count */
function awaitAnnsDevices(count) {
  return eventually(async () => assert.equal((await chat.devices(ANN)).length, count));
}

function epochsWithoutFlags() {
  return eventually(async () => {
    const epochs = await chat.epochs();
    assert.equal(Object.keys(epochs).length, 7, 'want two devices and their five memberships');
    return epochs;
  });
}

/** Waits until Bob's tab has heard of all that happened before, since a flag travels the same way. */
async function awaitBobsView() {
  await eventually(async () => {
    await ann.page.locator('#text').press('z');
    assert.equal(await bob.page.innerText('#hint'), 'Ann is typing…');
  });
  await ann.page.press('#text', 'Enter');
  await bob.expectText('#hint', /^$/);
}

test('people see each other, and what they write stays text', async () => {
  await bob.expectText('#people', /Ann.*Bob/);
  await bob.expectText('#friends', 'Ann online');
  await awaitBobsView();
  const markup = '<img src=x onerror=alert(1)><b>bold</b>';
  await say(ann, markup);
  await bob.expectText('#messages', markup);
  await bob.expectAccessible();
});

test('a second tab is no event', async () => {
  const changes = await recordView(bob);
  const second = await chat.signIn(browser, 'Ann');
  await awaitAnnsDevices(2);
  await second.close();
  await awaitAnnsDevices(1);
  await awaitBobsView();
  assert.deepEqual(await changes(), []);
});

test('a reload is no event', async () => {
  // On a busy machine a reload can outlast the grace period. Such an attempt proves nothing.
  const changes = await eventually(async () => {
    await awaitBobsView();
    const changes = await recordView(bob);
    const start = Date.now();
    await ann.page.reload();
    await ann.expectText('#title', 'lobby');
    assert.ok(Date.now() - start < GRACE_MS, 'the reload took longer than the grace period');
    return changes;
  });
  await awaitAnnsDevices(1); // the device of the old page has left
  await awaitBobsView();
  assert.deepEqual(await changes(), []);
});

test('a line that is sent during a reload comes from the history, once', async () => {
  await say(bob, 'Before');
  await ann.page.route('**/directory', (route) => say(bob, 'During').then(() => route.continue()), { times: 1 });
  await ann.page.reload();
  await ann.expectText('#messages', 'During');
  await say(bob, 'After');
  await ann.expectText('#messages', 'After');
  assert.deepEqual(await ann.page.locator('#messages p').allInnerTexts(), await bob.page.locator('#messages p').allInnerTexts());
  await awaitAnnsDevices(1);
});

test('a closed tab leaves', async () => {
  const [device] = await chat.devices(ANN);
  await ann.close();

  await bob.expectText('#friends', 'Ann last seen');
  await bob.expectText('#people', /^B Bob \w+$/);
  assert.equal((await chat.read(`/v1/leases/${encodeURIComponent(device.id)}`)).state, 'left');
});

test('a message waits for somebody who is offline', async () => {
  await select(bob, 'Ann');
  await bob.expectText('#hint', 'Ann is offline');
  await say(bob, 'Lunch tomorrow?');
  await select(bob, 'lobby');

  ann = await chat.signIn(browser, 'Ann');
  await ann.expectText('#friends', 'Bob online 1');
  await select(ann, 'Bob');
  await ann.expectText('#messages', 'Lunch tomorrow?');
});

test("Bob cannot see or enter Ann's private room", async (t) => {
  await select(ann, PRIVATE_ROOM);
  await say(ann, 'The cake is for Bob');
  const before = await epochsWithoutFlags();

  t.diagnostic(`${await tryEveryRoute(chat, bob)} requests`);
  t.diagnostic(`${await tryEveryOperation(chat, bob, () => say(ann, 'Still a secret'))} frames`);

  assert.deepEqual(await epochsWithoutFlags(), before);
  await ann.expectText('#people', /^A Ann \w+$/);
  assert.deepEqual(await ann.page.locator('#messages p').allInnerTexts(), ['The cake is for Bob', 'Still a secret']);
  assert.doesNotMatch(await bob.page.content(), /cake|private/);
});

test('a killed leader causes no leave', async () => {
  await select(ann, 'lobby');
  await awaitBobsView();
  const changes = await recordView(bob);
  const before = await epochsWithoutFlags();
  // The worst case: Ann loses her node, and the cluster its leader.
  const socket = new URL(ann.requestedUrls.findLast((url) => url.startsWith('wss:')) ?? '');
  const node = chat.nodes.find(({ address }) => address === socket.host) ?? assert.fail(`no node is at ${socket}`);
  await eventually(async () => {
    await node.request('POST', `/v1/cluster/transfer?to=${node.id}`);
    assert.equal((await node.request('GET', '/v1/cluster')).leader, node.id);
  });
  await node.kill();
  await sleep(1.5 * TTL_MS);

  assert.deepEqual(await chat.epochs(), before);
  await awaitBobsView();
  assert.deepEqual(await changes(), []);
});

test('the pages had no faults', () => {
  for (const { faults } of [ann, bob]) assert.deepEqual(faults.filter((fault) => !/^WebSocket connection to/.test(fault)), []);
});
