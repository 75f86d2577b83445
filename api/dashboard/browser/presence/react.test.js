// The hooks of the packed tarball in strict mode, against a real node. Each test has its own namespace.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { SignJWT } from 'jose';
import { eventually, findFreeAddress, PATIENCE_MS, startCluster } from '../nodes.js';
import { launchChromium, Tab } from '../tab.js';
import { startLink } from './link.js';
import { buildApp, createProject } from './react-project.js';

const project = createProject();
const shipped = (/** @type {string} */ name) => readFileSync(join(project, 'node_modules/@rollcall/client', name), 'utf8');
const local = (/** @type {string} */ name) => readFileSync(new URL(name, import.meta.url), 'utf8');
const jsxBlocks = (/** @type {string} */ text) => [...text.matchAll(/^```jsx\n(.*?)^```$/gms)].map((match) => match[1]);
const [snippet] = jsxBlocks(shipped('REACT.md'));

const site = { url: `http://${await findFreeAddress()}` };
const server = createServer((_, response) => response.setHeader('Content-Type', 'text/html').end('<!doctype html><main></main>'));
server.unref().listen(Number(new URL(site.url).port), '127.0.0.1');
const [browser, [node]] = await Promise.all([launchChromium(), startCluster({ secured: true, flags: [`--allowed-origins=${site.url}`] })]);
const [page18, page19] = await Promise.all([18, 19].map((version) => buildApp(project, local('react-page.jsx'), version)));
after(() => Promise.all([browser.close(), node.kill()]));

/**
 * Runs in the page, and gives it a date that stands still while a script blocks it. On a busy machine, a large render takes
 * so long that the client would take it for a sleep, reconnect, and send all its requests again.
 */
function hideStalls() {
  let now = Date.now();
  setInterval(() => (now += 100), 100);
  Date.now = () => now;
}

/**
 * Returns the backend of an application, which can also open its page.
 * @param {import('node:test').TestContext} t
 */
async function startBackend(t, app = page19) {
  const ns = randomUUID();
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  await node.request('POST', `/v1/ticket-keys?ns=${ns}`, { public_key: publicKey.export({ type: 'spki', format: 'pem' }) });
  const backend = {
    ns,
    rooms: ['lobby', 'doc:*'],
    isDown: false,
    loggedOut: '',
    /** @type {string[]} who has asked for a ticket */
    asked: [],

    /** @param {string} sub */
    async sign(sub) {
      backend.asked.push(sub);
      if (backend.isDown) throw new Error('the backend is down');
      if (sub === backend.loggedOut) return null;
      const claims = { sub, aud: `rollcall:${ns}`, join: backend.rooms, follow: ['*'], public_profile: { name: sub.toUpperCase() } };
      return new SignJWT(claims).setProtectedHeader({ alg: 'EdDSA' }).setIssuedAt().setExpirationTime('30m').sign(privateKey);
    },

    /** @param {{user: string} & Record<string, unknown>} changes of the page's props */
    async open(changes, { hydrate = false, fakeClock = false, large = false } = {}) {
      const props = JSON.stringify({ url: node.url, ...(large && { ttl: 120_000 }), ...changes });
      const tab = await Tab.create(browser, site);
      const { page } = tab;
      t.after(() => {
        tab.faults = tab.faults.filter((fault) => !fault.startsWith('WebSocket connection to'));
        return tab.close();
      });
      /** @type {string[]} */
      const ops = [];
      page.on('websocket', (socket) => socket.on('framesent', ({ payload }) => ops.push(JSON.parse(String(payload)).op)));
      if (fakeClock) await page.clock.install();
      if (large) await page.addInitScript(hideStalls);
      await page.exposeFunction('signTicket', backend.sign);
      await page.route('**/ticket', async (route) => route.fulfill({ body: (await backend.sign(changes.user)) ?? '' }));
      await page.goto(site.url);
      // The server's process ends only if rendering has started nothing.
      const html = hydrate ? (await promisify(execFile)(process.execPath, [app.server, props], { timeout: PATIENCE_MS })).stdout : '';
      await page.evaluate(`window.props = ${props}; document.querySelector('main').innerHTML = ${JSON.stringify(html)}`);
      await page.addScriptTag({ path: app.browser });
      return Object.assign(tab, {
        html,
        sent: (/** @type {string[]} */ ...names) => names.map((name) => ops.filter((op) => op === name).length),
        render: (/** @type {object} */ changes) => page.evaluate(`render(${JSON.stringify(changes)}); document.body.innerText`),
      });
    },
  };
  return backend;
}

const range = (/** @type {number} */ length) => Array.from({ length }, (_, i) => i);

/**
 * Waits until so many rows and avatars show each text.
 * @param {Tab} tab
 * @param {Record<string, number>} want
 */
function expectCounts({ page }, want) {
  return eventually(async () => {
    /** @type {Record<string, number>} */
    const counts = {};
    const texts = await page.locator('[id^=row], b').allTextContents();
    for (const text of texts.map((text) => text.replace(/\s+/g, ' ').trim())) counts[text] = (counts[text] ?? 0) + 1;
    assert.deepEqual(counts, want);
  });
}

describe('React', { concurrency: 3 }, () => {
  test('the package keeps React and the client apart', () => {
    assert.ok(!existsSync(join(project, 'node_modules/react')));
    assert.doesNotMatch(shipped('dist/rollcall.js'), /^import /m);
    assert.match(shipped('dist/react.js'), /^"use client";/);
    assert.doesNotMatch(shipped('dist/react.js'), /WebSocket|extends Error/);
  });

  test('the eight lines of the documents list viewers with their status', async (t) => {
    assert.ok(snippet.trimEnd().split('\n').length <= 8);
    for (const block of jsxBlocks(local('../../../../docs/guides/presence.md'))) assert.equal(block, snippet);
    const backend = await startBackend(t, await buildApp(project, snippet.replace('https://rollcall.example', node.url), 19));
    const [ann, jose] = await Promise.all([backend.open({ user: 'ann' }), backend.open({ user: 'josé' }, { fakeClock: true })]);
    await ann.expectText('p', /^ANN is online JOSÉ is online$/);
    await jose.page.clock.fastForward('05:01');
    await ann.expectText('p', /^ANN is online JOSÉ is away$/);
    await jose.page.goto('about:blank');
    await ann.expectText('p', /^ANN is online$/);
  });

  for (const [version, app] of Object.entries({ 18: page18, 19: page19 })) {
    test(`React ${version} hydrates, and sends only what has changed`, async (t) => {
      const [backend, link] = await Promise.all([startBackend(t, app), startLink(node)]);
      const [ann, bob] = await Promise.all([backend.open({ user: 'ann', url: link.url, friends: ['bob'] }, { hydrate: true }), backend.open({ user: 'bob' })]);
      assert.match(ann.html, /connecting/);
      await ann.expectText('p', /^connected ann online bob:online 2 ann bob$/);
      const before = ann.sent('auth', 'join', 'register', 'watch');
      assert.deepEqual(before.slice(0, 3), [1, 1, 0]);

      for (let i = 0; i < 3; i++) await ann.render({});
      assert.match(await ann.render({ rooms: { a: { name: 'lobby', meta: { page: 'p1' } }, b: { name: 'lobby', meta: { cell: 'c1' } } } }), /ann bob/);
      await bob.expectText('#room', /^2 ann\+c1\+p1 bob$/);
      await ann.render({ rooms: { a: { name: 'lobby', meta: { page: 'p2' } } } });
      await bob.expectText('#room', /^2 ann\+p2 bob$/);
      await bob.page.click('#room');
      await ann.expectText('#a', 'bob+waving');
      await eventually(async () => assert.deepEqual(await ann.page.evaluate('messages'), ['a p2 hello']));
      assert.deepEqual(ann.sent('auth', 'join', 'register', 'watch', 'leave'), [...before, 0]);
      assert.deepEqual(backend.asked.sort(), ['ann', 'bob']);

      assert.doesNotMatch(await ann.render({ rooms: { a: { name: 'doc:1' } } }), /waving/);
      await ann.render({ rooms: { a: { name: 'doc:2' }, b: { name: 'lobby', observe: true }, c: { name: 'doc:1', observe: true, people: false }, d: { name: null } } });
      await ann.expectText('#a, #b, #c, #d', /^1 ann 1 bob\+waving 0 0$/);
      await bob.render({ ttl: 60_000 }); // a new connection; the old one has its grace period
      await bob.expectText('#room', /^1 bob$/);
      assert.deepEqual(bob.sent('auth', 'leave'), [2, 0]);
      await ann.page.evaluate('root.unmount()');
      await eventually(() => assert.equal(link.open.size, 0));
      assert.equal(await ann.page.evaluate('window.errors'), undefined);
    });
  }

  test('each component hears of missed messages, and takes its meta along', async (t) => {
    const backend = await startBackend(t);
    const a = { name: 'lobby', meta: { page: 'p1' } };
    const tab = await backend.open({ user: 'ann', rooms: { a } });
    await tab.expectText('#a', /^1 ann\+p1$/);
    await tab.render({ rooms: { a, b: { name: 'lobby', people: false, meta: { page: 'p2', cell: 'c1' } } } });
    await tab.expectText('#a, #b', /^1 ann\+c1\+p2 1$/);
    await tab.render({ rooms: { a } });
    await tab.expectText('#a', /^1 ann\+p1$/);

    await node.request('DELETE', `/v1/leases/${await tab.page.evaluate('client.id')}?evict=true&ns=${backend.ns}`);
    await eventually(async () => assert.deepEqual(await tab.page.evaluate('missed'), ['a joined', 'b joined', 'a rejoined']));

    await tab.page.evaluate('client.join("lobby").then((room) => { window.plain = room })');
    await tab.render({ rooms: {} });
    await eventually(async () => assert.deepEqual(await tab.page.evaluate('plain.people[0].meta'), {}));
  });

  test('components share the watches of rooms and owners', async (t) => {
    const backend = await startBackend(t);
    const rooms = Object.fromEntries(range(120).map((i) => [`row${i}`, { name: 'lobby', observe: true }]));
    const tab = await backend.open({ user: 'ann', rooms, avatars: range(120).map((i) => `user${i % 5}`) }, { large: true });
    await backend.open({ user: 'user0' });
    await expectCounts(tab, { '1 user0': 120, online: 24, offline: 96 });
    assert.deepEqual(tab.sent('watch'), [3]); // with the status

    await tab.render({ avatars: range(1000).map((i) => `user${i}`) });
    await expectCounts(tab, { '1 user0': 120, online: 1, offline: 999 });
    assert.deepEqual(tab.sent('watch'), [4]);
    assert.equal(await tab.page.evaluate('window.errors'), undefined);
  });

  test('components beyond the limit of watches show an error until others unmount', async (t) => {
    const backend = await startBackend(t);
    const docs = (/** @type {number} */ first) => Object.fromEntries(range(120).slice(first).map((i) => [`row${i}`, { name: `doc:${i}` }]));
    const tab = await backend.open({ user: 'ann', rooms: docs(0) }, { large: true });
    await expectCounts(tab, { '1 ann': 99, '0 RangeError': 21 });
    await tab.render({ avatars: ['ann'] });
    await eventually(async () => assert.deepEqual(await tab.page.evaluate('errors'), Array(22).fill('RangeError')));

    await tab.render({ rooms: docs(90) });
    await expectCounts(tab, { '1 ann': 30, online: 1 });
    assert.deepEqual(tab.sent('auth'), [1]);
  });

  test('a strict message is reported, and waits for onMessage', async (t) => {
    const backend = await startBackend(t);
    const tab = await backend.open({ user: 'ann', rooms: { room: { name: 'lobby', deaf: true } } });
    await tab.expectText('#room', /^1 ann$/);
    await node.request('POST', `/v1/services/lobby/messages?ns=${backend.ns}`, { body: 'saved', strict: true });
    await eventually(async () => assert.deepEqual(await tab.page.evaluate('errors'), ['no_listener']));

    await tab.render({ rooms: { room: { name: 'lobby', meta: { page: 'p1' } } } });
    await eventually(async () => assert.deepEqual(await tab.page.evaluate('messages'), ['room p1 saved']));
  });

  test('a burst renders once', async (t) => {
    const backend = await startBackend(t);
    const tab = await backend.open({ user: 'ann', ttl: 120_000 }, { fakeClock: true });
    await tab.expectText('p', /^connected ann online 1 ann$/);
    await tab.page.evaluate('client.join("lobby").then((room) => { window.plain = room })');
    await eventually(async () => tab.page.clock.pauseAt(await tab.page.evaluate(() => Date.now() + 1000)));
    for (let count = 2; count <= 6; count++) {
      await node.request('PUT', `/v1/leases/tab-${count}?ns=${backend.ns}`, { owner: `guest-${count}`, service: 'lobby', ttl_ms: 120_000 });
      await eventually(async () => assert.equal(await tab.page.evaluate('plain.count'), count));
    }
    await tab.page.clock.resume();
    await tab.expectText('#room', /^6 /);
    assert.deepEqual(await tab.page.evaluate('[...rendered]'), [0, 1, 6]);
  });

  test('a logout stops, and the next login starts from nothing', async (t) => {
    const [backend, link] = await Promise.all([startBackend(t), startLink(node)]);
    const tab = await backend.open({ user: 'ann', url: link.url, status: 'busy', friends: ['ann'] });
    await tab.expectText('p', /^connected ann busy ann:busy 1 ann$/);
    assert.match(await tab.render({ friends: ['bob', 'ann'] }), /ann:busy/);
    assert.doesNotMatch(await tab.render({ user: 'bob', status: null }), /ann|busy/);
    await tab.expectText('p', /^connected bob online bob:online ann:offline 1 bob$/);

    backend.loggedOut = 'bob';
    await tab.page.evaluate('client.refreshTicket().catch(() => {})');
    await tab.expectText('p', /^disconnected logged_out 0 logged_out$/);
    await tab.render({ user: 'cleo' });
    await tab.expectText('#room', /^1 cleo$/);
    await tab.render({ user: null });
    await tab.expectText('p', /^disconnected 0$/);
    await eventually(() => assert.equal(link.open.size, 0));
    assert.deepEqual(backend.asked, ['ann', 'bob', 'bob', 'cleo']);
    assert.equal(await tab.page.evaluate('window.errors'), undefined);
  });

  test('the hooks outlast a backend that is down, and minutes offline', async (t) => {
    const [backend, link] = await Promise.all([startBackend(t), startLink(node)]);
    backend.isDown = true;
    const tab = await backend.open({ user: 'ann', url: link.url, friends: ['ann'] }, { fakeClock: true });
    await tab.expectText('#me', /^connecting ticket_failed$/);
    await tab.page.evaluate('setStatus("invisible")');
    await tab.page.clock.fastForward('01:00');
    backend.isDown = false;
    await tab.expectText('p', /^connected ann invisible ann:offline 1 ann$/);

    link.setDown(true);
    await tab.expectText('#me', 'reconnecting');
    await tab.render({ rooms: { room: { name: 'lobby', meta: { page: 'p1' } }, doc: { name: 'doc:1' } } });
    await tab.page.evaluate('setStatus("busy")');
    await tab.page.clock.fastForward('10:00');
    link.setDown(false);
    await tab.expectText('p', /^connected ann busy ann:busy 1 ann\+p1 1 ann$/);
    assert.deepEqual(await tab.page.evaluate('errors'), ['ticket_failed']);
  });

  test('a refused room or meta shows its error until it is allowed', async (t) => {
    const backend = await startBackend(t);
    const tab = await backend.open({ user: 'ann', rooms: { room: { name: 'Büro' } } });
    await tab.expectText('p', /^connected ann online 0 forbidden$/);
    backend.rooms.push('Büro');
    await tab.expectText('#room', /^1 ann$/);
    await tab.render({ rooms: { room: { name: 'Büro', meta: { page: 'p1', cell: 'c'.repeat(10_000) } } } });
    await tab.expectText('#room', /^1 ann \w+$/);
    await tab.render({ rooms: { room: { name: 'Büro', meta: { page: 'p1' } } } });
    await tab.expectText('#room', /^1 ann\+p1$/);
  });

  test('the hooks come back after a ban', async (t) => {
    const backend = await startBackend(t);
    const bans = `/v1/bans?ns=${backend.ns}`;
    const ban = (/** @type {number} */ ms, scope = {}) => node.request('POST', bans, { owner: 'ann', ...scope, until: new Date(Date.now() + ms) });
    const tab = await backend.open({ user: 'ann', friends: ['ann'] });
    const expectBack = () => tab.expectText('p', /^connected ann online ann:online 1 ann$/);
    await expectBack();

    await ban(600_000, { room: 'lobby' });
    await tab.expectText('#room', /^0 forbidden$/);
    await node.request('DELETE', `${bans}&owner=ann&room=lobby`);
    await expectBack();

    await ban(600_000);
    await tab.expectText('p', /^connecting banned 0 banned$/);
    await eventually(() => ban(2000)); // on a busy machine, its end may have passed when it arrives
    await expectBack();
  });
});
