import { Emitter } from './emitter.js';
import { toError } from './errors.js';
import { Merger } from './merger.js';
import { type Change, type Person, Roster } from './roster.js';
import type { Session } from './session.js';
import type { Socket } from './socket.js';
import { tooManyWatches, type Watches } from './watch.js';
import type { CountEvent } from './wire.js';

/** A watch has the people of a room, or their number. `once` is the number for callers that must not get an earlier one. */
export type Kind = 'people' | 'count' | 'once';

interface RoomWatchEvents {
  /** The watch has caught up on a socket. */
  current: undefined;
  /** The people or their number have changed. */
  change: undefined;
  /** The number of people or of leases has changed. */
  count: CountEvent;
  join: Person;
  leave: Person;
  failed: Error;
}

/** The watches of rooms. All users of a room share one of each kind. */
export class RoomWatches {
  #session: Session;
  #watches: Watches;
  #shared = new Map<string, RoomWatch>();

  constructor(session: Session, watches: Watches) {
    this.#session = session;
    this.#watches = watches;
  }

  /** Throws if the room needs another watch, and the client has none left. */
  checkLimit(name: string, kind: Kind): void {
    if (this.#watches.full && !this.#shared.has(`${kind} ${name}`)) throw tooManyWatches();
  }

  /** Counts a user of a watch. Each needs one release. */
  acquire(name: string, kind: Kind): RoomWatch {
    const key = `${kind} ${name}`;
    const forget = () => this.#shared.get(key) === watch && this.#shared.delete(key);
    const watch: RoomWatch = this.#shared.get(key) ?? new RoomWatch(this.#session, this.#watches, name, kind, forget);

    this.#shared.set(key, watch);
    watch.users++;
    if (kind === 'once') queueMicrotask(forget); // its number may soon be on its way, and then lacks later writes
    return watch;
  }
}

/** One watch of a room, and the state that it has delivered. It ends with its last user. */
export class RoomWatch extends Emitter<RoomWatchEvents> {
  readonly roster = new Roster(() => this.#members[0]?.());
  count: CountEvent | undefined; // only without people
  /** The socket on which the watch has last caught up. */
  socket: Socket | undefined;
  users = 0;

  #watches: Watches;
  #name: string;
  #kind: Kind;
  #forget: () => void; // makes later users get another watch
  #members: (() => string | undefined)[] = []; // two while a membership replaces another
  #stop: (() => void) | undefined;

  constructor(session: Session, watches: Watches, name: string, kind: Kind, forget: () => void) {
    super(['current', 'change', 'count', 'join', 'leave', 'failed'], session.report);
    this.#watches = watches;
    this.#name = name;
    this.#kind = kind;
    this.#forget = forget;
  }

  /** Starts the watch unless it runs. With restart it starts over, so that its next state includes all earlier writes. */
  open({ restart = false } = {}): void {
    if (this.#stop && !restart) return;
    const waitsForQuota = this.socket !== undefined; // the node may still count the watch that this one replaces
    this.#stop?.();
    this.socket = undefined;

    const fail = (error: unknown) => {
      this.#forget();
      this.emit('failed', toError(error));
    };
    const onCurrent = (socket: Socket) => {
      this.socket = socket;
      this.emit('current', undefined);
    };
    const filter = { service: this.#name || undefined };
    let merger: Merger | undefined;
    this.#stop =
      this.#kind === 'people'
        ? this.#watches.start('people', filter, (event) => this.#announce(this.roster.apply(event.type === 'people' ? event : (merger ??= new Merger()).apply(event))), { fail, onCurrent, net: true })
        : this.#watches.start('count', filter, (event) => this.#applyCount(event), { fail, onCurrent, waitsForQuota });
  }

  release(): void {
    if (--this.users > 0) return;
    this.#forget();
    this.#stop?.();
  }

  /** Keeps the client's owner in the roster, also while its membership is being restored. The result ends that. */
  keep(owner: () => string | undefined): () => void {
    this.#members.push(owner);
    return () => {
      const former = this.#members.pop()?.();
      if (former) this.#announce(this.roster.show(former));
    };
  }

  #announce(changes: Change[]): void {
    for (const { before, after } of changes) {
      if (after && !before) this.emit('join', after);
      if (before && !after) this.emit('leave', before);
    }
    if (changes.length > 0) this.emit('change', undefined);
  }

  #applyCount(count: CountEvent): void {
    const before = this.count; // each socket begins with the current numbers
    this.count = count;

    if (count.owners !== before?.owners) this.emit('change', undefined);
    if (count.owners !== before?.owners || count.leases !== before.leases) this.emit('count', count);
  }
}
