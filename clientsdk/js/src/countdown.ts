const allowedTrips = 1.5;

/** The time that is left to renew a lease, or to renew a lock before its stop margin. "Renewals" in docs/reference/clients.md has the schedule. */
export class Countdown {
  #validFor = 0;
  #endsAt = 0;
  #roundTrip = 0;
  #parts: number;

  /** No delay is cut below the time that a renewal gains, divided by parts. */
  constructor(parts: number) {
    this.#parts = parts;
  }

  /** Takes a renewal that was sent age ms ago, and counts for validFor ms since then. The node has delayed it on purpose for waited ms. */
  restart(age: number, validFor: number, waited = 0): void {
    this.#validFor = validFor;
    this.#endsAt = performance.now() - age + validFor;
    this.#roundTrip = age - waited;
  }

  /** Cuts a timeout or a pause to a third of the time that is left, but leaves a slow link the time that it usually takes. */
  shorten(ms: number, parts = this.#parts): number {
    const left = this.#endsAt - performance.now();
    if (left <= 0) return ms;

    const shortest = Math.max(this.#validFor / parts, allowedTrips * this.#roundTrip);
    return Math.min(ms, Math.ceil(Math.max(left / 3, shortest)));
  }
}

/** For a lock, and for a handshake that gets no response. */
export const fineParts = 50;
/** For a lease. Each of its tries opens a connection while the cluster has no leader, and no lease expires then. */
export const coarseParts = 12;
