import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtemp, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { delimiter, dirname, join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { numberIds, register, registerAndFallSilent, sendDeadLetter } from './clients.js';
import { openTab } from './fixture.js';
import { environment, eventually, findFreeAddress, program, scratch, startCluster, startDev, startProgram } from './nodes.js';

const RELEASE = /now…$/;

/**
 * @param {import('./tab.js').Tab} tab
 * @param {string} token
 */
async function enterToken(tab, token) {
  await tab.page.getByLabel('Token', { exact: true }).fill(token);
  await tab.page.keyboard.press('Enter');
}

test('text that clients write stays text, and long text fits a phone', async (t) => {
  const node = await startDev('--max-attempts=1');
  const tab = await openTab(t, node);
  /** @param {string} name */
  const markup = (name) => `<b data-written>${name}</b>&amp;`;
  const id = `web-a:b@c~${'w'.repeat(100)}`;
  await register(node, id, {
    service: 's'.repeat(60),
    address: markup('address'),
    port: 80,
    tags: [markup('tag'), 't'.repeat(64)],
    meta: { [markup('key')]: markup('value'), long: 'm'.repeat(200) },
  });
  await sendDeadLetter(node, id, { note: markup('body'), long: 'b'.repeat(500) }, markup('reason'));
  /** @param {string[]} names */
  const expectOnlyText = async (...names) => {
    for (const name of names) await tab.expectText('main', markup(name));
    assert.equal(await tab.page.locator('[data-written]').count(), 0);
    await tab.expectAccessible();
  };

  await tab.visit(`#/service/${'s'.repeat(60)}`, /sss/);
  await tab.row(id).click();
  await tab.expectText('.notice', id);
  await expectOnlyText('address', 'tag');
  await tab.page.getByRole('link', { name: `History of ${id}` }).click();
  await tab.expectText('h1', id);
  await expectOnlyText('address', 'tag', 'key', 'value');
  await tab.visit(`#/mail/${id}`, /message|letter/);
  await expectOnlyText('body', 'reason');

  await tab.visit(`#/search?q=${encodeURIComponent('<b data-written>')}`, /^1 match/);
  await expectOnlyText('address');
  await tab.page.getByRole('textbox', { name: 'Find' }).fill(markup('id'));
  await tab.page.keyboard.press('Enter');
  await expectOnlyText('id');
  tab.expectedFailures = /status of 400/;
  await tab.visit(`#/lease/${encodeURIComponent(markup('link'))}`, /link/);
  await expectOnlyText('link');
});

test('an instance shows its death, and Connect shows the address of the node', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await register(node, 'web-1');
  await tab.visit('#/lease/web-1', /web-1 is up/);
  await registerAndFallSilent(node, 'web-1');
  await tab.expectText('.sentence', /web-1 .*never renewed/);
  await tab.expectAccessible();

  await tab.visit('#/connect', /Connect/);
  await tab.expectText('main', `ROLLCALL_ADDR=${node.url}`);
  await tab.expectAccessible();
});

for (const secured of [false, true]) {
  test(`the curl example of Connect sends heartbeats to ${secured ? 'a secured' : 'an open'} node`, async (t) => {
    const [node] = await startCluster({ secured, flags: ['--default-ttl=1h'] });
    const tab = await openTab(t, node);
    if (secured) tab.expectedFailures = /status of 401/;
    const cwd = await mkdtemp(join(scratch, 'connect-'));
    await tab.visit('#/connect?ns=shop', secured ? /asks for a token/ : /Connect/);
    if (node.admin) {
      await enterToken(tab, node.admin.token);
      await writeFile(join(cwd, 'ca.pem'), node.admin.ca);
    }

    const script = await tab.page.locator('[aria-label="With curl, to try it"] pre').innerText();
    await promisify(execFile)('sh', ['-c', script], { cwd, env: { ...environment, ROLLCALL_TOKEN: node.admin?.token } });

    const { seq, renewals } = await node.request('GET', '/v1/leases/hello?ns=shop&consistency=linearizable');
    assert.deepEqual({ seq, renewals }, { seq: 3, renewals: 3 });
    await tab.page.getByRole('img', { name: 'hello: alive' }).waitFor();
  });

  test(`the agent of an empty page watches a URL, a port and its machine for ${secured ? 'a secured' : 'an open'} node`, async (t) => {
    const [node] = await startCluster({ secured });
    const tab = await openTab(t, node);
    if (secured) tab.expectedFailures = /status of 401/;
    const home = await mkdtemp(join(scratch, 'connect-'));
    await tab.visit('#/machines?ns=shop', secured ? /asks for a token/ : /No machines/);
    if (node.admin) await enterToken(tab, node.admin.token);

    const recipe = tab.page.locator('[aria-label="Watch a URL, a port or a machine"] pre');
    const shown = await recipe.innerText();
    await tab.visit('#/?ns=shop', /^Nobody is registered/);
    assert.equal(await recipe.innerText(), shown);

    const site = await findFreeAddress();
    const server = createServer((_, response) => response.end()).listen(Number(site.split(':')[1]), '127.0.0.1');
    t.after(() => server.close().closeAllConnections());

    // The test puts in its own URL and port, and leaves port 8500 alone. With exec, a kill reaches the agent.
    const script = shown.replace('https://shop.example.com', `http://${site}`).replace('db.example.com:5432', site).replace(/^rollcall /m, 'exec rollcall ');
    assert.doesNotMatch(script, /example/);
    const variables = { HOME: home, XDG_STATE_HOME: home, PATH: dirname(program) + delimiter + process.env.PATH, ROLLCALL_TOKEN: node.admin?.token ?? '' };
    const agent = startProgram('sh', ['-c', `cd "$HOME"\n${script} --consul-addr ${await findFreeAddress()}`], variables);
    t.after(() => agent.kill('SIGKILL'));

    await tab.expectText('.service header', /^postgres 1 up .*shop 1 up/);
    await tab.expectText('table[aria-label=Machines] [data-label=State]', /^up$/);
  });
}

test('a secured node asks for a token, which the page stores nowhere', async (t) => {
  const [node] = await startCluster({ secured: true });
  const tab = await openTab(t, node);
  tab.expectedFailures = /status of 401/;
  await register(node, 'web-1');
  const { id, token } = await node.request('POST', '/v1/tokens', { role: 'reader' });

  await tab.visit('#/service/web', /asks for a token/);
  await enterToken(tab, 'rc_mistyped');
  await tab.expectText('main', 'n1 does not know this token.');
  await tab.expectAccessible();
  await enterToken(tab, token);
  await tab.row('web-1', 'alive').waitFor();
  await register(node, 'web-2');
  await tab.row('web-2', 'alive').waitFor();

  const places = {
    storage: await tab.page.context().storageState({ indexedDB: true }),
    session: await tab.page.evaluate(() => [{ ...sessionStorage }, history.state, window.name, location.href]),
    document: await tab.page.content(),
    urls: tab.requestedUrls,
  };
  for (const [name, content] of Object.entries(places)) assert.ok(!JSON.stringify(content).includes(token), `the token is in the ${name}`);
  await tab.page.reload();
  await tab.expectText('h1', /asks for a token/);

  await enterToken(tab, token);
  await tab.row('web-2', 'alive').waitFor();
  await node.request('DELETE', `/v1/tokens/${id}`);
  await tab.expectText('main', /revoked/);
  assert.equal(await tab.row('web-1').count(), 0);
});

test('an admin requeues a dead letter and releases a hold; a reader sees neither button', async (t) => {
  const flags = ['--max-attempts=1', '--protection=service=sensor,threshold=0.1,min_population=2,max_hold=1h'];
  const [node] = await startCluster({ secured: true, flags });
  const tab = await openTab(t, node);
  tab.expectedFailures = /status of 401/;
  await Promise.all(numberIds('sensor', 3).map((id) => register(node, id)));
  await registerAndFallSilent(node, 'sensor-4', 'held');
  await sendDeadLetter(node, 'sensor-1', { invoice: 8841 }, 'no such customer');
  /** @param {string} role */
  const enterAs = async (role) => {
    await tab.page.goto('about:blank');
    await tab.visit('#/lease/sensor-4', /asks for a token/);
    await enterToken(tab, (await node.request('POST', '/v1/tokens', { role })).token);
    await tab.expectText('h1', /^sensor-4 is held$/);
  };

  await enterAs('reader');
  for (const [route, headline] of Object.entries({ '#/mail/sensor-1': /may not.* mail/, '#/cluster': /may not.* cluster/ })) {
    await tab.visit(route, headline);
    assert.equal(await tab.button(/^Send again/).or(tab.button(RELEASE)).count(), 0);
  }

  await enterAs('operator'); // sees the mailbox, but may not requeue
  await tab.visit('#/mail/sensor-1', /message|letter/);
  await tab.expectText('.letters', 'takes a service, gateway or admin token');
  assert.equal(await tab.button(/^Send again/).count(), 0);

  await enterAs('admin');
  await tab.visit('#/mail/sensor-1', /message|letter/);
  await tab.expectText('main', /no such customer.*8841/);
  await tab.button(/^Send again/).click();
  await tab.expectText('h1', /^1 message waits/);
  const { messages } = await node.request('GET', '/v1/mailboxes/sensor-1/messages');
  assert.deepEqual(messages[0].body, { invoice: 8841 });

  const readState = async () => (await node.request('GET', '/v1/leases/sensor-4')).state;
  await tab.visit('#/cluster', /leads/);
  await tab.button(RELEASE).click();
  await tab.expectAccessible();
  assert.equal(await readState(), 'held', 'the page released the hold before it had asked');
  await tab.button(/^Yes/).click();
  await eventually(async () => assert.equal(await readState(), 'expired'));
});
