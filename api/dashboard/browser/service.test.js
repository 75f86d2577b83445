import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { dirname } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { evict, numberIds, register } from './clients.js';
import { openTab } from './fixture.js';
import { environment, eventually, program, startBackdatedNode, startDev } from './nodes.js';

/** @typedef {import('./nodes.js').Step} Step */

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

/** @param {import('./tab.js').Tab} tab */
const rowIds = (tab) => tab.page.locator('.row').evaluateAll((rows) => rows.map((row) => row.dataset.id));

test('a service shows its availability, its outages, and its instances by state, tag and page', async (t) => {
  const now = Date.now();
  /** @type {(agoMs: number, action: Step['action'], id: string, fields?: Partial<Step>) => Step} */
  const step = (agoMs, action, id, fields) => ({ at: now - agoMs, action, ns: 'default', id, ...fields });
  /** @type {(agoMs: number, id: string, tags?: string[]) => Step} */
  const join = (agoMs, id, tags = []) => step(agoMs, 'register', id, { ttl: 24 * HOUR_MS, spec: { service: id.split('-')[0], address: '10.0.0.9', port: 80, tags } });
  const node = await startBackdatedNode([
    join(10 * HOUR_MS, 'pay-old'),
    join(10 * HOUR_MS, 'blip-1'),
    ...numberIds('cron', 2).map((id) => join(10 * HOUR_MS, id)),
    step(4 * HOUR_MS, 'evict', 'cron-1'),
    step(3 * HOUR_MS + 10 * MINUTE_MS, 'evict', 'cron-2'),
    join(3 * HOUR_MS, 'cron-1'),
    step(3 * HOUR_MS, 'fail', 'pay-old', { text: 'exit code 7' }),
    ...numberIds('pay', 53).map((id, index) => join(2 * HOUR_MS, id, index < 2 ? ['canary'] : [])),
    step(HOUR_MS + 100, 'evict', 'blip-1'),
    join(HOUR_MS, 'blip-1'),
  ]);
  const tab = await openTab(t, node);
  const { page } = tab;
  tab.expectedFailures = /status of (400|404|502)/;
  /** @param {string} name */
  const link = (name) => page.getByRole('link', { name, exact: true });

  await tab.visit('#/service/blip', /^blip is up$/);
  await tab.expectText('.lead', /^1 instance healthy\./);
  await tab.expectText('.availability', /^Available 100 % of the 10 h( \d min)? observed (?!.* Down )/); // It was back within the grace period.

  await tab.visit('#/service/cron', /^cron is degraded$/);
  await tab.expectText('.availability', /Available 98\.3\d % .* Down .* 10 min none up, 1 death/);
  await link('1 hour').click();
  await tab.expectText('.availability h2', 'Available 100 % of the 1 h observed within the hour');

  await tab.visit('#/', /degraded/);
  await link('pay').first().click();
  await tab.expectText('.availability', /Available 90\.\d\d % of the 10 h.* Down .* 1 h none up, 1 death/);
  const [loss, strip] = await Promise.all(['.strip-loss', '.strip'].map((selector) => page.locator(selector).boundingBox()));
  const drawnMinutes = (24 * 60 * (loss?.width ?? 0)) / ((strip?.width ?? 0) - 16); // without the ring
  assert.ok(Math.abs(drawnMinutes - 60) < 3, `the outage of an hour is drawn ${drawnMinutes} minutes wide`);
  await tab.expectText('.instances [aria-current]', 'current 53'); // The dead one is replaced.
  await link('Next').click();
  await eventually(async () => assert.deepEqual(await rowIds(tab), ['pay-51', 'pay-52', 'pay-53']));
  await link('1 hour').click();
  await tab.expectText('.availability', 'Available 100 % of the 1 h observed within the hour');
  await link('Today').click();
  await tab.expectText('.availability h2', /observed today$/);

  await link('dead 1').click();
  await tab.expectText('.row', /^pay-old, dead \(failed\) at .* dead \(failed\): “exit code 7” 10\.0\.0\.9:80$/);
  await link('all 54').click();
  await page.getByRole('combobox', { name: 'Tag' }).fill('canary');
  await page.keyboard.press('Enter');
  await eventually(async () => assert.deepEqual(await rowIds(tab), ['pay-1', 'pay-2']));
  assert.match(page.url(), /#\/service\/pay\?span=today&state=all&tag=canary$/);
  await tab.row('pay-2').click();
  await tab.expectAccessible();
  await tab.button('Drain…').click();
  await tab.button('Drain').click();
  await tab.row('pay-2', 'draining').waitFor();

  await tab.visit('#/service/pay?page=9', /^pay /);
  await tab.expectText('.page-links', 'The list ends on page 2.');
  await tab.visit('#/service/pay?state=asleep', /^pay /);
  await tab.expectText('.instances', /The node says: .*asleep/);
  await page.getByRole('link', { name: /^Events of the outage/ }).click();
  await tab.expectText('.events-page', /53 instances registered .* pay-old pay failed: “exit code 7” 10\.0\.0\.9:80$/);
  await tab.visit('#/service/blip', /^blip /);
  const env = { ...environment, PATH: `${dirname(program)}:${environment.PATH}` };
  const [list, watch, curl] = await page.locator('.snippet pre').allTextContents();
  for (const command of [list, curl]) assert.match((await promisify(execFile)('sh', ['-c', command], { env })).stdout, /^(?!.*pay-1).*blip-1/s);
  assert.match((await promisify(execFile)('sh', ['-c', `${watch} --help`], { env })).stdout, /rollcall watch \[SERVICE]/);
  await tab.visit('#/service/nothing', /^No service is called nothing$/);

  await tab.visit('#/service/blip', /^blip /);
  await page.route('**/v1/instances?*', (route) => route.fulfill({ status: 502, body: 'Bad Gateway' }));
  await tab.expectText('.band', /sends no news of this service .*status 502/);
  await tab.expectText('h1', /^blip was up$/);
});

test('children unfold under their parent, also from another service and after its death', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const { epoch } = await register(node, 'gateway-1');
  const parent = { id: 'gateway-1', epoch };
  await Promise.all([...numberIds('device', 21), 'gateway-helper'].map((id) => register(node, id, { parent, ttl_ms: undefined })));
  await register(node, 'loner', { service: '' });

  await tab.visit('#/service', /^Leases without a service$/);
  await eventually(async () => assert.deepEqual(await rowIds(tab), ['loner']));
  await tab.visit('#/service/gateway', /^gateway is up$/);
  await eventually(async () => assert.deepEqual(await rowIds(tab), ['gateway-1']));
  const fold = tab.button('22 children of gateway-1');
  await fold.click();
  await tab.expectText('.children', /device-1, up .* in device .* 1 to 20 of 22$/);
  await tab.button('Next children').click();
  await eventually(async () => assert.deepEqual(await rowIds(tab), ['gateway-1', 'device-21', 'gateway-helper']));
  await fold.click();

  await evict(node, 'gateway-1');
  await tab.row('gateway-1', 'evicted').click();
  await fold.click();
  await tab.row('device-1').click();
  await tab.expectText('.notice', /device-1 ended at .* with its parent gateway-1, which was evicted/);
});

test('shortened ids keep the part that differs', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const ids = ['blue-7c9d8-x2k4p', 'blue-7c9d8-x2k4q', 'cyan-7c9d8-x2k4p'].map((part) => `shop-production-eu-central-1-${part.replace('-', '-deployment-main-')}`);
  await Promise.all(ids.map((id) => register(node, id)));
  await tab.page.setViewportSize({ width: 620, height: 800 });
  await tab.visit('#/service/shop', /is up/);
  await tab.expectText('.row-id', /^\S*blue-?…x2k4p \S*blue-?…x2k4q \S*cyan-?…x2k4p$/);
  const clipped = await tab.page.locator('.row-id span').evaluateAll((labels) => labels.filter((label) => label.scrollWidth > label.clientWidth).length);
  assert.equal(clipped, 0);
  for (const id of ids) await tab.page.getByRole('button', { name: `${id}, up` }).getByTitle(id).waitFor();
  await tab.page.setViewportSize({ width: 390, height: 800 });
  await tab.expectText('.row-id', ids.join(' ')); // A phone wraps them.

  // Names that are edits of one name, from so few letters that many of them nearly collide.
  const faults = await tab.page.evaluate(async (module) => {
    const { shortenNames } = await import(module);
    let seed = 1;
    const random = (/** @type {number} */ below) => (seed = (seed * 48_271) % 2_147_483_647) % below;
    const word = (/** @type {number} */ length) => Array.from({ length }, () => 'aab1-'[random(5)]).join('');
    return Array.from({ length: 100 }, () => {
      const [base, most] = [word(1 + random(70)), 8 + random(30)];
      const names = Array.from({ length: 20 }, () => random(base.length)).map((place) => base.slice(0, place) + word(random(3)) + base.slice(place + random(3)));
      const labels = [...shortenNames(names, most)];
      const distinct = new Set(labels.map(([, label]) => label)).size === new Set(names).size;
      return distinct && labels.every(([name, label]) => (name.length <= most ? label === name : label.length <= most)) ? [] : [{ most, labels }];
    }).flat();
  }, `${node.url}/dashboard/names.js`);
  assert.deepEqual(faults, []);
});

test('a lock shows its holder, its queue in order, and a blocked slot', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await tab.visit('#/locks', /^No locks$/);
  await tab.expectText('.snippet', 'rollcall lock scheduler --');

  /** @type {(lock: string, host: string) => Promise<unknown>} */
  const contend = (lock, host) => register(node, `${lock}:${host}`, { service: '', lock, address: `${host}.example`, meta: { pid: '41' } });
  for (const host of ['west', 'south', 'east']) await contend('cron:eu', host);
  await Promise.all(numberIds('shard', 50).map((lock) => contend(lock, 'north')));
  await tab.expectText('.things tbody tr', /^cron:eu held .* held by \S*west, 2 waiting shard-1 held/);
  await tab.page.getByRole('link', { name: 'Next' }).click();
  await tab.expectText('.things tbody th', /^shard-9$/);
  await tab.page.getByRole('link', { name: 'First' }).click();

  await tab.page.getByRole('link', { name: 'cron:eu' }).click();
  await tab.expectText('h1', 'cron:eu is held');
  await tab.expectText('[aria-label=Holder] tbody', /^west asked at [\d:]+.* ago west\.example pid=41$/);
  await tab.expectText('[aria-label^=Waiting] tbody th', /^1 south 2 east$/);
  await evict(node, 'cron:eu:west');
  await tab.expectText('main', /cron:eu is blocked .* A slot is blocked for another .* Its holder west was evicted/);
  await tab.expectAccessible();
  await tab.visit('#/locks/unused', /^unused is free$/);
  await tab.visit('#/locks/--addr=elsewhere', /is free$/);
  assert.equal(await tab.page.locator('.snippet').count(), 0, 'a link has put a flag into a command');
});
