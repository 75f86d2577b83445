import { clockCheck, type Contender, released } from './contender.js';
import { RollcallError, toError } from './errors.js';
import { stopwatch } from './machine.js';
import { describe } from './reason.js';
import { unlessAborted, within } from './time.js';
import type { Meta } from './wire.js';

export interface LeadOptions {
  /** How long a crashed holder blocks the lock, in ms; the cluster's 10,000 by default. */
  ttl?: number;
  /** How many may hold the lock at once; 1 by default. */
  limit?: number;
  /** How long the function has to stop before the lease can expire, in ms; a quarter of the TTL by default, and at most half. */
  stopMargin?: number;
  /** How long to wait for the lock, in ms; forever by default. With 0 the caller does not join the queue. */
  wait?: number;
  /** After this many ms the lock is lost, and no longer renewed. */
  maxHold?: number;
  /** Keeps the lock for at least this many ms, but not beyond `close`. `lead` waits for that, unless `signal` aborts. */
  minHold?: number;
  /** Runs before each renewal of the holder, and prevents it by returning false, throwing or taking a quarter of the TTL. */
  health?: () => unknown;
  /** Marks a lock for one request or order. It has no metrics, and the death of its holders gives one warning per host, which ends by itself. */
  perRequest?: boolean;
  /** With false, an exception of the function is no death: the lock is released as after a return. It is true by default, except with `perRequest`. */
  reportErrors?: boolean;
  /** Ends the wait, or tells the function to stop. */
  signal?: AbortSignal;
  address?: string;
  port?: number;
  meta?: Meta;
}

export interface Lock {
  /** The id of the holder's lease. */
  readonly id: string;
  /** The fencing token: a safe integer above the epochs of all earlier holders. */
  readonly epoch: number;
  /** Aborts when the function must stop. */
  readonly signal: AbortSignal;
  /** The opposite of `signal.aborted`. Each read consults the clock, so do not destructure it. */
  readonly held: boolean;
}

/** What `lead` passes to its function. A Lock that a program builds itself, as in a test, needs no name. */
export interface NamedLock extends Lock {
  readonly name: string;
}

/** A health check has thrown. The message is for this process, and the reason for the cluster. */
class HealthError extends Error {
  readonly reason: string;

  constructor(cause: unknown) {
    super(`the health check failed: ${toError(cause).message}`, { cause });
    this.reason = `the health check failed: ${describe(cause)}`;
  }
}

/** Runs the function of a contender that has its turn, tells it when to stop, and leaves when it has ended. */
export async function hold<T>(name: string, lease: Contender, run: (lock: NamedLock) => T, options: LeadOptions, closed: AbortSignal): Promise<Awaited<T>> {
  const { stopMargin } = lease;
  const { minHold = 0, maxHold = Infinity, health, reportErrors = !options.perRequest, signal: cancel } = options;
  const heldFor = stopwatch();
  const stop = new AbortController();
  let running = true;
  let lost: RollcallError | undefined;
  let unwell: Error | undefined; // while the health check is pending or has failed
  let failure: Error | undefined; // ends the renewals for good

  /** Aborts the signal if the holder must stop, and returns the ms until it must. */
  const check = () => {
    if (!running) return 0;
    const [valid, allowed] = [lease.ttl - stopMargin - lease.age(), maxHold - heldFor()];
    if (allowed <= 0) failure ??= new Error(`it was held for the maxHold of ${maxHold} ms`);
    if (valid <= 0) failure ??= unwell;
    let cause = lease.ended ?? failure ?? (closed.reason as Error | undefined);
    if (valid <= 0) cause ??= new Error(`no renewal was acknowledged for ${lease.ttl - stopMargin} ms`);
    if (cause) stop.abort((lost ??= new RollcallError('lock_lost', `the lock ${name} of ${lease.id} is lost: ${cause.message}`, { cause })));
    else if (cancel?.aborted) stop.abort(cancel.reason);
    return Math.min(valid, allowed);
  };
  const guard = async () => {
    for (let left = check(); running && !lost; left = check()) await lease.changed.wait(Math.min(left, clockCheck));
  };
  lease.mayRenew = async () => {
    check();
    if (health && !failure) {
      if (!lost) unwell ??= new Error('the health check hangs');
      unwell = await examine(health, lease.ttl / 4);
      check();
    }
    return !failure && !unwell;
  };
  const leave = async () => {
    while (!lost && !lease.ended && !closed.aborted && heldFor() < minHold) {
      lease.mayRenew = () => Promise.resolve(true); // no work is left that could hang
      await lease.changed.wait(minHold - heldFor());
    }
    lease.leave(failure instanceof HealthError ? failure.reason : failure?.message);
  };

  const signal = checkedSignal(stop.signal, check);
  void guard();
  try {
    signal.throwIfAborted();
    const result = await run({ name, id: lease.id, epoch: lease.epoch, signal, get held() { return !signal.aborted; } });
    check();
    if (lost) throw lost;
    return result;
  } catch (error) {
    check();
    if (signal.aborted && (error === signal.reason || toError(error).name === 'AbortError')) throw lost ?? error;
    if (reportErrors) failure ??= new Error(describe(error));
    if (!lost) throw error;
    throw new RollcallError('lock_lost', `${lost.message}; the function failed: ${toError(error).message}`, { cause: error });
  } finally {
    running = false;
    stop.abort(released);
    await unlessAborted(leave(), cancel).catch(() => undefined); // it continues in the background
  }
}

/** Runs a health check for at most ms, and returns its failure. */
async function examine(health: () => unknown, ms: number): Promise<Error | undefined> {
  try {
    const outcome = Promise.resolve(health()).then((result) => (result === false ? new Error('the health check returned false') : undefined));
    return await within(ms, outcome, () => new Error('the health check hangs'));
  } catch (cause) {
    return new HealthError(cause);
  }
}

/** Makes a signal call check before each read, so that it is right even if no timer could run. */
function checkedSignal(signal: AbortSignal, check: () => void): AbortSignal {
  let checking = false; // an abort may read the signal
  const read = (name: string): unknown => {
    if (!checking) {
      checking = true;
      check();
      checking = false;
    }
    return Reflect.get(AbortSignal.prototype, name, signal);
  };
  const throwIfAborted = () => {
    if (signal.aborted) throw signal.reason;
  };
  return Object.defineProperties(signal, { aborted: { get: () => read('aborted') }, reason: { get: () => read('reason') }, throwIfAborted: { value: throwIfAborted } });
}
