import { toError } from './errors.js';
import { type Change, Roster } from './roster.js';
import type { Socket } from './socket.js';
import { tooManyWatches, type Watches } from './watch.js';
import type { CountEvent } from './wire.js';

/** A watch has the people of a room, or their number. `once` is the number for callers that must not get an earlier one. */
export type Kind = 'people' | 'count' | 'once';

/** A room, or a listener of a count. */
export interface WatchUser {
  /** The owner who stays in the roster, also while the client restores its membership. */
  readonly member?: string;
  /** The watch has caught up on a socket. */
  onCurrent(): void;
  /** The people have changed, or without changes their number. */
  onChange?(changes: Change[]): void;
  onFailure(error: Error): void;
}

/** The watches of rooms. All users of a room share one of each kind. */
export class RoomWatches {
  #watches: Watches;
  #shared = new Map<string, RoomWatch>();

  constructor(watches: Watches) {
    this.#watches = watches;
  }

  /** Throws if the room needs another watch, and the client has none left. */
  checkLimit(name: string, kind: Kind): void {
    if (this.#watches.full && !this.#shared.has(`${kind} ${name}`)) throw tooManyWatches();
  }

  /** Adds a user to a watch. Each needs one release. */
  acquire(name: string, kind: Kind, user: WatchUser): RoomWatch {
    const key = `${kind} ${name}`;
    const forget = () => this.#shared.get(key) === watch && this.#shared.delete(key);
    const watch: RoomWatch = this.#shared.get(key) ?? new RoomWatch(this.#watches, name, kind, forget);

    this.#shared.set(key, watch);
    watch.users.add(user);
    if (kind === 'once') queueMicrotask(forget); // its number may soon be on its way, and then lacks later writes
    return watch;
  }
}

/** One watch of a room, and the state that it has delivered. It ends with its last user. */
export class RoomWatch {
  readonly kind: Kind;
  readonly users = new Set<WatchUser>();
  readonly roster = new Roster(this.users);
  count: CountEvent | undefined; // only without people
  /** The socket on which the watch has last caught up. */
  socket: Socket | undefined;

  #watches: Watches;
  #name: string;
  #forget: () => void; // makes later users get another watch
  #stop: (() => void) | undefined;

  constructor(watches: Watches, name: string, kind: Kind, forget: () => void) {
    this.#watches = watches;
    this.#name = name;
    this.kind = kind;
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
      for (const user of [...this.users]) user.onFailure(toError(error));
    };
    const onCurrent = (socket: Socket) => {
      this.socket = socket;
      for (const user of [...this.users]) user.onCurrent();
    };
    const filter = { service: this.#name || undefined };
    this.#stop =
      this.kind === 'people'
        ? this.#watches.start('people', filter, (event) => this.#announce(this.roster.apply(event)), { fail, onCurrent, net: true })
        : this.#watches.start('count', filter, (event) => this.#applyCount(event), { fail, onCurrent, waitsForQuota });
  }

  release(user: WatchUser): void {
    if (!this.users.delete(user)) return;
    this.#announce(this.roster.prune());
    if (this.users.size > 0) return;

    this.#forget();
    this.#stop?.();
  }

  #announce(changes: Change[], changed = changes.length > 0): void {
    if (changed) for (const user of [...this.users]) user.onChange?.(changes);
  }

  #applyCount(count: CountEvent): void {
    const before = this.count; // each socket begins with the current numbers
    if (count.owners === before?.owners && count.leases === before.leases) return;
    this.count = count;
    this.#announce([], count.owners !== before?.owners);
  }
}
