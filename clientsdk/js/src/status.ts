import { call, type Listener } from './emitter.js';
import type { Lease } from './lease.js';
import type { Session } from './session.js';
import type { Watches } from './watch.js';
import type { LeaseEvent, LeaseInfo, Snapshot, Status } from './wire.js';

const statuses = ['online', 'away', 'busy', 'invisible'];

export function checkStatus(status: Status): void {
  if (!statuses.includes(status)) throw new TypeError(`${String(status)} is not a status: want ${statuses.join(', ')}`);
}

/** What one device says about its owner's status, and what the cluster makes of all devices. */
export class OwnStatus {
  #session: Session;
  #watches: Watches;
  #device: Lease;
  #seq = 0;
  #idle = false;
  #writes = 0; // of idle, without a response yet
  #shown: LeaseInfo | undefined;
  #listeners = new Set<() => void>();
  #watching = false;

  constructor(session: Session, watches: Watches, device: Lease) {
    this.#session = session;
    this.#watches = watches;
    this.#device = device;
  }

  choose(status: Status, at = Date.now()): Promise<void> {
    checkStatus(status);
    this.#seq = Math.max(this.#seq + 1, Date.now());
    return this.#device.want({ choice: { status, seq: this.#seq, at } });
  }

  setIdle(idle: boolean): void {
    if (idle === this.#idle || this.#session.closed) return;
    this.#idle = idle;
    this.#writeIdle();
  }

  watch(listener: Listener<Status>): () => void {
    let last: Status | undefined;
    const tell = () => {
      const status = this.#shown && (this.#shown.status ?? 'online');
      if (status && status !== last && this.#listeners.has(tell)) call(listener, (last = status), this.#session.report);
    };
    this.#watchDevice();
    this.#listeners.add(tell);
    queueMicrotask(tell);
    return () => void this.#listeners.delete(tell);
  }

  #writeIdle(): void {
    this.#writes++;
    this.#device
      .want({ idle: this.#idle })
      .finally(() => this.#writes--)
      .then(() => this.#watchDevice())
      .catch((error: unknown) => this.#session.closed ?? this.#session.report(error));
  }

  #watchDevice(): void {
    if (this.#watching) return;
    const receive = (event: Snapshot | LeaseEvent) => {
      this.#shown = event.type === 'snapshot' ? event.leases[0] : event.lease;
      // A node that was given up may still carry out an earlier request.
      if (this.#shown && this.#writes === 0 && (this.#shown.idle ?? false) !== this.#idle) this.#writeIdle();
      for (const tell of this.#listeners) tell();
    };
    this.#watches.start('leases', { id: this.#device.id }, receive, { net: true });
    this.#watching = true;
  }
}
