import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { register, registerAndFallSilent } from './clients.js';
import { openTab } from './fixture.js';
import { eventually, findFreeAddress, runCommand, startDev } from './nodes.js';
import { Tab } from './tab.js';

test('an instance says once why it died, and keeps what it had registered', async (t) => {
  const consul = await findFreeAddress();
  const node = await startDev(`--consul-addr=${consul}`);
  const tab = await openTab(t, node);
  const meta = { Address: '192.0.2.1', note: 'report\u202Efdp.exe' };
  const { epoch } = await register(node, 'gate-1', { address: '10.0.0.5:81', port: 80, tags: ['eu'], meta });
  await register(node, 'phone-1', { owner: 'ann', parent: { id: 'gate-1', epoch } });
  await tab.visit('#/lease/gate-1', /^gate-1 is up/);
  await tab.expectText('.lease-children', /^1 child .*phone-1/);
  await tab.expectAccessible();

  await node.request('DELETE', `/v1/leases/gate-1?epoch=${epoch}&failed=true&reason=${encodeURIComponent('exit code 7\u202E!')}`);
  await tab.expectText('.gone-head', /^gate-1 is dead It failed\./);
  await tab.expectText('.sentence', /^gate-1 failed at \S+( on \S+)?: “exit code 7‹U\+202E›!”\.$/);
  await tab.expectText('.events', 'failed');
  const shown = await tab.expectText('main', 'Tags eu');
  assert.equal(shown.match(/exit code 7/g)?.length, 1);
  assert.doesNotMatch(shown, /\u202E/);
  assert.deepEqual(await tab.page.locator('.facts div:has(dt:text-is("Address")) dd').allInnerTexts(), ['10.0.0.5:80']);
  await tab.expectText('.meta', '"Address": "192.0.2.1" "note": "report‹U+202E›fdp.exe"');
  await tab.button('Copy sentence').click();
  await tab.button('Copied').waitFor();
  assert.match(await tab.page.evaluate(() => navigator.clipboard.readText()), /^gate-1 failed at \S+ UTC\+05:30 on [\d-]{10}: “exit code 7‹U\+202E›!”\.$/);

  await tab.visit('#/lease/phone-1', /^The lease phone-1 ended with its parent/);
  await tab.expectText('.sentence', 'with its parent gate-1, which failed');
  await tab.expectText('.facts', 'Owner ann Parent gate-1');

  await register(node, '__proto__'); // as id and as service
  await node.request('DELETE', '/v1/leases/__proto__?evict=true');
  await tab.visit('#/lease/__proto__', /^__proto__ is dead$/);

  await node.request('POST', '/v1/leases/backup/ping?ttl=25h&service=cron');
  await tab.visit('#/lease/backup', /^The lease backup is alive/);
  await tab.expectText('.lead', /^Its last ping came .* ago\. The next is due by \S+ on [\d-]{10}\.$/);
  await node.request('POST', '/v1/leases/backup/ping?ttl=1s');
  await tab.expectText('.sentence', /^backup missed a run, or a run took too long\..* one was due within 1 s\.$/);
  assert.doesNotMatch(await tab.expectText('main', 'Last ping'), /silent|heartbeat/);

  /** @type {(path: string, body?: object) => Promise<void>} */
  const put = async (path, body) => assert.ok((await fetch(`http://${consul}/v1/agent/${path}`, { method: 'PUT', body: JSON.stringify(body) })).ok);
  await put('service/register', { ID: 'db-1', Name: 'db', Check: { TTL: '1h', Status: 'passing' } });
  await put('check/update/service:db-1', { Status: 'critical', Output: 'disk is full' });
  await tab.visit('#/lease/db-1', /^db-1 is unhealthy/);
  await tab.expectText('.lease-head', /check fails.* disk is full Evict…$/);
});

test('a stall of the leader and a leave are explained as by rollcall why', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const { epoch } = await register(node, 'left-1');
  for (const seq of [1, 4]) await node.request('POST', '/v1/leases/left-1/heartbeat', { epoch, seq });
  await node.request('DELETE', `/v1/leases/left-1?epoch=${epoch}`);
  await tab.visit('#/lease/left-1', /^left-1 is stopped$/);
  await tab.expectText('.sentence', /^left-1 left by itself at/);
  await tab.expectText('.facts', /with seq 4 .* Left out 2 heartbeats/);

  // On a busy machine the lease may expire before the node is stopped.
  await eventually(async () => {
    await register(node, 'stalled-1', { ttl_ms: 1000 });
    node.process?.kill('SIGSTOP');
    await sleep(1200); // the stall of the leader
    node.process?.kill('SIGCONT');
    const certificate = await eventually(async () => (await node.request('GET', '/v1/leases/stalled-1')).certificate ?? assert.fail('not expired'));
    assert.ok(certificate.judge_stall_ms);
  });
  await tab.visit('#/lease/stalled-1', /^stalled-1 is dead$/);
  const stall = /dev itself had not run for another (.+), which was not counted against stalled-1/;
  const [, shown] = stall.exec(await tab.expectText('.gone-head .sentence', stall)) ?? [];
  const why = await runCommand('why', 'stalled-1', `--addr=${node.url}`);
  const [, printed] = /had stalled for (.+), which/.exec(why) ?? [];
  // From 10 s on, the command rounds more than the page.
  if (!/^\d\d(\.\d)? s$/.test(shown)) assert.equal(printed, shown.replace(' ', ''), why);
  await tab.expectText('.gone-head .certificate-figure', `stalled ${shown} in all`);
});

test('right-to-left text keeps its place in a sentence', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await register(node, 'web-1', { address: 'שלום', port: 80 });
  await tab.visit('#/lease/web-1', /^web-1 is up/);
  const [letter, port] = await tab.page.locator('.facts dd').first().evaluate((cell) => {
    const text = [...cell.childNodes].find((child) => child.textContent?.includes(':80')) ?? cell;
    return ['ש', '8'].map((character) => {
      const range = new Range();
      range.setStart(text, text.textContent?.indexOf(character) ?? 0);
      range.setEnd(text, range.startOffset + 1);
      return range.getBoundingClientRect().left;
    });
  });
  assert.ok(letter < port, 'the port stands left of the address');
});

test('times are local until UTC is chosen, and right on a day on which the clocks change', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await registerAndFallSilent(node, 'web-1');
  const at = Date.parse((await node.request('GET', '/v1/leases/web-1')).certificate.at);
  const clock = (/** @type {number} */ hoursAhead) => new Date(at + hoursAhead * 3_600_000).toISOString().slice(11, 19);
  await tab.visit('#/lease/web-1', /^web-1 is dead$/);
  await tab.expectText('.sentence', `expired at ${clock(5.5)}`);
  await tab.page.getByLabel('Time zone').selectOption('UTC');
  await tab.expectText('.sentence', `expired at ${clock(0)}`);
  await tab.page.reload();
  await tab.expectText('.events', clock(0));

  const island = await Tab.create(tab.page.context().browser() ?? assert.fail(), node, { timezoneId: 'America/St_Johns' });
  await island.visit('#/connect', /./);
  const shown = await island.page.evaluate(`Promise.all([import('./dashboard/words.js'), import('./dashboard/lines.js')]).then(([words, lines]) => {
    const noon = Date.parse('2026-03-08T14:30:00Z');
    const midnight = words.startOfDay(noon);
    return [words.formatInFull(midnight), words.formatInFull(noon), lines.timeTicks(midnight, noon + 1, 4).map(words.formatMinute).join(' ')];
  })`);
  assert.deepEqual(shown, ['00:00:00 UTC-03:30 on 2026-03-08', '12:00:00 UTC-02:30 on 2026-03-08', '00:00 03:00 06:00 09:00 12:00']);
  await island.close();
});

test('links lead to an owner and a room of free text, and a device shows its status', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const name = 'a/../b+c, 50%?#<img src=x>é';
  await register(node, 'phone-1', { owner: name, service: name, idle: true, choice: { status: 'busy' } });
  await tab.visit('#/lease/phone-1', /^The lease phone-1 is alive/);
  await tab.expectText('.facts', `Owner ${name} Owner’s status busy Device idle`);
  assert.equal(await tab.page.locator('.snippet').count(), 1, 'only curl finds it');
  for (const link of ['.facts div:has(dt:text-is("Owner")) a', '.facts a[href*=service]']) {
    await tab.visit('#/lease/phone-1', /phone-1/);
    await tab.page.locator(link).click();
    await tab.expectText('h1', name);
  }
  await tab.page.waitForURL(/#\/rooms\//); // The page of a service redirects once it knows the kind.
});
