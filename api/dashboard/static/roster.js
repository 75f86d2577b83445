// The recent past of each id of a namespace, built from a list of leases and the events
// after it. This module has no clock, network or DOM.

/** @import { Certificate, Lease, LeaseEvent } from './wire.js' */

/**
 * @typedef {object} Period A time that an id spent in one state.
 * @property {string} state alive, draining or held
 * @property {number} from
 * @property {number} to Infinity while it lasts
 * @property {string} [cause] why the lease ended, if it ended with this period
 *
 * @typedef {object} Instance
 * @property {string} id
 * @property {string} sortKey puts web-2 before web-10
 * @property {string} service
 * @property {string} state that of its lease, or the cause of its end
 * @property {number} epoch
 * @property {number} ttlMs
 * @property {number} grantedAt
 * @property {number} endedAt Infinity while it lives
 * @property {number} keptSince earlier periods were dropped
 * @property {Period[]} periods oldest first
 * @property {number} version changes whenever the instance does
 * @property {string} [heldReason]
 * @property {Certificate} [certificate] of its last end
 */

/** The page follows this many ids. Ended ones make room first. */
export const MAX_IDS = 20_000;
/** The page keeps this many periods of an id. */
const MAX_PERIODS = 48;

/** The fields of a lease that a roster reads. */
export const LEASE_FIELDS = 'id,service,state,epoch,granted_at,ttl_ms,held_reason';

/** @param {Instance} instance */
export const isLive = (instance) => instance.endedAt === Infinity;

/** @param {Instance} instance */
export const isGone = (instance) => instance.state === 'expired' || instance.state === 'evicted';

export class Roster {
  /** @type {Map<string, Instance>} */
  instances = new Map();
  /** @type {Set<Instance>} The ended instances, in the order of their ends. */
  #ended = new Set();
  /** @type {Instance[] | null} */
  #sorted = null;
  /** The position in the node's events. */
  revision = 0;
  /** Changes whenever an instance does. */
  version = 0;
  /** What happened before this time is not known. */
  keptSince = 0;
  /** The time of the earliest registration seen. */
  earliest = Infinity;
  /** Whether live ids were left out for lack of room. */
  truncated = false;

  /** Returns all instances in the order of their ids. */
  sorted() {
    this.#sorted ??= [...this.instances.values()].sort((a, b) => (a.sortKey < b.sortKey ? -1 : 1));
    return this.#sorted;
  }

  /**
   * Records that a lease has been in its state since a time.
   * @param {Lease} lease
   */
  putLease(lease, since = Date.parse(lease.granted_at)) {
    const instance = this.instances.get(lease.id) ?? this.#addInstance(lease.id);
    if (!instance) return;
    if (instance.state !== lease.state) beginPeriod(instance, lease.state, since);
    instance.service = lease.service;
    instance.state = lease.state;
    instance.epoch = lease.epoch;
    instance.ttlMs = lease.ttl_ms;
    instance.heldReason = lease.held_reason;
    instance.grantedAt = Date.parse(lease.granted_at);
    instance.endedAt = Infinity;
    instance.version = ++this.version;
    this.#ended.delete(instance);
    this.earliest = Math.min(this.earliest, since);
  }

  /** @param {LeaseEvent} event a takeover both ends a lease and begins one; a bookmark does neither */
  applyEvent(event) {
    this.revision = event.revision;
    if (event.certificate) this.#endLease(event.certificate);
    if (event.lease) this.putLease(event.lease, Date.parse(event.at));
  }

  /** @param {number} time ids that ended before it are dropped */
  forgetBefore(time) {
    for (const instance of this.#ended) {
      if (instance.endedAt >= time) return;
      this.#removeInstance(instance);
    }
  }

  /** @param {Certificate} certificate */
  #endLease(certificate) {
    const instance = this.instances.get(certificate.id);
    const period = instance?.periods.at(-1);
    if (!instance || !period) return;
    instance.endedAt = period.to = Date.parse(certificate.at);
    instance.state = period.cause = certificate.cause;
    instance.certificate = certificate;
    instance.version = ++this.version;
    this.#ended.add(instance);
  }

  /** @param {string} id */
  #addInstance(id) {
    if (this.instances.size >= MAX_IDS) {
      const [oldest] = this.#ended;
      if (!oldest) {
        this.truncated = true;
        return null;
      }
      this.#removeInstance(oldest);
      this.keptSince = Math.max(this.keptSince, oldest.endedAt);
    }
    const sortKey = id.replace(/\d+/g, (digits) => digits.padStart(10, '0'));
    /** @type {Instance} */
    const instance = { id, sortKey, service: '', state: '', epoch: 0, ttlMs: 0, grantedAt: 0, endedAt: 0, keptSince: 0, periods: [], version: 0 };
    this.instances.set(id, instance);
    this.#sorted = null;
    return instance;
  }

  /** @param {Instance} instance */
  #removeInstance(instance) {
    this.instances.delete(instance.id);
    this.#ended.delete(instance);
    this.#sorted = null;
    this.version++;
  }
}

/**
 * @param {Instance} instance
 * @param {string} state
 * @param {number} from
 */
function beginPeriod(instance, state, from) {
  const { periods } = instance;
  const last = periods.at(-1);
  if (last?.to === Infinity) last.to = from;
  periods.push({ state, from, to: Infinity });
  if (periods.length > MAX_PERIODS) {
    periods.shift();
    instance.keptSince = periods[0].from;
  }
}
