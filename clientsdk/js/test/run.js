// Packs the client, installs it in an empty project, and runs the tests there against bin/rollcall.
// With --short it runs a part of them on the committed bundles. Other arguments go to node --test, such as --test-name-pattern=flag.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { scratch as project } from '../../../api/dashboard/browser/nodes.js';

const source = join(import.meta.dirname, '..');
const root = join(source, '../..');
process.env.ROLLCALL ??= join(root, 'bin/rollcall');

const isShort = process.argv.includes('--short');
const testFlags = process.argv.slice(2).filter((flag) => flag !== '--short');

// The files that depend most on the version of Node.js, and then those that pass over the other features.
const shortForm = ['crash', 'exit', 'serve', 'node', 'locks', 'reasons', 'location', 'objects', 'rooms'];

/** Runs npm, and returns what it printed. */
function npm(cwd, ...args) {
  return execFileSync('npm', ['--silent', ...args], { cwd, encoding: 'utf8' });
}

/** Runs a command, and makes this process fail if it fails. */
async function check(cwd, command, ...args) {
  const [status] = await once(spawn(command, args, { cwd, stdio: 'inherit' }), 'exit');
  if (status !== 0) process.exitCode = 1;
}

if (isShort) installBundles();
else {
  checkBundles();
  await Promise.all([check(source, 'npm', '--silent', 'run', 'lint'), installTarball()]);
}

// Not beside the linter and the compiler: a test that stalls for longer than its TTL fails.
const tests = isShort ? shortForm.map((name) => `${name}.test.js`) : readdirSync(project).filter((name) => name.endsWith('.test.js'));
await check(project, process.execPath, '--test', '--test-reporter=spec', '--test-concurrency=4', '--test-timeout=600000', ...testFlags, ...tests);

function checkBundles() {
  for (const [script, file] of [['bundle', 'dist/rollcall.js'], ['bundle-node', 'dist/node.js']]) {
    if (npm(source, 'run', script) === readFileSync(join(source, file), 'utf8')) continue;
    console.error(`clientsdk/js/${file} is out of date: run make js, and commit it`);
    process.exit(1);
  }
}

function copyTests() {
  writeFileSync(join(project, 'package.json'), '{"type": "module"}');
  cpSync(import.meta.dirname, project, { recursive: true });
  cpSync(join(root, 'api/dashboard/browser/nodes.js'), join(project, 'nodes.js'));
}

/** Installs the committed bundles, without npm and the compiler. */
function installBundles() {
  copyTests();
  for (const name of ['package.json', 'README.md', 'dist']) cpSync(join(source, name), join(project, 'node_modules/@rollcall/client', name), { recursive: true });
  cpSync(join(source, 'node_modules/ws'), join(project, 'node_modules/ws'), { recursive: true });
}

async function installTarball() {
  await check(source, 'npm', '--silent', 'run', 'types');
  const tarball = npm(source, 'pack', '--ignore-scripts', '--pack-destination', project).trim();
  copyTests();
  npm(project, 'install', '--offline', '--no-audit', '--no-fund', `./${tarball}`, join(source, 'node_modules/ws'), join(source, 'node_modules/@types/react'));
  assert.equal(readFileSync(join(project, 'node_modules/@rollcall/client/LICENSE'), 'utf8'), readFileSync(join(root, 'LICENSE'), 'utf8'), 'clientsdk/js/LICENSE must be a copy of LICENSE');

  const release = execFileSync('make', ['-s', '--no-print-directory', 'print-RELEASED'], { cwd: root, encoding: 'utf8' }).trim();
  writeFileSync(join(project, 'released.js'), execFileSync('git', ['show', `${release}:clientsdk/js/dist/rollcall.js`], { cwd: root }));

  const tsc = join(source, 'node_modules/.bin/tsc');
  await check(project, tsc, '--noEmit', '--strict', '--skipDefaultLibCheck', '--module', 'nodenext', '--lib', 'es2022,dom', 'usage.ts', 'react-usage.ts');
}
