// The events of a browser. Without one, these functions do nothing.

import type { Signal } from './abort.js';
import type { Session } from './session.js';
import { after } from './time.js';

const inputs = ['pointerdown', 'pointermove', 'keydown', 'wheel'];

/** Returns a real signal, which addEventListener needs. */
function toAbortSignal(stop: Signal): AbortSignal {
  const controller = new AbortController();
  stop.addEventListener('abort', () => controller.abort());
  return controller.signal;
}

/** Tells the session what happens to the page and its network, until stop aborts. */
export function followPage(session: Session, stop: Signal): void {
  if (typeof addEventListener === 'undefined') return;
  const signal = toAbortSignal(stop);
  for (const name of ['online', 'offline']) addEventListener(name, () => session.checkNetwork(), { signal });
  if (typeof document === 'undefined') return;
  addEventListener('pagehide', () => session.suspend(), { signal });
  addEventListener('pageshow', () => session.resume(), { signal });
  document.addEventListener('resume', () => session.wake(), { signal });
  document.addEventListener('visibilitychange', () => document.hidden || session.wake(), { signal });
}

/** Reports the page as idle after ms without input, and as active at the next one. Showing the page counts as input. */
export function detectIdleness(ms: number, setIdle: (idle: boolean) => void, stop: Signal): void {
  if (typeof document === 'undefined' || typeof addEventListener === 'undefined' || stop.aborted) return;
  const signal = toAbortSignal(stop);
  let cancel = after(ms, () => setIdle(true));
  const onInput = () => {
    if (document.hidden) return;
    cancel();
    cancel = after(ms, () => setIdle(true));
    setIdle(false);
  };
  for (const name of inputs) addEventListener(name, onInput, { signal, capture: true, passive: true });
  document.addEventListener('visibilitychange', onInput, { signal });
  signal.addEventListener('abort', () => cancel());
}
