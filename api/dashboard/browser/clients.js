// What clients do to a node: register, renew, fall silent, send mail.

import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from './nodes.js';

/** @typedef {import('./nodes.js').RollcallNode} RollcallNode */

/**
 * Returns the ids SERVICE-1 to SERVICE-COUNT.
 * @param {string} service
 * @param {number} count
 */
export function numberIds(service, count) {
  return Array.from({ length: count }, (_, index) => `${service}-${index + 1}`);
}

/**
 * Registers an id in the service that its name begins with. By default it needs no heartbeat for an hour.
 * @param {RollcallNode} node
 * @param {string} id
 * @param {object} [fields]
 * @returns {Promise<{epoch: number, revision: number}>}
 */
export function register(node, id, fields) {
  return node.request('PUT', `/v1/leases/${id}`, { service: id.split('-')[0], ttl_ms: 3_600_000, ...fields });
}

/**
 * Registers an id, never renews it, and waits until its lease has the state.
 * @param {RollcallNode} node
 * @param {string} id
 * @param {'expired' | 'held'} [state]
 */
export async function registerAndFallSilent(node, id, state = 'expired') {
  await register(node, id, { ttl_ms: 500 });
  await eventually(async () => assert.equal((await node.request('GET', `/v1/leases/${id}`)).state, state));
}

/**
 * Registers the agent of a machine with an instance SERVICE-MACHINE of each service, and waits until all have died.
 * @param {RollcallNode} node
 * @param {string} machine
 * @param {string[]} services
 */
export async function loseMachine(node, machine, services) {
  const id = `agent:${machine}`;
  const { epoch } = await register(node, id, { service: 'rollcall-agent', ttl_ms: 5000 });
  await Promise.all(services.map((service) => register(node, `${service}-${machine}`, { service, parent: { id, epoch } })));
  await eventually(async () => assert.equal((await node.request('GET', `/v1/leases/${id}`)).state, 'expired'));
}

/**
 * Registers an id, and ends its lease as failed.
 * @param {RollcallNode} node
 * @param {string} id
 * @param {string} reason
 * @param {object} [fields]
 */
export async function registerAndFail(node, id, reason, fields) {
  const { epoch } = await register(node, id, fields);
  await node.request('DELETE', `/v1/leases/${id}?${new URLSearchParams({ epoch: String(epoch), failed: 'true', reason })}`);
}

/**
 * @param {RollcallNode} node
 * @param {string} id
 */
export async function drain(node, id) {
  const { epoch } = await node.request('GET', `/v1/leases/${id}`);
  await node.request('PATCH', `/v1/leases/${id}`, { epoch, state: 'draining' });
}

/**
 * @param {RollcallNode} node
 * @param {string} id
 */
export function evict(node, id, ns = 'default') {
  return node.request('DELETE', `/v1/leases/${id}?evict=true&ns=${ns}`);
}

/**
 * Sends a message and returns its id.
 * @param {RollcallNode} node
 * @param {string} to
 * @param {unknown} body
 */
export async function sendMessage(node, to, body, from = 'billing') {
  const id = randomUUID();
  await node.request('POST', `/v1/mailboxes/${to}/messages`, { id, from, body });
  return id;
}

/**
 * Sends a message, gives it up, and returns its id.
 * @param {RollcallNode} node
 * @param {string} to
 * @param {unknown} body
 * @param {string} reason
 */
export async function sendDeadLetter(node, to, body, reason) {
  const id = await sendMessage(node, to, body);
  await node.request('POST', `/v1/mailboxes/${to}/nack`, { ids: [id], reason, give_up: true });
  return id;
}

const RENEW_EVERY_MS = 3000;
const BATCHES = 10;

/** Holds leases with a TTL of 10 s, and renews each every 3 s, a tenth of them at a time. */
export class Fleet {
  /** @type {Map<string, {epoch: number, seq: number, frozen: boolean}>} */
  #leases = new Map();
  #stopped = false;
  #renewing;

  /** @param {RollcallNode} node */
  constructor(node) {
    this.node = node;
    this.#renewing = this.#renewUntilStopped();
  }

  /** @param {string[]} ids */
  async join(...ids) {
    const queue = ids.values();
    const registerQueued = async () => {
      for (const id of queue) {
        const address = `10.0.4.${(this.#leases.size % 250) + 1}`;
        const fields = { ttl_ms: 10_000, address, port: 9000, tags: ['eu', 'batch'], meta: { version: '4.2.0' } };
        const { epoch } = await register(this.node, id, fields);
        this.#leases.set(id, { epoch, seq: 0, frozen: false });
      }
    };
    await Promise.all(Array.from({ length: 32 }, registerQueued));
  }

  /** @param {string} id */
  async leave(id) {
    this.freeze(id);
    await this.node.request('DELETE', `/v1/leases/${id}?epoch=${this.#findLease(id).epoch}`);
  }

  /** @param {string[]} ids */
  freeze(...ids) {
    for (const id of ids) this.#findLease(id).frozen = true;
  }

  /** @param {string[]} ids */
  thaw(...ids) {
    for (const id of ids) this.#findLease(id).frozen = false;
  }

  async stop() {
    this.#stopped = true;
    await this.#renewing;
  }

  /** @param {string} id */
  #findLease(id) {
    return this.#leases.get(id) ?? assert.fail(`${id} has not joined the fleet`);
  }

  async #renewUntilStopped() {
    const start = performance.now();
    for (let turn = 1; !this.#stopped; turn++) {
      await sleep(Math.max(0, start + (turn * RENEW_EVERY_MS) / BATCHES - performance.now()));
      const due = [...this.#leases.values()].filter((lease, index) => !lease.frozen && index % BATCHES === turn % BATCHES);
      const beats = due.map((lease) => [lease.epoch, ++lease.seq]);
      if (beats.length > 0) await this.node.request('POST', '/v1/heartbeats', { beats });
    }
  }
}
