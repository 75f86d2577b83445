import type { Contender } from './contender.js';
import { backoff } from './time.js';
import type { Watches } from './watch.js';
import type { LeaseEvent, Snapshot } from './wire.js';

const nextPoll = 1000; // of a waiter that is next: the end of a blocked slot has no event
const slowPoll = 5000; // of the client's first waiter, in case the watch is missing or behind

interface Waiter {
  lease: Contender;
  limit: number;
  polls: number; // since the queue has moved
  pollAt?: number;
  asking?: boolean;
}

function ask(waiter: Waiter, releaseFollows?: boolean): void {
  waiter.asking = true;
  void waiter.lease.askTurn(releaseFollows).then(() => {
    waiter.asking = false;
    waiter.lease.changed.notify();
  });
}

/** Makes a waiter ask as soon as its last request has a response. */
function hurry(waiter: Waiter): void {
  waiter.polls = waiter.pollAt = 0;
  waiter.lease.changed.notify();
}

/**
 * The waiters of a client for one lock. Each has its own place in the cluster's queue, and they share one watch.
 * The watch only says when to ask for the turn, so they can do without it.
 */
export class LockQueue {
  #watches: Watches;
  #key: string;
  #unwatch: (() => void) | undefined;
  #waiters: Waiter[] = []; // by epoch
  #epochs: number[] | undefined; // of all contenders in ascending order, once the watch has told them; empty if it has failed

  constructor(watches: Watches, key: string) {
    this.#watches = watches;
    this.#key = key;
  }

  /** Starts the watch if it is missing and the session has one to spare, and reports whether it did. */
  watch(): boolean {
    if (this.#unwatch || this.#watches.full) return false;

    const contends = ({ id, parent }: { id: string; parent?: unknown }) => !parent && id.lastIndexOf(':') === this.#key.length;
    const receive = (event: Snapshot | LeaseEvent) => {
      const epochs = this.#epochs ?? [];
      if (event.type === 'snapshot') this.#move(event.leases.filter(contends).map(({ epoch }) => epoch).sort((a, b) => a - b));
      else if (event.type === 'registered' && contends(event.lease ?? event)) epochs.push(event.epoch);
      else if (event.certificate && epochs.includes(event.epoch)) this.#move(epochs.filter((epoch) => epoch !== event.epoch));
    };
    this.#unwatch = this.#watches.start('leases', { prefix: `${this.#key}:` }, receive, { fail: () => this.#move([]) });
    return true;
  }

  add(lease: Contender, limit: number): Waiter {
    const waiter = { lease, limit, polls: 0 };
    this.#waiters.push(waiter);
    this.#waiters.sort((a, b) => a.lease.epoch - b.lease.epoch);
    return waiter;
  }

  /** Reports whether other waiters remain. Otherwise it stops the watch. */
  remove(waiter: Waiter): boolean {
    this.#waiters.splice(this.#waiters.indexOf(waiter), 1);
    const [first] = this.#waiters;
    if (!first) this.#unwatch?.();
    else if (waiter.lease.hasTurn && first.limit > 1 && !this.#epochs) hurry(first); // no event tells it of further free slots
    else first.lease.changed.notify();
    return first !== undefined;
  }

  /** In a long queue, the first waiter asks ahead of a release by this client. The node commits both together, so a turn takes one commit instead of two. */
  beforeRelease(): void {
    const [first] = this.#waiters;
    if (first && !first.asking && this.#waiters.length > first.limit) ask(first, true);
  }

  /** Stands in for the event of a release by this client, if the watch is missing or has failed. */
  afterRelease(): void {
    if (!this.#epochs?.length && this.#waiters[0]) hurry(this.#waiters[0]);
  }

  /** Asks for a waiter's turn if that is due, and returns when to call again. Nobody gets a turn before the first waiter, so the others need not poll. */
  poll(waiter: Waiter, now: number): number {
    const isNext = this.#isNext(waiter);
    if (waiter.asking || !(isNext || waiter === this.#waiters[0])) return Infinity;

    waiter.pollAt ??= isNext ? now : now + nextPoll;
    if (now >= waiter.pollAt) {
      waiter.pollAt = now + (isNext ? backoff(++waiter.polls, nextPoll) : slowPoll);
      ask(waiter);
    }
    return waiter.pollAt;
  }

  #isNext({ lease, limit }: Waiter): boolean {
    return this.#epochs !== undefined && lease.epoch <= Math.min(this.#epochs[limit - 1] ?? Infinity, this.#waiters[limit - 1]?.lease.epoch ?? Infinity);
  }

  #move(epochs: number[]): void {
    this.#epochs = epochs;
    for (const waiter of this.#waiters) if (this.#isNext(waiter)) hurry(waiter);
  }
}
