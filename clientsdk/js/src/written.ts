import type { Grant, MetaPatch } from './wire.js';

/** Tells the cluster when each key of a membership's meta was written, so that a device that was away overwrites no later value. */
export class WriteTimes {
  #seq = 0;
  #keys: Map<string, { calledAt: number; at?: number }>; // at is the cluster's time

  constructor(meta: MetaPatch | undefined) {
    this.#keys = new Map(Object.keys(meta ?? {}).map((key) => [key, { calledAt: Date.now() }]));
  }

  /** Returns the member `written` of a request with this meta and these new writes, and a function for its response. */
  date(meta: MetaPatch | undefined, writes: { changes: { meta?: MetaPatch }; calledAt: number }[]) {
    const [keys, now] = [new Map(this.#keys), Date.now()];
    for (const { changes, calledAt } of writes) {
      for (const [key, value] of Object.entries(changes.meta ?? {})) {
        if (value === null) keys.delete(key);
        else keys.set(key, { calledAt });
      }
    }
    const sent = [...keys].filter(([key]) => meta?.[key] !== undefined);
    // Rounding must not move a write before one that had finished when it was called.
    const ages = sent.flatMap(([key, { at, calledAt }]) => (at ? [] : [[key, Math.max(0, now - calledAt - 1)] as const]));
    const at_ms = Object.fromEntries(sent.map(([key, { at }]) => [key, at]));
    const accept = ({ written_ms }: Grant) => {
      for (const [key, age] of ages) keys.set(key, { calledAt: now - age, at: written_ms && written_ms - age });
      this.#keys = keys;
    };
    return { written: meta && { seq: ++this.#seq, at_ms, age_ms: Object.fromEntries(ages) }, accept };
  }
}
