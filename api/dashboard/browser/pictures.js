// Takes the pictures in docs/images from real nodes. The clients live through five minutes first,
// which fill the dashboard's shortest span. `node pictures.js demo ugly` takes only those scenes.

import assert from 'node:assert/strict';
import { execFile, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { statSync } from 'node:fs';
import { createServer } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { startAgent } from './agents.js';
import { drain, Fleet, loseMachine, numberIds, register, sendDeadLetter, sendMessage } from './clients.js';
import { eventually, findFreeAddress, runCommand, startCluster, startDev } from './nodes.js';
import { Chat, say, select } from './presence/chat.js';
import { DESKTOP, launchChromium, Tab } from './tab.js';
import { startOldNode, startUglyNode } from './ugly.js';

/** @typedef {import('./nodes.js').RollcallNode} RollcallNode */
/** @typedef {[second: number, action: () => unknown]} Step */

if (spawnSync('pngquant', ['--version']).error) throw new Error('pngquant is not in PATH: install it, it makes the files small');

const directory = new URL('../../../docs/images/', import.meta.url);
const browser = await launchChromium({ asShipped: true });

/**
 * @param {RollcallNode} node
 * @param {string} route
 * @param {RegExp} headline
 * @param {import('./tab.js').TabOptions} [options]
 */
async function openView(node, route, headline, options) {
  const tab = await Tab.create(browser, node, { viewport: { ...DESKTOP, height: 620 }, deviceScaleFactor: 1.5, timezoneId: 'UTC', ...options });
  tab.expectedFailures = /status of (401|503)/;
  await tab.visit(route, headline);
  return tab;
}

/**
 * Runs in the page.
 * @param {Element[]} items
 */
function clipToWholeItems(items) {
  const shown = items.filter((item) => item.checkVisibility());
  const bottoms = shown.map((item) => item.getBoundingClientRect().bottom).filter((bottom) => bottom <= innerHeight);
  return { x: 0, y: 0, width: innerWidth, height: Math.max(...bottoms) };
}

/** Runs in the page. From now on, it notes a banner or a late heartbeat. */
function watchWarnings() {
  const seen = { warned: false };
  const look = () => (seen.warned ||= Boolean(document.querySelector('.band')) || /silent for more than/.test(document.body.textContent ?? ''));
  new MutationObserver(look).observe(document.body, { subtree: true, childList: true });
  look();
  return seen;
}

/**
 * @param {Tab} tab
 * @param {string} name
 * @param {string} [items] selects the items of a long list: the picture ends with the last that fits the window
 */
async function takePicture(tab, name, items) {
  await tab.page.mouse.move(0, 0);
  await sleep(500); // the requests that follow the headline
  await tab.page.evaluate(() => scrollTo({ top: 0, behavior: 'instant' })); // or the sticky axis covers a line
  const path = fileURLToPath(new URL(`${name}.png`, directory));
  const clip = items ? await tab.page.locator(items).evaluateAll(clipToWholeItems) : undefined;

  // On a busy machine a screenshot can stall the page, which then warns for a moment that it is stale.
  await eventually(async () => {
    const seen = await tab.page.evaluateHandle(watchWarnings);
    await tab.page.screenshot({ path, clip, fullPage: !clip, caret: 'initial' });
    assert.equal(await seen.evaluate(({ warned }) => warned), name === 'degraded', 'whether the page has warned');
  });

  // The heartbeats of the other scenes have to go on meanwhile.
  const env = { ...process.env, OMP_NUM_THREADS: '1' };
  await promisify(execFile)('pngquant', ['--nofs', '--strip', '--force', '--ext=.png', '96', path], { env });
  console.log(`docs/images/${name}.png, ${Math.round(statSync(path).size / 1024)} KiB`);
}

/**
 * Runs each action at its second.
 * @param {Step[]} steps
 */
function playSteps(steps) {
  return Promise.all(steps.map(([second, action]) => sleep(second * 1000).then(action)));
}

/**
 * Returns the steps of a rolling restart, deaths, a client that comes and goes, a hold, and mail that piles up.
 * @param {Fleet} fleet
 * @returns {Step[]}
 */
function planHistory(fleet) {
  const { node } = fleet;
  /** @type {(id: string, second: number) => Step[]} */
  const restart = (id, second) => [[second, () => fleet.leave(id)], [second + 4, () => fleet.join(id)]];
  /** @type {(second: number) => Step[]} */
  const flap = (second) => [[second, () => fleet.freeze('worker-12')], [second + 19, () => fleet.join('worker-12')]];
  /** @type {(to: string, count: number) => () => unknown} */
  const mail = (to, count) => () => Promise.all(numberIds('order', count).map((order) => sendMessage(node, to, { order })));
  /** @type {(invoice: number, reason: string) => () => unknown} */
  const deadLetter = (invoice, reason) => () => sendDeadLetter(node, 'worker-5', { invoice, amount: '129.00 EUR' }, reason);
  return [
    ...restart('web-3', 35),
    ...numberIds('worker', 24).flatMap((id, index) => restart(id, 40 + index * 2)),
    ...[90, 132, 178, 220].flatMap(flap),
    [25, () => fleet.freeze('sensor-2')],
    [40, mail('sensor-2', 22)],
    [125, () => fleet.freeze('web-7')],
    [140, mail('web-7', 212)],
    [150, deadLetter(8012, 'no such customer')],
    [190, () => fleet.freeze('worker-19')],
    [200, () => fleet.join('web-22', 'web-23', 'web-24')],
    [205, mail('worker-19', 41)],
    [210, deadLetter(8840, 'the ledger did not answer within 30 s')],
    [215, () => drain(node, 'web-15')],
    [220, deadLetter(8841, 'the ledger did not answer within 30 s')],
    [220, () => fleet.freeze('sensor-4', 'sensor-5', 'sensor-8', 'sensor-9')],
    [235, mail('sensor-4', 9)],
    [245, mail('worker-5', 18)],
    [250, () => fleet.thaw('sensor-5')],
    [260, mail('worker-12', 4)],
  ];
}

async function pictureViews() {
  const nodes = await startCluster({ size: 3, flags: ['--protection=service=sensor,threshold=0.1,max_hold=15m'] });
  const fleet = new Fleet(nodes[0]);
  await fleet.join(...numberIds('web', 21), ...numberIds('worker', 24), ...numberIds('sensor', 12));
  await sleep(40_000);
  // The charts of these two views show only what the page has seen itself.
  const [lease, cluster] = await Promise.all([
    sleep(200_000).then(() => openView(nodes[0], '#/lease/worker-12?span=5m', /worker-12/)),
    sleep(120_000).then(() => openView(nodes[0], '#/cluster', /leads/)),
    playSteps(planHistory(fleet)),
  ]);

  const tab = await openView(nodes[0], '#/', /degraded/);
  await takePicture(cluster, 'cluster');
  await cluster.close();
  await takePicture(lease, 'lease');
  await lease.close();
  await tab.visit('#/mail/worker-5', /messages wait/);
  await tab.expectText('main', 'no such customer');
  await takePicture(tab, 'mail');

  await tab.visit('#/?span=5m', /degraded/);
  await fleet.stop();
  await Promise.all([nodes[1].kill(), nodes[2].kill()]);
  await sleep(20_000); // the veil grows
  await tab.expectText('.band', 'No quorum');
  await takePicture(tab, 'degraded');
  await tab.close();
  await nodes[0].kill();
}

async function pictureUgly() {
  const address = await findFreeAddress();
  const chat = createServer((_, response) => response.end('ok'));
  await once(chat.listen(Number(address.split(':')[1]), '127.0.0.1'), 'listening');

  const node = await startUglyNode({ neighbours: 0, flags: [`--notify=slack=http://${address}/,name=ops`] });
  await node.request('POST', '/v1/leases/nightly-backup/ping?ttl=25h&exit=2');
  await node.request('POST', '/v1/silences', { match: 'id', name: 'nightly-backup', for_ms: 8 * 3_600_000, author: 'ann', reason: 'new disks' });
  await loseMachine(node, 'db1', ['postgres', 'redis']);
  // In this zone it is afternoon, so that no time needs yesterday's date.
  const hoursWest = new Date().getUTCHours() - 14;
  const timezoneId = `Etc/GMT${hoursWest < 0 ? '' : '+'}${hoursWest}`;
  const phone = await openView(node, '#/', /db1 is dead/, { timezoneId, viewport: { width: 360, height: 1000 }, deviceScaleFactor: 2, hasTouch: true });
  await phone.expectText('.incident-head', /^Machine db1 is dead since \S+ (\(.*?\) )?critical/); // once its grace period is over
  await takePicture(phone, 'phone', '.incident');
  await phone.close();
  const tab = await openView(node, '#/', /db1 is dead/, { timezoneId, viewport: { ...DESKTOP, height: 1400 } });
  await takePicture(tab, 'overview-light', '.service');
  await tab.page.emulateMedia({ colorScheme: 'dark' });
  await takePicture(tab, 'overview-dark', '.service');
  await tab.page.emulateMedia({ colorScheme: 'light' });
  await tab.page.setViewportSize({ ...DESKTOP, height: 720 });
  await tab.visit('#/incidents', /open incidents/);
  await tab.page.locator('.incident summary').click();
  await takePicture(tab, 'incidents');
  await tab.visit(`#/events?at=${new Date(node.facts.outage.to + 20 * 60_000).toISOString()}`, /3 deaths/);
  await takePicture(tab, 'events');
  await tab.page.setViewportSize(DESKTOP);
  await tab.visit('#/service/storefront', /storefront/);
  await tab.page.locator('.row').first().waitFor();
  await takePicture(tab, 'service', '.row');
  await tab.close();
  await node.kill();
  chat.close();
}

async function pictureJobs() {
  const node = await startDev();
  /** @type {(id: string, query: string, report: object) => Promise<unknown>} */
  const run = (id, query, report) => node.request('POST', `/v1/jobs/${id}/runs?${encodeURI(query)}`, report);
  const nightly = 'schedule=0 3 * * *&tz=Europe/Berlin';
  const dumping = 'dumping the database shop';
  await run('nightly-backup', nightly, { host: 'db1', duration_ms: 2400, output: `${dumping}\nuploaded 412 MB` });
  await sleep(5000);
  await run('nightly-backup', `${nightly}&exit=2`, { host: 'db1', duration_ms: 1300, output: `${dumping}\nwrite /backups/shop.dump: no space left on device` });
  await run('poll-orders', 'ttl=10s', { duration_ms: 420 });
  await run('send-invoices', 'schedule=30 6 * * 1-5&tz=America/New_York', { duration_ms: 48_200 });
  await run('renew-certificates', 'schedule=@weekly', { duration_ms: 3100 });
  await run('reindex', 'schedule=@hourly', { start: true });
  await run('vacuum', 'ttl=25h', { duration_ms: 192_000 });
  await node.request('POST', '/v1/jobs/vacuum/pause');
  const tab = await openView(node, '#/jobs', /1 late/);
  await takePicture(tab, 'jobs');
  await tab.visit('#/jobs/nightly-backup', /has failed/);
  await takePicture(tab, 'job');
  await tab.close();
  await node.kill();
}

async function pictureMachine() {
  const node = await startOldNode('db1');
  /** @type {(id: string, name: string) => object} */
  const check = (id, name) => ({ id, name, ttl: '10m', status: 'passing' });
  const services = [
    { name: 'postgres', port: 5432, check: check('replication', 'replication') },
    { name: 'redis', port: 6379, check: check('memory', 'memory') },
  ];

  const agent = await startAgent(node, 'db1', { services, checks: [check('disk', 'disk space')] }, '--advertise=192.0.2.30');
  const warning = `${agent.url}/v1/agent/check/warn/disk?${new URLSearchParams({ note: '/var/lib/postgresql is 87% full' })}`;
  await eventually(async () => assert.ok((await fetch(warning, { method: 'PUT' })).ok));

  const tab = await openView(node, '#/machines/db1', /db1 is up/);
  await tab.expectText('main', /3 outages.* redis.* 87% full/);
  await takePicture(tab, 'machine');
  await tab.close();
  agent.process.kill('SIGKILL');
  await node.kill();
}

async function pictureDevice() {
  const node = await startDev();
  await register(node, 'valve-7', { service: 'valves', owner: 'valve-7', ttl_ms: 10_000 });
  await runCommand('expect', 'id', 'valve-7', '--grace=5s', '--addr', node.url);
  const tab = await openView(node, '#/devices/valve-7', /is offline/);

  for (const body of [{ command: 'open', minutes: 20 }, { command: 'report' }]) {
    await node.request('POST', '/v1/owners/valve-7/messages', { from: 'irrigation', body });
    await sleep(4000);
  }
  await tab.expectText('.outage-strip header', '1 outage');
  await tab.expectText('.waiting-mail', '2 messages wait');
  await takePicture(tab, 'device');
  await tab.close();
  await node.kill();
}

async function pictureDemo() {
  const demo = await startDev('--demo');
  /** @type {(id: string, action: string) => () => unknown} */
  const press = (id, action) => () => demo.request('POST', `/demo/clients/${id}/${action}`);
  await playSteps([
    [50, press('worker-2', 'kill')],
    [85, press('worker-2', 'revive')],
    [110, press('web-6', 'kill')],
    [130, press('web-6', 'revive')],
    [170, press('web-3', 'freeze')],
    [210, press('worker-7', 'kill')],
    [240, press('web-9', 'drain')],
  ]);
  await sleep(50_000);
  const tab = await openView(demo, '#/?span=5m', /degraded/);
  await tab.row('web-3').click();
  await takePicture(tab, 'demo');
  await tab.close();
  await demo.kill();
}

async function pictureCalm() {
  const node = await startDev();
  /** @type {(name: string) => object} */
  const service = (name) => ({ name, check: { ttl: '10m', status: 'passing' } });
  const agents = await Promise.all([
    startAgent(node, 'homeserver', { services: ['blog', 'shop'].map(service) }),
    startAgent(node, 'nas', { services: ['postgres', 'shop'].map(service) }),
  ]);

  await playSteps([
    [40, () => node.request('POST', '/v1/leases/nightly-backup/ping?ttl=25h')],
    [190, () => node.request('POST', '/v1/leases/renew-certificates/ping?ttl=25h')],
  ]);
  await sleep(80_000);

  const tab = await openView(node, '#/', /^All is well$/);
  await takePicture(tab, 'calm');
  await tab.close();
  for (const agent of agents) agent.process.kill('SIGKILL');
  await node.kill();
}

async function pictureFirstVisit() {
  for (const secured of [false, true]) {
    const [node] = await startCluster({ secured });
    const tab = await openView(node, '#/', secured ? /token/ : /Nobody/);
    await takePicture(tab, secured ? 'token' : 'empty');
    await tab.close();
    await node.kill();
  }
}

async function pictureChat() {
  const chat = await new Chat().start({ cluster: false });
  const options = { viewport: { width: 1040, height: 560 }, deviceScaleFactor: 1.5, locale: 'en-GB' };
  const [ann, bob, cleo, dev] = await Promise.all(['Ann', 'Bob', 'Cleo', 'Dev'].map((name) => chat.signIn(browser, name, options)));
  await say(dev, 'The release is out. I am off for today.');
  await say(ann, 'Thank you, Dev! Did anybody notice the restart?');
  await select(dev, 'Ann');
  await say(dev, 'Call me if anything breaks.');
  await dev.close();
  await say(bob, 'Not me. Nobody even dropped out of the room.');
  await say(cleo, 'Then there is time for cake at four.');
  await say(ann, 'I will bring plates.');
  await select(cleo, 'private-ann');
  await say(cleo, 'Does Bob suspect anything?');
  await ann.expectText('#friends', 'last seen');
  await bob.page.fill('#text', 'Whose birthday');
  await ann.expectText('#hint', 'Bob is typing');
  await takePicture(ann, 'chat');
  await Promise.all([ann.close(), bob.close(), cleo.close()]);
  await chat.stop();
}

/** @type {Record<string, () => Promise<void>>} */
const scenes = {
  views: pictureViews,
  ugly: pictureUgly,
  jobs: pictureJobs,
  machine: pictureMachine,
  device: pictureDevice,
  demo: pictureDemo,
  calm: pictureCalm,
  first: pictureFirstVisit,
  chat: pictureChat,
};
const chosen = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(scenes);
if (!chosen.every((name) => name in scenes)) throw new Error(`the scenes are: ${Object.keys(scenes).join(', ')}`);

await Promise.all(
  chosen.map((name) =>
    scenes[name]().catch((error) => {
      console.error(`the scene "${name}" failed:`, error);
      process.exitCode = 1;
    }),
  ),
);
await browser.close();
process.exit(); // a scene that failed has left its nodes running
