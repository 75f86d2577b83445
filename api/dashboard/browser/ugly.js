// A node with data as production has it: 300 services of which three are dead, pod names of 60
// characters, an outage that healed an hour ago, and 30,000 leases in another namespace.
// `node ugly.js` serves it until it is stopped.

import { createHash } from 'node:crypto';
import { fileURLToPath } from 'node:url';
import { startBackdatedNode } from './nodes.js';

/** @typedef {import('./nodes.js').Step} Step */

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
/** The TTL of the leases that stay, since nothing renews them. */
const LASTING_TTL_MS = 24 * HOUR_MS;
const SHORT_TTL_MS = 15_000;

const TEAMS = ['account', 'ads', 'billing', 'cart', 'catalog', 'email', 'fraud', 'geo', 'identity', 'media', 'order', 'risk', 'search', 'stock', 'tax'];
const PARTS = ['admin', 'api', 'audit', 'batch', 'cache', 'consumer', 'edge', 'events', 'export', 'gateway', 'grpc', 'import', 'indexer', 'jobs', 'proxy', 'reports', 'scheduler', 'sync', 'web', 'worker'];

/** @param {string} text */
const hash = (text) => createHash('sha256').update(text).digest('hex');

/**
 * Returns a name of 60 characters that differs from its siblings only at the end.
 * @param {string} service
 * @param {number} index
 */
export const podName = (service, index) =>
  `${`${service}-production-eu-central-1-primary-deployment-blue`.slice(0, 43)}-${hash(service).slice(0, 10)}-${hash(`${service}${index}`).slice(0, 5)}`;

/** Collects steps. Times are counted back from the start of the current minute. */
class Story {
  /** @type {Step[]} */
  steps = [];
  now = Math.floor(Date.now() / MINUTE_MS) * MINUTE_MS;
  #hosts = 0;

  /**
   * @param {number} agoMs
   * @param {Step['action']} action
   * @param {string} id
   * @param {Partial<Step>} [fields]
   */
  add(agoMs, action, id, fields) {
    this.steps.push({ at: Math.round(this.now - agoMs), action, ns: 'default', id, ...fields });
  }

  /**
   * @param {number} agoMs
   * @param {string} service
   * @param {string} id
   * @param {{ttl?: number, ns?: string, address?: string, meta?: {key: string, value: string}[]}} [options]
   */
  register(agoMs, service, id, { ttl = LASTING_TTL_MS, ns = 'default', ...fields } = {}) {
    const host = this.#hosts++;
    const address = `10.${1 + (host >> 16)}.${(host >> 8) & 255}.${host & 255}`;
    const spec = { service, address, port: 8080, tags: [`zone-${'abc'[host % 3]}`, 'v2.41.0'], meta: [{ key: 'commit', value: '9f2c41e' }], ...fields };
    this.add(agoMs, 'register', id, { ns, ttl, spec });
  }

  /**
   * @param {number} agoMs
   * @param {string} id
   */
  expire(agoMs, id) {
    this.add(agoMs + SHORT_TTL_MS, 'renew', id);
    this.add(agoMs, 'expire', id);
  }
}

/**
 * @param {number} count
 * @param {(index: number) => string} name
 */
const names = (count, name) => Array.from({ length: count }, (_, index) => name(index + 1));

/**
 * Starts the node. `facts` has what tests ask the dashboard for.
 * @param {{neighbours?: number, crowd?: number, flags?: string[]}} [options] the number of leases in the namespace "fleet", and of
 *   those that have just joined the default one, whose events push out the older ones
 */
export async function startUglyNode({ neighbours = 30_000, crowd = 0, flags } = {}) {
  const story = new Story();
  const begin = 9 * HOUR_MS;
  const mortal = { ttl: SHORT_TTL_MS };

  const healthy = TEAMS.flatMap((team) => PARTS.map((part) => `${team}-${part}`)).slice(0, 293);
  healthy.forEach((service, index) => names(2 + (index % 5), (n) => podName(service, n)).forEach((id) => story.register(begin, service, id)));
  for (const id of names(neighbours, (n) => `meter-${n}`)) story.register(begin, 'meter', id, { ns: 'fleet' });
  names(crowd, (n) => `job-${n}`).forEach((id, index) => story.register(MINUTE_MS, `job-pool-${index % 300}`, id));

  // Three services are dead: one for hours, one by crashes, and one for minutes.
  const nightly = { id: podName('shipping-labels', 1), at: story.now - 5 * HOUR_MS + 20_000 };
  story.register(begin, 'shipping-labels', nightly.id, mortal);
  story.expire(story.now - nightly.at, nightly.id);
  names(3, (n) => podName('video-transcoder', n)).forEach((id, index) => {
    story.register(begin, 'video-transcoder', id, mortal);
    story.add(40 * MINUTE_MS - index * 4000, 'fail', id, { text: 'exit code 137' });
  });
  for (const id of names(4, (n) => podName('webhook-relay', n))) {
    story.register(begin, 'webhook-relay', id, mortal);
    story.expire(12 * MINUTE_MS, id);
  }

  // All 120 instances were dead for 18 minutes, and came back under new names an hour ago.
  names(120, (n) => podName('storefront', n)).forEach((id, index) => {
    story.register(begin, 'storefront', id, mortal);
    story.expire(78 * MINUTE_MS, id);
    story.register(HOUR_MS, 'storefront', podName('storefront', 1000 + index));
  });

  // pay-1 is a prefix of its siblings, and so is its address. One sibling is dead, one is critical, and one drains.
  names(12, (n) => `pay-${n}`).forEach((id, index) => story.register(begin, 'pay', id, { address: `10.20.0.${index + 1}`, ...(id === 'pay-7' && mortal) }));
  story.expire(25 * MINUTE_MS, 'pay-7');
  story.add(8 * MINUTE_MS, 'drain', 'pay-9');
  story.add(6 * MINUTE_MS, 'critical', 'pay-4', { text: 'GET /health: 503, the database refuses connections' });

  for (const id of ['ledger-1', 'ledger-2']) {
    story.register(begin, 'ledger', id);
    story.add(30 * MINUTE_MS, 'leave', id);
  }
  story.register(begin, 'legacy', 'legacy-1', { meta: [{ key: 'address', value: '192.0.2.1' }, { key: 'note', value: 'report\u202Efdp.exe' }] });

  const node = await startBackdatedNode(story.steps.sort((a, b) => a.at - b.at), flags);
  const facts = { down: ['shipping-labels', 'video-transcoder', 'webhook-relay'], nightly, outage: { service: 'storefront', from: story.now - 78 * MINUTE_MS, to: story.now - HOUR_MS }, begin: story.now - begin };
  return Object.assign(node, { facts });
}

/**
 * Starts a node that has known a machine for 80 days, in which it died three times. Its agent has just stopped.
 * @param {string} machine
 */
export function startOldNode(machine) {
  const story = new Story();
  const id = `agent:${machine}`;
  /** @param {number} agoMs */
  const boot = (agoMs) => story.add(agoMs, 'register', id, { ttl: SHORT_TTL_MS, spec: { service: 'rollcall-agent' } });

  boot(80 * DAY_MS);
  for (const [days, minutes] of [[61.2, 12], [33.7, 95], [8.4, 4]]) {
    story.expire(days * DAY_MS, id);
    boot(days * DAY_MS - minutes * MINUTE_MS);
  }
  story.add(0, 'leave', id);

  // The node works out the incidents from the events, so it must keep them all.
  return startBackdatedNode(story.steps, ['--event-age=90d']);
}

if (process.argv[1] === fileURLToPath(import.meta.url)) console.log((await startUglyNode()).url);
