import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { numberIds, register, sendMessage } from './clients.js';
import { openTab } from './fixture.js';
import { runCommand, startDev } from './nodes.js';

/**
 * Returns the arguments that a shell gives to the program of a snippet, without running that program.
 * @param {import('./tab.js').Tab} tab
 * @param {string} title
 * @param {string} program
 */
async function readArguments(tab, title, program) {
  const command = await tab.page.getByRole('region', { name: title }).locator('pre').textContent();
  const { stdout } = await promisify(execFile)('sh', ['-c', `${program}() { printf '%s\\n' "$@"; }\n${command}`]);
  return stdout.trimEnd().split('\n');
}

test('the snippets of an instance find it, whatever its names are', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const id = "~a:b@c+|='#";
  await node.request('PUT', `/v1/leases/${encodeURIComponent(id)}?ns=shop`, { service: '-f.x', address: '::1', port: 80, ttl_ms: 3_600_000 });
  await tab.visit('#/service/-f.x?ns=shop', /-f\.x/);
  await tab.row(id).click();
  await tab.page.getByRole('link', { name: `History of ${id}` }).click();
  await tab.expectText('h1', `${id} is up`);

  const [, url] = await readArguments(tab, 'With curl', 'curl');
  assert.equal((await node.request('GET', url.replace(node.url, ''))).id, id);
  assert.deepEqual(await readArguments(tab, 'In DNS', 'dig'), ['@127.0.0.1', '-p', '8600', '-q', '-f.x.service.shop.ns.rollcall.', 'SRV']);
  const job = await tab.page.getByRole('region', { name: 'In Prometheus' }).innerText();
  const groups = await (await fetch(/url: (\S+)/.exec(job)?.[1] ?? '')).json();
  assert.deepEqual(groups[0].targets, ['[::1]:80']);
  assert.match(job, /scrapes \[::1\]:80/);
});

test('the oldest mail comes first, pages reach the rest, and a body keeps its digits', async (t) => {
  const node = await startDev('--max-attempts=1');
  const tab = await openTab(t, node);
  const body = '{"order":12345678901234567891}';
  await node.request('POST', '/v1/owners/ann/messages', { body: 1 });
  await tab.visit('#/mail', /^1 message waits for people or devices/);
  await tab.expectText('.mail-owners', '1 message is for owners that have not been seen');
  await sendMessage(node, 'z-oldest', 1);
  await register(node, 'z-oldest');
  await node.request('DELETE', '/v1/leases/z-oldest?evict=true');
  await runCommand('send', '--addr', node.url, 'z-dead', body);
  const { messages } = await node.request('GET', '/v1/mailboxes/z-dead/messages');
  await node.request('POST', '/v1/mailboxes/z-dead/nack', { ids: [messages[0].id] });
  await Promise.all(numberIds('web', 100).map((id) => sendMessage(node, id, 1)));

  await tab.visit('#/mail', /^101 messages wait/);
  await tab.expectText('.mailboxes tbody tr:first-child', 'z-oldest evicted');
  await tab.expectText('.lead', 'z-oldest, which is gone');
  await tab.page.getByRole('link', { name: 'List all by id' }).click();
  await tab.page.getByRole('link', { name: 'Next' }).click();
  await tab.page.getByRole('link', { name: 'z-dead' }).press('Enter');
  await tab.expectText('.letters pre', body);
  await tab.page.reload();
  await tab.expectText('.mail-columns', /by id, page 2\..*order/);
  await tab.page.locator('.letters h2').focus();
  await tab.page.keyboard.press('Escape');
  await tab.expectText('a:focus', 'z-dead');
  await tab.page.goBack();
  await tab.expectText('.mail-columns', 'by id, page 1.');
});
