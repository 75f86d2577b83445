import type { Socket } from './socket.js';
import { after } from './time.js';

const step = 250; // time passes in steps, so a process that is too busy to read its socket does not blame the node
const probeAfter = 2000;
const minSilence = 1750; // after the probe
const maxSilence = 30_000;
const silentTrips = 3;
const slowestUplink = 2; // bytes per ms
const forgiveAfter = 60_000;

/** Notices a frozen node within 4 s, for a server with a view or another watch. A lease needs only its heartbeats, and browsers spare their radios. */
export class Watchdog {
  #hasWatches: () => boolean;
  #silence = minSilence;

  constructor(hasWatches: () => boolean) {
    this.#hasWatches = hasWatches;
  }

  /** Probes a socket when it is quiet, and drops it if it stays so. */
  guard(socket: Socket): void {
    let [age, quiet, progress] = [0, 0, socket.progress];
    let cancel: () => void;

    const check = () => {
      cancel = after(step, check);
      quiet = socket.progress === progress && this.#hasWatches() ? quiet + step : 0;
      progress = socket.progress;
      if ((age += step) === forgiveAfter) this.#silence = minSilence;

      if (quiet === probeAfter) socket.probe(Infinity).catch(() => undefined);
      if (quiet <= probeAfter) return;
      const upload = socket.unanswered / slowestUplink; // the probe may wait behind other requests
      if (quiet < probeAfter + Math.max(this.#silence, silentTrips * socket.roundTrip, upload)) return;

      // The link may be so slow that a TLS record takes this long, so the next socket gets more time.
      this.#silence = Math.min(2 * this.#silence, maxSilence);
      socket.drop(`no response for ${quiet} ms`);
    };
    cancel = after(step, check);
    void socket.ended.then(() => cancel());
  }
}
