// The chat example as a process, and its page.

import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { eventually, findFreeAddress, scratch, startCluster, startProgram } from '../nodes.js';
import { Tab } from '../tab.js';

/** @typedef {import('../nodes.js').RollcallNode} RollcallNode */

export const ANN = 'ann+chat@example.org';
export const BOB = 'auth0|5f7c';
export const CLEO = "o'brien@example.org";
export const JOSE = 'josé garcía';
export const PRIVATE_ROOM = 'private-ann';
export const GRACE_MS = 5000; // as in the page
export const TTL_MS = 10_000;

const program = fileURLToPath(new URL('../../../../bin/chat', import.meta.url));

export class Chat {
  /** @type {RollcallNode[]} */
  nodes = [];
  url = '';
  /** @type {import('node:child_process').ChildProcess | undefined} */
  #process;

  /** Starts the example with nodes that have a secret, or else with its own node. */
  async start({ cluster = true, size = 3, asGateway = false } = {}) {
    const address = await findFreeAddress();
    this.url = `http://${address}`;
    if (cluster) this.nodes = await startCluster({ size, secured: true, flags: [`--allowed-origins=${this.url}`] });
    const args = [`--addr=${address}`, `--nodes=${this.nodes.map(({ url }) => url)}`];
    let token = this.nodes[0]?.admin?.token ?? '';
    if (asGateway) {
      args.push(`--key=${await this.#registerKey()}`);
      ({ token } = await this.nodes[0].request('POST', '/v1/tokens', { role: 'gateway', namespaces: ['chat'] }));
    }
    this.#process = startProgram(program, args, { ROLLCALL_TOKEN: token });
    this.#process.stderr?.pipe(process.stderr);
    await eventually(() => fetch(this.url));
    return this;
  }

  /** Returns the file of a private key whose tickets the cluster accepts. */
  async #registerKey() {
    const { publicKey, privateKey } = generateKeyPairSync('ed25519');
    await this.nodes[0].request('POST', '/v1/ticket-keys?ns=chat', { public_key: publicKey.export({ type: 'spki', format: 'pem' }) });
    const file = join(mkdtempSync(join(scratch, 'chat-')), 'key.pem');
    writeFileSync(file, privateKey.export({ type: 'pkcs8', format: 'pem' }));
    return file;
  }

  async stop() {
    this.#process?.kill('SIGKILL');
    await Promise.all(this.nodes.map((node) => node.kill()));
  }

  /**
   * Opens a tab as a user, and waits until it is in the user's rooms.
   * @param {Pick<import('playwright-core').Browser, 'newPage'>} browser
   * @param {string} name
   * @param {import('../tab.js').TabOptions} [options]
   */
  async signIn(browser, name, options) {
    const tab = await Tab.create(browser, this, options);
    tab.page.on('websocket', (socket) => tab.requestedUrls.push(socket.url()));
    await tab.visit(`?user=${name}`, /lobby/);
    return tab;
  }

  /**
   * Reads the namespace of the chat as an admin.
   * @param {string} path
   * @param {Record<string, string>} [query]
   */
  read(path, query) {
    const node = this.nodes.find((node) => !node.process?.killed) ?? this.nodes[0];
    return node.request('GET', `${path}?${new URLSearchParams({ ns: 'chat', consistency: 'linearizable', ...query })}`);
  }

  /**
   * @param {string} owner
   * @returns {Promise<{id: string, epoch: number, ttl_ms: number}[]>}
   */
  async devices(owner) {
    return (await this.read(`/v1/owners/${encodeURIComponent(owner)}`)).devices;
  }

  /** @returns {Promise<Record<string, number>>} the epoch of each live lease */
  async epochs() {
    const { alive } = await this.read('/v1/alive');
    return Object.fromEntries(alive.map((/** @type {any} */ { id, epoch }) => [id, epoch]));
  }
}

/**
 * Goes to the conversation with a room or a friend.
 * @param {Tab} tab
 * @param {string} name
 */
export async function select(tab, name) {
  await tab.page.click(`a[href="#${encodeURIComponent(name)}"]`);
  await tab.expectText('#title', name);
}

/**
 * @param {Tab} tab
 * @param {string} text
 */
export async function submit(tab, text) {
  await tab.page.fill('#text', text);
  await tab.page.press('#text', 'Enter');
}

/**
 * Submits a message, and waits until the cluster has it.
 * @param {Tab} tab
 * @param {string} text
 */
export async function say(tab, text) {
  await submit(tab, text);
  await tab.expectText('#messages .row:not(.sending, .failed)', text);
}

/**
 * Returns a function that lists the arrivals and departures which a tab has shown since this call.
 * @param {Tab} tab
 * @returns {Promise<() => Promise<{shown: string, at: number}[]>>}
 */
export async function recordView(tab) {
  const changes = await tab.page.evaluateHandle(() => {
    const initials = (/** @type {string} */ selector) => [...document.querySelectorAll(selector)].map((e) => e.textContent);
    const look = () => `here: ${initials('#people .avatar')}; online: ${initials('#friends :is(.online, .away)')}`;
    const changes = [{ shown: look(), at: 0 }];
    const record = () => look() !== changes.at(-1)?.shown && changes.push({ shown: look(), at: Date.now() });
    new MutationObserver(record).observe(document.body, { subtree: true, childList: true });
    return changes;
  });
  return async () => (await changes.jsonValue()).slice(1);
}
