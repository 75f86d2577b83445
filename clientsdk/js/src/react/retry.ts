import { RollcallError } from '@rollcall/client';

const firstPause = 500;
const maxPause = 15_000; // each attempt may ask the application's backend for a ticket

/** Returns what stays the same when a failure repeats itself, on any node. */
export function codeOf(error: Error | undefined): string | undefined {
  return error instanceof RollcallError ? error.code : error?.message;
}

/** Repeats attempt, with growing pauses, until it resolves or the signal aborts. */
export async function retry(signal: AbortSignal, attempt: () => Promise<unknown>, onFailure: (error: Error) => void): Promise<void> {
  await Promise.resolve(); // strict mode undoes its first effects at once, and those must send nothing
  for (let failures = 0; !signal.aborted; failures++) {
    const began = Date.now();
    try {
      await attempt();
      return;
    } catch (error) {
      if (!signal.aborted) onFailure(error as Error);
    }
    if (Date.now() - began > maxPause) failures = 0;
    const pause = Math.min(maxPause, firstPause * 2 ** failures) * (0.5 + 0.5 * Math.random());
    await until(signal, (done) => {
      const timer = setTimeout(done, pause);
      return [() => clearTimeout(timer)];
    });
  }
}

/** Keeps the subscriptions that subscribe returns until the signal aborts or done is called. It rejects with done's error. */
export async function until(signal: AbortSignal, subscribe: (done: (error?: Error) => void) => (() => void)[]): Promise<void> {
  if (signal.aborted) return;
  const stops: (() => void)[] = [];
  await new Promise<void>((resolve, reject) => {
    const abort = () => resolve();
    signal.addEventListener('abort', abort);
    stops.push(() => signal.removeEventListener('abort', abort));
    stops.push(...subscribe((error) => (error ? reject(error) : resolve())));
  }).finally(() => stops.forEach((stop) => stop()));
}
