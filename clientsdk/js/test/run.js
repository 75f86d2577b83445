// Packs the client, installs it in an empty project, and runs the tests there against bin/rollcall.
// Arguments go to node --test, such as --test-name-pattern=flag.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { scratch as project } from '../../../api/dashboard/browser/nodes.js';

const source = join(import.meta.dirname, '..');
const root = join(source, '../..');
process.env.ROLLCALL ??= join(root, 'bin/rollcall');
const release = execFileSync('make', ['-s', '--no-print-directory', 'print-RELEASED'], { cwd: root, encoding: 'utf8' }).trim();

/** Runs npm, and returns what it printed. */
function npm(cwd, ...args) {
  return execFileSync('npm', ['--silent', ...args], { cwd, encoding: 'utf8' });
}

/** Runs a command, and makes this process fail if it fails. */
async function check(cwd, command, ...args) {
  const [status] = await once(spawn(command, args, { cwd, stdio: 'inherit' }), 'exit');
  if (status !== 0) process.exitCode = 1;
}

for (const [script, file] of [['bundle', 'dist/rollcall.js'], ['bundle-node', 'dist/node.js']]) {
  if (npm(source, 'run', script) === readFileSync(join(source, file), 'utf8')) continue;
  console.error(`clientsdk/js/${file} is out of date: run make js, and commit it`);
  process.exit(1);
}
await Promise.all([check(source, 'npm', '--silent', 'run', 'lint'), installTarball()]);
// Not beside the linter and the compiler: a test that stalls for longer than its TTL fails.
const tests = readdirSync(project).filter((name) => name.endsWith('.test.js'));
await check(project, process.execPath, '--test', '--test-reporter=spec', '--test-concurrency=4', '--test-timeout=600000', ...process.argv.slice(2), ...tests);

async function installTarball() {
  await check(source, 'npm', '--silent', 'run', 'types');
  const tarball = npm(source, 'pack', '--ignore-scripts', '--pack-destination', project).trim();
  writeFileSync(join(project, 'package.json'), '{"type": "module"}');
  npm(project, 'install', '--offline', '--no-audit', '--no-fund', `./${tarball}`, join(source, 'node_modules/ws'), join(source, 'node_modules/@types/react'));
  assert.equal(readFileSync(join(project, 'node_modules/@rollcall/client/LICENSE'), 'utf8'), readFileSync(join(root, 'LICENSE'), 'utf8'), 'clientsdk/js/LICENSE must be a copy of LICENSE');
  cpSync(import.meta.dirname, project, { recursive: true });
  cpSync(join(root, 'api/dashboard/browser/nodes.js'), join(project, 'nodes.js'));
  writeFileSync(join(project, 'released.js'), execFileSync('git', ['show', `${release}:clientsdk/js/dist/rollcall.js`], { cwd: root }));

  const tsc = join(source, 'node_modules/.bin/tsc');
  await check(project, tsc, '--noEmit', '--strict', '--skipDefaultLibCheck', '--module', 'nodenext', '--lib', 'es2022,dom', 'usage.ts', 'react-usage.ts');
}
