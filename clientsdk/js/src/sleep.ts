// Notices when the program has not run. All clients of a process share one timer, and a frame for any of them proves that the process runs.

import { after } from './time.js';

interface Sleeper {
  ms: number;
  onWake: (gap: number, unnoticed: number) => void;
}

const ticksPerSleep = 4;
const sleepers = new Set<Sleeper>();

let shortest = Infinity; // no sleeper has a smaller ms
let ranAt = 0;
let monotonicAt = 0;
let cancelTick: (() => void) | undefined;

/**
 * Calls onWake whenever the program has not run for more than ms, until the result is called. It gets the length of the gap, and the part
 * that the monotonic clock has missed, because the whole machine slept.
 */
export function watchSleep(ms: number, onWake: Sleeper['onWake']): () => void {
  const sleeper = { ms, onWake };
  noteAwake();
  sleepers.add(sleeper);
  if (ms < shortest) scheduleTick(ms);

  return () => {
    sleepers.delete(sleeper);
    if (sleepers.size === 0) scheduleTick(Infinity);
  };
}

/** Records that the program runs, and reports a gap that has just ended. */
export function noteAwake(): void {
  const now = Date.now();
  if (now === ranAt) return;

  const gap = now - ranAt;
  const monotonic = performance.now();
  const unnoticed = gap - (monotonic - monotonicAt);
  ranAt = now;
  monotonicAt = monotonic;

  if (gap <= shortest) return;
  for (const { ms, onWake } of sleepers) if (gap > ms) onWake(gap, unnoticed);
}

function scheduleTick(ms: number): void {
  cancelTick?.();
  shortest = ms;
  cancelTick = after(ms / ticksPerSleep, () => {
    scheduleTick(ms);
    noteAwake();
  });
}
