export const defaultTimeout = 30_000;
const maxDelay = 2 ** 31 - 1; // setTimeout fires at once for more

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
  if (ms > maxDelay) return () => undefined;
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

/** Settles like promise, or after ms like late. */
export function within<T>(ms: number, promise: Promise<T>, late: () => T): Promise<T> {
  let cancel: () => void;
  const expired = new Promise<void>((resolve) => (cancel = after(ms, resolve)));
  return Promise.race([promise, expired.then(late)]).finally(() => cancel());
}

/** Settles like promise, or rejects with the reason of signal. */
export function unlessAborted<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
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
  #waiters = new Set<() => void>();

  /** Resolves at the next notify, or after ms. */
  wait(ms = Infinity): Promise<void> {
    return new Promise((resolve) => {
      const wake = () => {
        cancel();
        this.#waiters.delete(wake);
        resolve();
      };
      const cancel = after(ms, wake);
      this.#waiters.add(wake);
    });
  }

  notify(): void {
    for (const wake of this.#waiters) wake();
  }
}
