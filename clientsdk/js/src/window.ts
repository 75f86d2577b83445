/** A node stops reading a session whose requests in flight weigh 1,024. The rest of that is left to renewals, leaves and acks, which never wait. */
export const sessionWindow = 900;
export const writeWeight = 2; // a node counts 1, and 1 for each KiB
export const listWeight = 64;
/** A release takes effect in frame order, so few registrations may be ahead of it. */
export const lockWeight = 8;

/** Limits the weight of the requests in flight. Further ones wait in the order of their calls. */
export class Window {
  protected limit: number;
  protected inFlight = 0;
  #latency = 0; // a moving average, in ms
  #waiting: Set<() => void> | undefined;

  constructor(limit: number) {
    this.limit = limit;
  }

  get full(): boolean {
    return this.inFlight >= this.limit;
  }

  noteLatency(ms: number): void {
    this.#latency += (ms - this.#latency) / 8;
  }

  /**
   * Reports whether a caller that has waited since then would probably give up before the response. Under overload that goes for the head of
   * the queue all the time, so sending such requests would leave none that succeeds. Only the last quarter of a wait is at stake, because the
   * latency may stem from a stall that is over.
   */
  isTooLate(since: number, deadline: number): boolean {
    return deadline - performance.now() < Math.min(2 * this.#latency, (deadline - since) / 4);
  }

  /** Calls resume once, when there is free space and the earlier callers have had their turn. */
  whenFree(resume: () => void): void {
    (this.#waiting ??= new Set()).add(resume);
  }

  /** Calls send, which must not throw, in its turn. If signal aborts before that, the result never settles. */
  run<T>(weight: number, send: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    if (!this.full) return this.count(weight, send());

    return new Promise((resolve) => {
      const resume = () => resolve(this.run(weight, send));
      this.whenFree(resume);
      signal?.addEventListener('abort', () => this.#waiting?.delete(resume));
    });
  }

  /** Counts a request that has just been sent until its response settles. */
  count<T>(weight: number, response: Promise<T>): Promise<T> {
    const release = () => {
      this.inFlight -= weight;
      for (const resume of this.#waiting ?? []) {
        if (this.full) return;
        this.#waiting?.delete(resume);
        resume();
      }
    };
    this.inFlight += weight;
    response.then(release, release);
    return response;
  }
}
