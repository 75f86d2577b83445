import { splitAddress } from './address.js';
import { Contender } from './contender.js';
import { copy } from './copy.js';
import type { Report } from './emitter.js';
import { hasCode, RollcallError } from './errors.js';
import { hold, type LeadOptions, type NamedLock } from './holder.js';
import { checkLockName, hashedKey, isKey } from './lockname.js';
import { LockQueue } from './lockqueue.js';
import { occupy, refuseNested } from './nesting.js';
import { Session, type SessionOptions } from './session.js';
import { within } from './time.js';
import { Watches } from './watch.js';

const durations = ['ttl', 'stopMargin', 'wait', 'minHold', 'maxHold'] as const;
const optionNames = [...durations, 'limit', 'health', 'perRequest', 'reportErrors', 'signal', 'address', 'port', 'meta'];
const releaseTimeout = 2000; // then the release continues in the background
const leaveQueueTimeout = 250;
const firstResponse = 1000; // a shorter wait still learns whether the lock is free

interface Place {
  poll(now: number): number;
  leave(): void;
}

/** The locks of a client. They have their own session, which never queues behind the application's requests and outlasts a close. */
export class Locks {
  #session: Session;
  #watches: Watches;
  #timeout: number;
  #background: boolean; // the client comes from connectFromEnv
  #scope: string; // the cluster and the namespace
  #leases = new Set<Contender>(); // until they are released
  #queues = new Map<string, LockQueue>(); // by key, while they have waiters
  #calls = new Set<Promise<unknown>>();
  #closed = new AbortController();

  constructor(options: SessionOptions & { background?: boolean }, report: Report) {
    this.#session = new Session({ ...options, owner: undefined, ttl: 10_000, eager: true }, report);
    this.#watches = new Watches(this.#session);
    this.#timeout = options.timeout;
    this.#background = options.background ?? false;
    this.#scope = `${[...options.urls].sort().join()} ${options.ns || 'default'}`;
    void this.#session.run();
  }

  /** It is false once a node has refused the session for good, which loses all its locks. */
  get usable(): boolean {
    return !this.#session.closed;
  }

  lead<T>(name: string, run: (lock: NamedLock) => T, options: LeadOptions): Promise<Awaited<T>> {
    checkLockName(name);
    if (typeof run !== 'function' || typeof (options.health ?? run) !== 'function') throw new TypeError('the work of a lock and its health check must be functions');
    const unknown = Object.keys(options).find((key) => !optionNames.includes(key));
    if (unknown) throw new TypeError(`lead has no option ${unknown}: it takes ${optionNames.join(', ')}`);
    for (const key of durations) {
      const { [key]: ms = 1 } = options;
      if (typeof ms !== 'number' || !(ms > 0 || (ms === 0 && (key === 'wait' || key === 'minHold')))) throw new RangeError(`${key} is in ms, and must be positive`);
    }
    const call = this.#lead(name, run, options);
    this.#calls.add(call);
    return call.finally(() => this.#calls.delete(call));
  }

  /** Ends the waits and tells the functions to stop. It disconnects when all of them have. */
  async close(reason: Error): Promise<void> {
    this.#closed.abort(reason);
    for (const lease of this.#leases) lease.changed.notify();
    await Promise.allSettled(this.#calls);
    if (this.#session.isOpen || (this.#background && this.#session.admission)) await within<unknown>(releaseTimeout, Promise.all([...this.#leases].map(({ done }) => done)), () => undefined);
    await this.#session.close(reason);
  }

  async #lead<T>(name: string, run: (lock: NamedLock) => T, options: LeadOptions): Promise<Awaited<T>> {
    const { ttl, limit, address, port, meta, signal, wait = Infinity } = splitAddress(options);
    const spec = copy({ ttl_ms: ttl, lock_limit: limit, lock_try: wait === 0 || undefined, address, port, meta });
    const slot = { key: `${this.#scope} ${name}`, limit: Math.max(1, limit || 1) };
    if (wait === Infinity) refuseNested(name, slot);
    const deadline = performance.now() + this.#grantTimeout(options);
    const key = isKey(name) ? name : await hashedKey(name);
    if (key !== name) spec.meta = { ...spec.meta, lock_name: name };
    for (;;) {
      const lease = new Contender(this.#session, key, spec, options.perRequest, () => this.#queues.get(key)?.beforeRelease());
      lease.ownStopMargin = options.stopMargin;
      this.#leases.add(lease);
      void lease.done.then(() => this.#leases.delete(lease) && lease.hasTurn && this.#queues.get(key)?.afterRelease());
      const wake = () => lease.changed.notify();
      signal?.addEventListener('abort', wake);
      let holds = false;
      try {
        await this.#awaitTurn(name, lease, options, deadline);
        holds = true;
        return await hold(name, lease, (lock) => occupy(slot, () => run(lock)), options, this.#closed.signal);
      } catch (error) {
        if (holds) throw error;
        lease.leave();
        if (hasCode(error, 'id_taken') && error.problem?.reason === 'locked') throw new RollcallError('locked', error.message.replace(key, () => name), { problem: error.problem });
        if (error !== lease.ended || !hasCode(error, 'lease_ended')) throw error; // a waiter that has expired joins the queue again
      } finally {
        signal?.removeEventListener('abort', wake);
        await within(holds && lease.ended ? releaseTimeout : leaveQueueTimeout, lease.done, () => undefined);
      }
    }
  }

  /** Returns for how many ms a call waits for the cluster to grant the lock. */
  #grantTimeout({ wait = Infinity, minHold }: LeadOptions): number {
    // After minHold, another machine may have run the job and released the lock. Waiting only half as long allows for clock skew.
    const unrepeated = minHold && this.#background ? Math.max(minHold / 2, firstResponse) : Infinity;
    return wait || Math.min(this.#timeout, unrepeated);
  }

  /** Resolves when the lease holds the lock, and has enough time left to begin. */
  async #awaitTurn(name: string, lease: Contender, options: LeadOptions, deadline: number): Promise<void> {
    const { limit = 1, signal, wait } = options;
    lease.respondBy = Math.max(deadline, performance.now() + (wait ? firstResponse : 0));
    let place: Place | undefined;
    try {
      for (;;) {
        signal?.throwIfAborted();
        this.#closed.signal.throwIfAborted();
        if (lease.ended) throw lease.ended;
        const [now, margin, queued] = [performance.now(), lease.stopMargin, lease.epoch > 0 && !lease.hasTurn];
        if (lease.epoch && margin > lease.ttl / 2) throw new RangeError(`stopMargin must be at most ${lease.ttl / 2} ms, which is half of the TTL`);
        if (lease.hasTurn && lease.ttl - lease.age() > margin + lease.ttl / 12) return;
        const end = queued || this.#session.outage ? deadline : lease.respondBy;
        if (now >= end) throw queued ? new RollcallError('locked', `the lock ${name} is not free after ${wait} ms`) : this.#notGranted(name, lease, options);
        const pollAt = queued ? (place ??= this.#enqueue(lease, limit || 1)).poll(now) : Infinity;
        await lease.changed.wait(Math.min(now < deadline ? deadline : end, pollAt) - now);
      }
    } finally {
      place?.leave();
    }
  }

  #notGranted(name: string, lease: Contender, options: LeadOptions): RollcallError {
    const what = `the lock ${name} within ${this.#grantTimeout(options)} ms`;
    const heldBack = !lease.sent && this.#session.isOpen;
    return new RollcallError('timeout', heldBack ? `the client has not sent the request for ${what}: it waited behind this client's other requests` : `the cluster has not granted ${what}`);
  }

  #enqueue(lease: Contender, limit: number): Place {
    const queue = this.#queues.get(lease.key) ?? new LockQueue(this.#watches, lease.key);
    this.#queues.set(lease.key, queue);
    queue.watch();
    const waiter = queue.add(lease, limit);

    const leave = () => {
      if (queue.remove(waiter)) return;
      this.#queues.delete(lease.key);
      for (const other of this.#queues.values()) if (this.#watches.full || other.watch()) break; // it gets the watch that is free now
    };
    return { poll: (now) => queue.poll(waiter, now), leave };
  }
}
