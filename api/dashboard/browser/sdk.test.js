// The Go SDK, compiled to WebAssembly, in a page of another origin than the node's.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { browser } from './fixture.js';
import { PATIENCE_MS, startDev } from './nodes.js';

/** @param {string[]} args */
function runGo(...args) {
  const env = { ...process.env, GOOS: 'js', GOARCH: 'wasm' };
  return execFileSync('go', args, { cwd: new URL('../../..', import.meta.url), env, encoding: 'utf8' }).trim();
}

test('the Go SDK keeps a lease from a page', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'rollcall-wasm-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const program = join(directory, 'page.wasm');
  // No other build shares packages with this one, and they compile much faster without inlining.
  runGo('build', ...(process.env.FULL ? [] : ['-gcflags=all=-l -dwarf=false']), '-o', program, './clientsdk/testdata/page');

  const site = createServer((request, response) => {
    if (request.url === '/page.wasm') response.setHeader('Content-Type', 'application/wasm').end(readFileSync(program));
    else if (request.url?.startsWith('/v1/')) response.setHeader('Content-Type', 'application/json').write('{');
    else response.end('<!doctype html>');
  }).listen(0, '127.0.0.1');
  t.after(() => site.close());
  await once(site, 'listening');
  const origin = `http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (site.address()).port}`;

  const node = await startDev(`--allowed-origins=${origin}`);
  t.after(() => node.kill());
  const page = await browser.newPage();
  t.after(() => page.close());
  /** @type {string[]} */
  const printed = [];
  page.on('console', (message) => printed.push(message.text()));
  await page.goto(origin);
  await page.addScriptTag({ path: join(runGo('env', 'GOROOT'), 'lib/wasm/wasm_exec.js') });
  await page.evaluate(`window.go = Object.assign(new Go(), { argv: ['page', '${node.url}', '${origin}'] });
    void WebAssembly.instantiateStreaming(fetch('/page.wasm'), go.importObject).then(({ instance }) => go.run(instance))`);
  await page.waitForFunction('go.exited', null, { timeout: PATIENCE_MS });

  assert.deepEqual(printed, ['registered', 'renewed', 'watched 1 <nil>', 'left', 'timed out']);
  assert.equal((await node.request('GET', '/v1/leases/tab-1')).state, 'left');
});
