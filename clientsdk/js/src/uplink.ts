import { Window } from './window.js';

const initialLimit = 16_384;
const minLimit = 2048;
const maxQueueing = 1000; // how long messages may delay a heartbeat, in ms
const maxGrowth = 4; // per round trip, because a slow link may pass a few packets at once
const idleAfter = 5000; // the link may have changed since
const envelope = 160; // the bytes of a frame besides the message's body
const discountedEnvelope = 20; // lets 500 short messages share the first round trip

/**
 * Limits the bytes of messages in flight on one socket to what the link carries in a round trip plus maxQueueing.
 * A heartbeat cannot overtake them once the socket has them.
 */
export class Uplink extends Window {
  #envelope = discountedEnvelope; // until the link has proved slow
  #shortestTrip = Infinity;
  #usedAt = performance.now();

  constructor() {
    super(initialLimit);
  }

  /** Counts a message that has just been sent until its response settles. roundTrip is the socket's, or 0 if it has none yet. */
  track(bodyLength: number, response: Promise<unknown>, roundTrip: number): void {
    const sentAt = performance.now();
    if (this.inFlight === 0 && sentAt - this.#usedAt > idleAfter) this.limit = Math.min(this.limit, initialLimit);
    if (roundTrip > 0) this.#shortestTrip = Math.min(this.#shortestTrip, roundTrip);

    const size = bodyLength + this.#envelope;
    const carried = this.inFlight + size;
    const end = () => (this.#usedAt = performance.now());
    response.then(() => this.#adjust(carried, end() - sentAt), end);
    void this.count(size, response);
  }

  /** Learns that the link has carried so many bytes within ms. For example, 16 KB in 2 s make the limit about 8 KB. */
  #adjust(bytes: number, ms: number): void {
    this.#shortestTrip = Math.min(this.#shortestTrip, ms);
    const ratio = (this.#shortestTrip + maxQueueing) / ms;

    if (ratio >= 1) {
      this.limit = Math.max(this.limit, bytes * Math.min(ratio, maxGrowth));
    } else if (bytes > minLimit) {
      // With fewer bytes, the delay was more likely the node's.
      this.limit = Math.max(minLimit, bytes * ratio);
      this.#envelope = envelope;
    }
  }
}
