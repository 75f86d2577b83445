import { after } from './time.js';

export const defaultTTL = 10_000;
const maxAge = 24 * 3_600_000;
const maxPending = 100_000;
const maxUngranted = 10_000; // the first ones of an outage are the most likely to have reached a leader
const minPause = 100;
const maxPause = 5000;

/**
 * Bounds a session's efforts to release its leases. A lease does not age while the cluster is away, so a release must outlast the outage and
 * arrive soon after it. Otherwise the lease expires, which counts as a death.
 */
export class Releases {
  #pending = 0;
  #ttls = new Map<number, number>(); // the number of leases with each TTL

  /** The longest pause between two attempts that lets every expected lease be renewed or released in time. */
  get maxPause(): number {
    let pause = maxPause;
    for (const ttl of this.#ttls.keys()) pause = Math.min(pause, ttl / 5);
    return Math.max(pause, minPause);
  }

  /** Counts a lease towards maxPause until the result is called. */
  expect(ttl: number): () => void {
    const ttls = this.#ttls;
    ttls.set(ttl, (ttls.get(ttl) ?? 0) + 1);
    return () => {
      const others = (ttls.get(ttl) ?? 1) - 1;
      if (others > 0) ttls.set(ttl, others);
      else ttls.delete(ttl);
    };
  }

  /** Counts a release until the result is called, and aborts overdue when it should be given up. Beyond the limit it gets one TTL. */
  begin(ttl: number, granted: boolean, overdue: { abort(): void }): () => void {
    const fits = this.#pending++ < (granted ? maxPending : maxUngranted);
    const cancel = after(fits ? maxAge : ttl, () => overdue.abort());
    return () => {
      cancel();
      this.#pending--;
    };
  }
}
