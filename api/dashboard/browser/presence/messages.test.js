// The chat example loses no message, and shows none in the wrong place. Each test has its own node.

import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import { eventually } from '../nodes.js';
import { launchChromium, Tab } from '../tab.js';
import { ANN, BOB, Chat, PRIVATE_ROOM, say, select, submit } from './chat.js';
import { startLink } from './link.js';

const browser = await launchChromium();
after(() => browser.close());

/**
 * Returns a chat, the tabs of Ann and Bob, and Ann's browser, whose tabs share their storage and a link to the node.
 * @param {import('node:test').TestContext} t
 */
async function start(t) {
  const chat = new Chat();
  t.after(() => chat.stop());
  await chat.start({ size: 1 });

  const link = await startLink(chat.nodes[0]);
  const directory = await (await fetch(`${chat.url}/directory`)).json();
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  await context.route('**/directory', (route) => route.fulfill({ json: { ...directory, nodes: [link.url] } }));
  const annsBrowser = { newPage: () => context.newPage() };

  const [ann, bob] = await Promise.all([chat.signIn(annsBrowser, 'Ann'), chat.signIn(browser, 'Bob')]);
  t.after(() => Promise.all([context.close(), bob.page.close()]));
  return { chat, link, annsBrowser, ann, bob };
}

/**
 * Waits until a tab shows exactly these lines. An unsent one has its note in brackets.
 * @param {Tab} tab
 * @param {string[]} want
 */
function expectLines(tab, want) {
  return eventually(async () => {
    const got = await tab.page.locator('#messages .row').evaluateAll((rows) =>
      rows.map((row) => {
        const note = row.querySelector('.note')?.textContent?.match(/Sending|Not sent/);
        return row.querySelector('p')?.textContent + (note ? ` [${note}]` : '');
      }),
    );
    assert.deepEqual(got, want);
  });
}

/**
 * Waits until Ann has acknowledged all her mail, so that the cluster will not repeat it.
 * @param {Chat} chat
 */
function awaitAnnsAcks(chat) {
  return eventually(async () => {
    const { messages } = await chat.read(`/v1/owners/${encodeURIComponent(ANN)}/messages`);
    assert.deepEqual(messages, []);
  });
}

/**
 * Sends Ann a message as a backend does.
 * @param {Chat} chat
 * @param {string | undefined} from
 * @param {unknown} body
 */
function sendToAnn(chat, from, body) {
  return chat.nodes[0].request('POST', `/v1/owners/${encodeURIComponent(ANN)}/messages?ns=chat`, { from, body });
}

describe('a direct message', { concurrency: 2 }, () => {
  test('stays unread through a reload and a closed tab, and holds nothing back', async (t) => {
    const { chat, annsBrowser, ann, bob } = await start(t);
    await select(bob, 'Ann');
    await say(bob, 'One');
    await say(bob, 'Two');
    await select(bob, 'lobby');
    await say(bob, 'Hello, all');
    await expectLines(ann, ['Hello, all']);
    await awaitAnnsAcks(chat);

    await ann.page.reload();
    await ann.expectText('#friends', 'Bob online 2');
    await ann.close();

    const [first, second] = await Promise.all([chat.signIn(annsBrowser, 'Ann'), chat.signIn(annsBrowser, 'Ann')]);
    await select(bob, 'Ann');
    await say(bob, 'Three');
    await first.expectText('#friends', 'Bob online 3');
    await second.expectText('#friends', 'Bob online 3');
    await second.close();
    await select(first, 'Bob');
    await say(first, 'Four');

    await select(first, 'lobby');
    await first.page.reload();
    await first.expectText('#friends', 'Bob online C');
    await select(first, 'Bob');
    await expectLines(first, ['One', 'Two', 'Three', 'Four']);
    await first.close();
  });

  test('is unread while its tab is hidden', async (t) => {
    const { chat, ann } = await start(t);
    await select(ann, 'Bob');
    await ann.setHidden(true);
    await sendToAnn(chat, BOB, 'Are you there?');
    await ann.expectText('#friends', 'Bob online 1');

    await ann.setHidden(false);
    await ann.expectText('#friends', 'Bob online C');
  });

  test('waits for its user, and the next user of the browser does not see it', async (t) => {
    const { chat, ann } = await start(t);
    await select(ann, 'Bob');
    await sendToAnn(chat, BOB, 'A seen secret');
    await expectLines(ann, ['A seen secret']);
    await select(ann, 'lobby');
    await sendToAnn(chat, BOB, 'An unseen secret');
    await awaitAnnsAcks(chat);
    await ann.button('Sign out').click();

    await ann.visit('?user=Cleo#Bob', /Bob/);
    assert.doesNotMatch(await ann.page.content(), /secret/);
    assert.doesNotMatch(await ann.page.evaluate(() => JSON.stringify(localStorage)), /A seen secret/);

    await ann.visit('?user=Ann#Bob', /Bob/);
    await expectLines(ann, ['An unseen secret']);
  });

  test('from a stranger opens a conversation', async (t) => {
    const { chat, ann } = await start(t);
    await sendToAnn(chat, 'lobby', 'Not from the room');
    await sendToAnn(chat, undefined, 'From nobody');
    await awaitAnnsAcks(chat);
    await ann.page.reload();

    await select(ann, '@lobby');
    await expectLines(ann, ['Not from the room']);
    await select(ann, '@anonymous');
    await expectLines(ann, ['From nobody']);
  });

  test('stays in the cluster if the browser cannot save it', async (t) => {
    const { chat, ann, bob } = await start(t);
    await ann.page.evaluate(() => {
      Storage.prototype.setItem = () => {
        throw new Error('The storage is full');
      };
    });
    await sendToAnn(chat, BOB, 'Keep me');
    await ann.expectText('#error', 'The storage is full');
    await say(bob, 'Hello, all');
    await say(ann, 'Hello, Bob');
    await ann.expectText('#messages', 'Hello, all');

    await ann.page.reload();
    await select(ann, 'Bob');
    await expectLines(ann, ['Keep me']);
  });

  test('is not dropped for space until it has been seen', async (t) => {
    const { chat, ann } = await start(t);
    const texts = Array.from({ length: 205 }, (_, i) => `Line ${i}`);
    for (const [i, text] of texts.entries()) {
      await sendToAnn(chat, BOB, text);
      if (i % 50 === 0) await awaitAnnsAcks(chat); // at most 100 messages of one sender may wait
    }
    await awaitAnnsAcks(chat);
    await ann.page.reload();
    await select(ann, 'Bob');
    await expectLines(ann, texts);

    await say(ann, 'Enough');
    await ann.page.reload();
    await expectLines(ann, [...texts, 'Enough'].slice(-200));
  });
});

describe('an unsent message', { concurrency: 2 }, () => {
  for (const [annsSide, bobsSide] of [['lobby', 'lobby'], ['Bob', 'Ann']]) {
    test(`to ${annsSide} stays through an outage, and arrives once`, async (t) => {
      const { chat, ann, bob } = await start(t);
      await Promise.all([select(ann, annsSide), select(bob, bobsSide)]);
      await chat.nodes[0].kill();
      await submit(ann, 'One');
      await submit(ann, 'Two');
      await expectLines(ann, ['One [Sending]', 'Two [Sending]']);

      await chat.nodes[0].start();
      await expectLines(ann, ['One', 'Two']);
      await expectLines(bob, ['One', 'Two']);
    });

    test(`to ${annsSide} outlives its tab, and arrives once although two tabs send it`, async (t) => {
      const { chat, link, annsBrowser, ann, bob } = await start(t);
      await Promise.all([select(ann, annsSide), select(bob, bobsSide)]);
      link.setDown(true);
      await submit(ann, 'One');
      await expectLines(ann, ['One [Sending]']);
      const unsent = await ann.page.evaluate(() => ({ ...localStorage }));
      await ann.page.close();
      link.setDown(false);

      const next = await chat.signIn(annsBrowser, 'Ann');
      await select(next, annsSide);
      await expectLines(next, ['One']);
      await expectLines(bob, ['One']);

      // Another tab has read the storage before the cluster confirmed the line.
      await next.page.evaluate((items) => void Object.assign(localStorage, items), unsent);
      await next.page.reload();
      await say(next, 'Two');
      await expectLines(next, ['One', 'Two']);
      await expectLines(bob, ['One', 'Two']);
    });
  }

  test('waits for the backend, which stores it once, and holds back no other conversation', async (t) => {
    const { chat, ann, bob } = await start(t);
    let isDown = true;
    await ann.page.route('**/lines?*room=lobby', async (route) => {
      const response = await route.fetch();
      await (isDown ? route.abort() : route.fulfill({ response }));
    });
    await submit(ann, 'One');
    await submit(ann, 'Two');
    await select(ann, PRIVATE_ROOM);
    await say(ann, 'Elsewhere');
    await select(ann, 'lobby');
    await expectLines(ann, ['One [Sending]', 'Two [Sending]']);

    isDown = false;
    await expectLines(ann, ['One', 'Two']);
    await expectLines(bob, ['One', 'Two']);
    const history = await (await fetch(`${chat.url}/lines?user=Bob&room=lobby`)).json();
    assert.deepEqual(history.map((/** @type {{text: string}} */ { text }) => text), ['One', 'Two']);
  });

  test('that is refused stays until the user retries or discards it', async (t) => {
    const { ann, bob } = await start(t);
    await ann.page.route('**/lines?*', (route) => {
      return route.request().method() === 'POST' ? route.fulfill({ status: 403, body: 'The room is closed' }) : route.continue();
    });
    await submit(ann, 'One');
    await submit(ann, 'Two');
    await expectLines(ann, ['One [Not sent]', 'Two [Not sent]']);
    await ann.page.unroute('**/lines?*');
    await ann.page.reload();
    await ann.expectText('#messages', 'The room is closed');
    await ann.expectAccessible();

    await ann.button('Discard').first().click();
    await ann.button('Retry').click();
    await expectLines(bob, ['Two']);
    await ann.page.reload();
    await expectLines(ann, ['Two']);
  });
});

test('a draft and its typing flag stay in their conversation', async (t) => {
  const { ann, bob } = await start(t);
  await select(ann, 'Bob');
  await ann.page.fill('#text', 'A secret');
  await select(ann, 'lobby');
  assert.equal(await ann.page.inputValue('#text'), '');

  // Without its timer of 3 s, the flag ends only if the page clears it.
  await ann.page.evaluate(() => {
    const { setTimeout } = window;
    Object.assign(window, { setTimeout: (/** @type {() => void} */ f, ms = 0) => (ms === 3000 ? 0 : setTimeout(f, ms)) });
  });
  await ann.page.fill('#text', 'Hello, al');
  await bob.expectText('#hint', 'Ann is typing');
  await select(ann, 'Bob');
  await bob.expectText('#hint', /^$/);
  assert.equal(await ann.page.inputValue('#text'), 'A secret');

  await ann.page.goBack();
  await ann.expectText('#title', 'lobby');
  assert.equal(await ann.page.inputValue('#text'), 'Hello, al');
});
