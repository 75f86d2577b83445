// The events of a browser. Without one, these functions do nothing.

import type { Session } from './session.js';
import { after } from './time.js';

const inputs = ['pointerdown', 'pointermove', 'keydown', 'wheel'];

/** Tells the session what happens to the page and its network, until signal aborts. */
export function followPage(session: Session, signal: AbortSignal): void {
  if (typeof addEventListener === 'undefined') return;
  for (const name of ['online', 'offline']) addEventListener(name, () => session.checkNetwork(), { signal });
  if (typeof document === 'undefined') return;
  addEventListener('pagehide', () => session.suspend(), { signal });
  addEventListener('pageshow', () => session.resume(), { signal });
  document.addEventListener('resume', () => session.wake(), { signal });
  document.addEventListener('visibilitychange', () => document.hidden || session.wake(), { signal });
}

/** Reports the page as idle after ms without input, and as active at the next one. Showing the page counts as input. */
export function detectIdleness(ms: number, setIdle: (idle: boolean) => void, signal: AbortSignal): void {
  if (typeof document === 'undefined' || typeof addEventListener === 'undefined' || signal.aborted) return;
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
