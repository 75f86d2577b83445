import type { Signal } from './abort.js';

export const defaultTimeout = 30_000;
const lateBy = 20; // a timer that is this late may have overtaken frames
const maxDelay = 2 ** 31 - 1; // setTimeout fires at once for more

const doNothing = () => undefined;

/** Calls f after the event loop has had a turn. Unlike a timer, a message is not throttled in a hidden tab. */
export function inNewTask(f: () => void): void {
  if (typeof MessageChannel === 'undefined') return void setTimeout(f, 0);

  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {
    port1.close();
    f();
  };
  port2.postMessage(null);
}

/** Calls f after ms, which may be Infinity. The result cancels the call. */
export function after(ms: number, f: () => void): () => void {
  if (ms > maxDelay) return doNothing;
  if (typeof document === 'undefined') {
    const timer = setTimeout(f, ms);
    return () => clearTimeout(timer);
  }

  let cancelled = false;
  const timer = setTimeout(() => {
    if (typeof document === 'undefined' || !document.hidden) return f();
    // In a hidden tab, a chain of timers that set one another runs only once a minute.
    // A timer that is set in a message handler begins a new chain.
    inNewTask(() => cancelled || f());
  }, ms);
  return () => {
    cancelled = true;
    clearTimeout(timer);
  };
}

/** Returns into how many steps to divide a wait. A hidden tab runs one timer per second. */
export function stepsOf(wanted: number): number {
  return typeof document !== 'undefined' && document.hidden ? 1 : wanted;
}

/**
 * Like after, for a deadline that a frame may meet. A late event loop runs its timers before it reads its sockets, so a late call waits for
 * one more turn. With several steps, a block of any length uses up only one of them.
 */
export function deadline(ms: number, f: () => void, steps = 1): () => void {
  const step = ms / stepsOf(steps);
  let left = stepsOf(steps);
  let due = performance.now() + step;

  const next = () => {
    const now = performance.now();
    if (--left > 0) cancel = after(step, next);
    else if (now > due + lateBy) cancel = after(lateBy, f);
    else f();
    due = now + step;
  };
  let cancel = after(step, next);
  return () => cancel();
}

/** Settles like promise, or after ms like late. */
export function within<T>(ms: number, promise: Promise<T>, late: () => T): Promise<T> {
  return new Promise((resolve) => {
    const cancel = deadline(ms, () => resolve(Promise.resolve().then(late)));
    const settle = () => {
      cancel();
      resolve(promise);
    };
    promise.then(settle, settle);
  });
}

/** Settles like promise, or rejects with the reason of signal. */
export function unlessAborted<T>(promise: Promise<T>, signal: Signal | undefined): Promise<T> {
  if (!signal) return promise;
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason as Error);
    if (signal.aborted) abort();
    signal.addEventListener('abort', abort);
    void promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort));
  });
}

/** Returns the pause after a number of failures in a row: exponential, with jitter. */
export function backoff(failures: number, max = 5000): number {
  return Math.min(max, 100 * 2 ** failures) * (0.25 + 0.75 * Math.random());
}

/** Lets loops wait for a change. A loop checks its condition before each wait. */
export class Notifier {
  #waiters: Set<() => void> | undefined;

  /** Resolves at the next notify, or after ms. */
  wait(ms = Infinity): Promise<void> {
    return new Promise((resolve) => {
      const wake = () => {
        cancel();
        this.#waiters?.delete(wake);
        resolve();
      };
      const cancel = after(ms, wake);
      (this.#waiters ??= new Set()).add(wake);
    });
  }

  notify(): void {
    for (const wake of this.#waiters ?? []) wake();
    this.#waiters = undefined;
  }
}
