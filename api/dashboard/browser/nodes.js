// Real rollcall processes for the tests, the benchmark and the pictures.

import { execFile, spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

/** How long any condition is waited for. Only a failure takes that long. */
export const PATIENCE_MS = Number(process.env.PATIENCE_MS ?? 60_000);

export const program = process.env.ROLLCALL ?? fileURLToPath(new URL('../../../bin/rollcall', import.meta.url));
// The caller's own ROLLCALL_ADDR or ROLLCALL_JOIN must not lead to another cluster.
export const environment = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('ROLLCALL')));
export const scratch = mkdtempSync(join(tmpdir(), 'rollcall-browser-'));

/** @type {Set<import('node:child_process').ChildProcess>} */
const children = new Set();

process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL');
  rmSync(scratch, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

/**
 * Calls check until it stops throwing, and returns its result.
 * @template T
 * @param {() => T | Promise<T>} check
 * @returns {Promise<T>}
 */
export async function eventually(check) {
  const deadline = performance.now() + PATIENCE_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > deadline) throw error;
    }
    await sleep(100);
  }
}

/**
 * Runs a rollcall command to its end and returns what it printed.
 * @param {string[]} args
 */
export async function runCommand(...args) {
  const { stdout } = await promisify(execFile)(program, args, { env: environment });
  return stdout.trim();
}

/**
 * Starts a rollcall command, which ends with this process at the latest.
 * @param {string[]} args
 */
export function startCommand(...args) {
  return startProgram(program, args);
}

/**
 * Starts any program, which ends with this process at the latest.
 * @param {string} path
 * @param {string[]} args
 * @param {Record<string, string>} [variables]
 */
export function startProgram(path, args, variables) {
  const child = spawn(path, args, { env: { ...environment, TMPDIR: scratch, ...variables } });
  children.add(child);
  child.on('exit', () => children.delete(child));
  child.stdout.resume();
  child.stderr.resume();
  return child;
}

/**
 * Reserves a free address until this process ends, as `Ports` in internal/localcluster does: the port is below the
 * ephemeral ports, and its lock against other tests is a socket bound to the port below it.
 */
export function findFreeAddress() {
  return eventually(async () => {
    const port = 20_001 + 2 * randomInt(5_000);
    const lock = createSocket('udp4').unref();
    await once(lock.bind(port - 1, '127.0.0.1'), 'listening');
    const server = createServer().listen(port, '127.0.0.1');
    await once(server, 'listening');
    await once(server.close(), 'close');
    return `127.0.0.1:${port}`;
  });
}

/** One process that serves the HTTP API. */
export class RollcallNode {
  /** @type {import('node:child_process').ChildProcess | undefined} */
  process;
  /** @type {{ca: string, token: string} | undefined} */
  admin;
  #logTail = '';

  /**
   * @param {string} id
   * @param {string} address
   * @param {string[]} args
   */
  constructor(id, address, args) {
    this.id = id;
    this.address = address;
    this.args = args;
  }

  get url() {
    return `${this.admin ? 'https' : 'http'}://${this.address}`;
  }

  /** Starts the process, also after a kill, and waits until it is ready. */
  async start() {
    this.process = startCommand(...this.args, '--http-addr', this.address);
    this.process.stderr?.on('data', (data) => (this.#logTail = (this.#logTail + data).slice(-4000)));
    try {
      await this.request('GET', '/readyz');
    } catch (cause) {
      await this.kill();
      throw new Error(`${this.id} did not become ready:\n${this.#logTail}`, { cause });
    }
    return this;
  }

  async kill() {
    if (this.process?.kill('SIGKILL')) await once(this.process, 'exit');
  }

  /**
   * Sends a request with all rights, again while the node is away or has no leader.
   * @param {string} method
   * @param {string} path
   * @param {unknown} [body]
   * @returns {Promise<any>} the JSON of the answer
   */
  async request(method, path, body) {
    const headers = {
      ...(body ? { 'Content-Type': 'application/json' } : {}),
      ...(this.admin ? { Authorization: `Bearer ${this.admin.token}` } : {}),
    };
    const answer = await eventually(async () => {
      const request = (this.admin ? https : http).request(this.url + path, { method, headers, ca: this.admin?.ca });
      const [response] = await once(request.end(JSON.stringify(body)), 'response');
      const content = await text(response);
      if (response.statusCode === 503) throw new Error(`${method} ${path}: ${content}`);
      return { status: response.statusCode, content };
    });
    if (answer.status >= 400) throw new Error(`${method} ${path}: ${answer.content}`);
    return answer.content.startsWith('{') ? JSON.parse(answer.content) : answer.content;
  }
}

/**
 * Starts the nodes n1, n2 and so on of one cluster.
 * @param {{size?: number, secured?: boolean, flags?: string[]}} [options]
 */
export async function startCluster({ size = 1, secured = false, flags = [] } = {}) {
  const directory = mkdtempSync(join(scratch, 'cluster-'));
  const secretFile = join(directory, 'secret');
  const admin = secured ? await createSecret(secretFile) : undefined;
  const gossip = await Promise.all(Array.from({ length: size }, findFreeAddress));
  return Promise.all(
    gossip.map(async (gossipAddress, index) => {
      const id = `n${index + 1}`;
      const node = new RollcallNode(id, await findFreeAddress(), [
        'server',
        `--node-id=${id}`,
        `--data-dir=${join(directory, id)}`,
        `--raft-addr=${await findFreeAddress()}`,
        `--gossip-addr=${gossipAddress}`,
        ...(size > 1 ? [`--bootstrap-expect=${size}`, `--join=${gossip}`] : []),
        ...(secured ? [`--secret-file=${secretFile}`] : []),
        ...flags,
      ]);
      node.admin = admin;
      return node.start();
    }),
  );
}

/**
 * @typedef {object} Step One change of a lease, as internal/tools/backdate reads it.
 * @property {number} at
 * @property {'register' | 'renew' | 'drain' | 'critical' | 'leave' | 'fail' | 'evict' | 'expire'} action
 * @property {string} ns
 * @property {string} id
 * @property {object} [spec]
 * @property {number} [ttl]
 * @property {string} [text]
 */

/**
 * Starts a node that has lived through some steps.
 * @param {Step[]} steps in the order of time
 * @param {string[]} [settings] further flags
 */
export async function startBackdatedNode(steps, settings = []) {
  const directory = join(mkdtempSync(join(scratch, 'cluster-')), 'n1');
  const raftAddress = await findFreeAddress();
  const writer = startProgram(fileURLToPath(new URL('../../../bin/backdate', import.meta.url)), [directory, 'n1', raftAddress]);
  writer.stdin.on('error', () => {}); // its exit code tells
  writer.stdin.end(steps.map((step) => JSON.stringify(step)).join('\n'));
  writer.stderr.pipe(process.stderr, { end: false });
  const [code] = await once(writer, 'close');
  if (code !== 0) throw new Error(`backdate exited with ${code}`);
  const flags = [`--data-dir=${directory}`, `--raft-addr=${raftAddress}`, `--gossip-addr=${await findFreeAddress()}`];
  return new RollcallNode('n1', await findFreeAddress(), ['server', '--node-id=n1', ...flags, ...settings]).start();
}

/** @param {string} file */
async function createSecret(file) {
  writeFileSync(file, `${await runCommand('secret', 'new')}\n`, { mode: 0o600 });
  return {
    ca: await runCommand('secret', 'show', 'ca', '--secret-file', file),
    token: await runCommand('secret', 'show', 'admin-token', '--secret-file', file),
  };
}

/**
 * Starts `rollcall dev`, which forgets everything when it is started again.
 * @param {string[]} flags
 */
export async function startDev(...flags) {
  return new RollcallNode('dev', await findFreeAddress(), ['dev', ...flags]).start();
}
