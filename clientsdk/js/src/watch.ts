import { Abort, type Signal } from './abort.js';
import { copy, extend } from './copy.js';
import { call, type Listener } from './emitter.js';
import { hasCode } from './errors.js';
import type { Session } from './session.js';
import type { Socket } from './socket.js';
import { backoff } from './time.js';
import type { CountEvent, LeaseEvent, LeaseInfo, OwnersEvent, PeopleEvent, PersonChange, Snapshot, WatchEvent } from './wire.js';

interface Views {
  leases: Snapshot | LeaseEvent;
  owners: OwnersEvent;
  status: OwnersEvent;
  count: CountEvent;
  people: PeopleEvent;
}

interface WatchOptions {
  /** Called if the watch ends without being stopped. */
  fail?: (error: unknown) => void;
  /** After a long gap, start over with a snapshot instead of replaying the events. */
  net?: boolean;
  /** Called when the watch has resumed on a socket, and after each event. */
  onCurrent?: (socket: Socket, event?: WatchEvent) => void;
  /** Called when an attempt has failed. */
  onBreak?: (error: unknown) => void;
  /** Keep trying if the quota of watches refuses even the first attempt. */
  waitsForQuota?: boolean;
}

const maxWatches = 100; // of a session

export function tooManyWatches(): RangeError {
  return new RangeError(`a client has at most ${maxWatches} rooms, follows, counts and watches: stop those that it no longer needs`);
}

/** The watches of a client. Each continues on the next socket after its last revision. */
export class Watches {
  count = 0;

  #session: Session;

  constructor(session: Session) {
    this.#session = session;
  }

  /** How many more watches can start. */
  get free(): number {
    return maxWatches - this.count;
  }

  get full(): boolean {
    return this.free === 0;
  }

  /** Starts a watch, and returns a function that stops it. */
  start<View extends keyof Views>(view: View, filter: object, listener: Listener<Views[View]>, options: WatchOptions = {}): () => void {
    if (this.#session.closed) throw this.#session.closed;
    if (this.full) throw tooManyWatches();
    this.count++;
    const signal = new Abort();
    signal.addEventListener('abort', () => this.count--);
    const deliver = (event: WatchEvent) => call(listener, event as Views[View], this.#session.report);
    this.#run(extend(copy(filter), { view }), deliver, signal, options).catch((error: unknown) => {
      if (signal.aborted || this.#session.closed) return;
      signal.abort();
      (options.fail ?? this.#session.report)(error);
    });
    return () => signal.abort();
  }

  async #run(query: { view: keyof Views }, deliver: (event: WatchEvent) => void, signal: Signal, { net, onCurrent, onBreak, waitsForQuota }: WatchOptions): Promise<void> {
    let after: number | undefined; // undefined until a snapshot is complete, and for counts
    let failures = 0;
    let last: Socket | undefined; // on which the watch has worked
    const attempt = (socket: Socket): Promise<void> => {
      if (net && last && Date.now() - last.heardAt > this.#session.longGap) after = undefined;
      const current = (event?: WatchEvent) => {
        last = socket;
        onCurrent?.(socket, event);
      };
      const leases: LeaseInfo[] = [];
      const people: PersonChange[] = [];
      const began = Date.now();
      let outdated = false;
      const receive = (event: WatchEvent, stop: () => void) => {
        // The events that have waited for a blocked program are history.
        outdated ||= Boolean(net) && began < socket.resumedAt && Date.now() < socket.resumedAt + this.#session.longGap;
        if (outdated) after = undefined;
        if (outdated || signal.aborted) return stop();
        if (event.type === 'snapshot') {
          leases.push(...event.leases);
          if (event.more) return;
          event = { type: 'snapshot', revision: event.revision, leases: leases.splice(0) };
        } else if (event.type === 'people' && event.snapshot) {
          people.push(...event.people);
          if (event.more) return;
          event = { ...event, people: people.splice(0) };
        }
        failures = 0;
        if (query.view !== 'count') after = event.revision;
        if (event.type !== 'bookmark') deliver(event);
        current(event);
      };
      const resumes = after !== undefined && query.view !== 'people'; // people always begin with a snapshot, which is at least that new
      const again = () => (signal.aborted ? undefined : attempt(socket));
      return socket.watch(extend(query, { after }), receive, signal, resumes ? () => current() : undefined).then(again, (error: unknown) => {
        onBreak?.(error);
        throw error;
      });
    };
    for (;;) {
      try {
        return await this.#session.retry(attempt, { signal });
      } catch (error) {
        if (hasCode(error, 'compacted')) after = undefined;
        else if (!hasCode(error, 'quota_exceeded') || !(last || waitsForQuota)) throw error;
        // Otherwise the quota may still count this watch on a socket that has died.
        await this.#session.pause(backoff(failures++));
      }
    }
  }
}
