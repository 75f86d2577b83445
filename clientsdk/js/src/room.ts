import { Desired } from './desired.js';
import { call, Emitter, type Listener } from './emitter.js';
import { hasCode, RollcallError, toError } from './errors.js';
import { fields, hide } from './fields.js';
import type { Message } from './inbox.js';
import type { Lease } from './lease.js';
import { LeaseRecord } from './record.js';
import type { RoomWatch, RoomWatches } from './roomwatch.js';
import type { Change, Person } from './roster.js';
import type { Recipient, SendOptions, Sent } from './send.js';
import type { Session } from './session.js';
import { after } from './time.js';
import type { Meta, MetaPatch } from './wire.js';

export interface JoinOptions {
  /** With false the room has only `count`, which is much cheaper for a crowd. */
  people?: boolean;
  /** Cancels the pending call, which rejects with the signal's reason. It has no effect afterwards. */
  signal?: AbortSignal;
}

/** A room that `connect` enters together with the device. */
export interface InitialRoom extends JoinOptions {
  name: string;
  meta?: Meta;
  /** Leaves the room, unless `join` has taken it over. */
  signal?: AbortSignal;
}

export interface Missed {
  /** `joined`: this join is new, as after a reload. `rejoined`: the membership had ended. `dropped`: a message for this device was lost. */
  reason: 'joined' | 'rejoined' | 'dropped';
}

/** @internal What rooms use of their client. */
export interface Host {
  session: Session;
  watches: RoomWatches;
  /** A ticket's owner is known before the first response or event. */
  client: { owner: string | undefined; send(to: Recipient, body: unknown, options?: SendOptions): Promise<Sent> };
  /** The rooms that `join` and `observe` have opened. */
  open: Set<Room>;
  /** Called when a room may have become current, or has closed. */
  onProgress: () => void;
}

/** @internal A device's place in a room, which all joins of that room share. It ends with the last of them. */
export interface Membership {
  device: Lease;
  lease: LeaseRecord;
  joins: Set<Room>;
  /** The revision of the latest loss of a message. */
  missedAt: number;
}

export interface RoomEvents {
  /** `people` or `count` has changed. A new listener is also called once at the start. */
  change: readonly Person[];
  join: Person;
  leave: Person;
  message: Message;
  /** Messages may have been missed, and later ones will arrive: fetch the history now. The event waits for the first listener. */
  missed: Missed;
  /** This join has ended for good. There is no reason after `leave` or `close`. */
  closed: Error | undefined;
}

const flagPrefix = 'flag:';
const flagTTL = 10_000; // only matters if the client disappears: it clears a flag on time
const minFlagTime = 500; // a flag that is set again and again must not flood the event log
const nobody: readonly Person[] = Object.freeze([]);

/** One join of a room, with its own listeners and flags. The client is a member until its last join ends. */
export class Room extends Emitter<RoomEvents> {
  readonly name: string;
  /** One entry for each owner, sorted by owner. It is empty once the room is closed. */
  declare readonly people: readonly Person[];
  /** The number of people, or 0 once the room is closed. */
  declare readonly count: number;

  /** @internal */
  static fields = fields<Room>({
    people() { return this.#closed ? nobody : this.#watch.roster.people; },
    count() { return this.#closed ? 0 : (this.#watch.count?.owners ?? this.people.length); },
  });

  /** @internal Resolves when the client is a member, and sees itself in the room. */
  readonly joined: Promise<void>;
  /** @internal Its messages wait, because the application has not had the chance to add listeners yet. */
  pending = true;

  #host: Host;
  #membership: Membership | undefined; // none for an observer
  #watch: RoomWatch;
  #opened: boolean; // the watch shows the state since the registration
  #ready: boolean; // the first state has arrived; a list of people includes this client
  #flags: Map<string, { lease: LeaseRecord; cancel: () => void }> | undefined;
  #joining: { resolve: () => void; reject: (reason: Error) => void } | undefined; // until joined settles
  #missed: Missed | undefined = { reason: 'joined' }; // until a listener has got it
  #closed = false;
  #reason: Error | undefined;

  /** @internal */
  constructor(host: Host, name: string, { people = true }: JoinOptions, membership?: Membership) {
    super(['change', 'join', 'leave', 'message', 'missed', 'closed'], host.session.report);
    Object.defineProperties(this, new.target.fields);
    hide<Room>(this, 'joined', 'pending');
    this.name = name;
    this.#host = host;
    this.#membership = membership;
    this.joined = new Promise((resolve, reject) => (this.#joining = { resolve, reject }));
    this.#watch = host.watches.acquire(name, people ? 'people' : 'count', this);

    // A later call gets the last known state at once.
    this.#opened = this.#anyJoin((join) => join.#opened);
    this.#ready = membership ? this.#anyJoin((join) => join.#ready) : this.#watch.socket !== undefined;
    if (this.#ready) this.#noteJoined();
    membership?.joins.add(this);

    // A list shows when it includes this client, so its watch need not wait for the registration. A count has to begin after it.
    (people ? Promise.resolve() : this.#registered()).then(() => this.#open()).catch((error: unknown) => this.onFailure(toError(error)));
  }

  /** @internal The client was in the room, and is not back yet. */
  get restoring(): boolean {
    return this.#ready && !this.#current;
  }

  /** @internal */
  get member(): string | undefined {
    return this.#membership && this.#host.client.owner;
  }

  override on<Name extends keyof RoomEvents>(name: Name, listener: Listener<RoomEvents[Name]>): () => void {
    if (name === 'message') this.#membership?.device.inbox.deliver();
    if (name === 'change') {
      queueMicrotask(() => {
        const added = this.listeners('change').find((other) => other === listener);
        if (added && !this.#closed) call(added, this.people, this.#host.session.report);
      });
    }
    const off = super.on(name, listener);
    if (name === 'missed') this.#announceMissed();
    return off;
  }

  /** Shows a flag until ms after the last call; 0 clears it. Repeated calls send nothing. */
  flag(name: string, ms: number): void {
    if (!(ms >= 0)) throw new TypeError('flag takes a duration in ms, or 0 to clear the flag');
    if (!this.#membership) throw new TypeError('an observer has no flags: join the room');
    const { session } = this.#host;
    const flag = this.#flags?.get(name);
    flag?.cancel();
    let lease = flag?.lease;
    if (ms === 0 || this.#closed) {
      this.#flags?.delete(name);
      void lease?.stop();
      return;
    }
    if (!lease) {
      const spec = { service: this.name, tags: [flagPrefix + name], ttl_ms: flagTTL };
      lease = new LeaseRecord(session, new Desired(spec), { parent: this.#membership.device });
      lease.on('closed', (reason) => {
        if (reason && !this.#closed) session.report(reason);
      });
    }
    (this.#flags ??= new Map()).set(name, { lease, cancel: after(Math.max(ms, minFlagTime), () => this.flag(name, 0)) });
  }

  /** Merges changes into this client's meta; `null` removes a key. */
  async update(meta: MetaPatch): Promise<void> {
    if (this.#closed) throw this.#closedError();
    if (!this.#membership) throw new TypeError('an observer has no meta: join the room');
    await this.#membership.lease.update({ meta }).catch((error: unknown) => {
      throw hasCode(error, 'closed') && this.#closed ? this.#closedError() : error;
    });
  }

  /** Sends a message to every device in the room, this one included. */
  async send(body: unknown, options?: SendOptions): Promise<Sent> {
    if (this.#closed) throw this.#closedError();
    return this.#host.client.send({ room: this.name }, body, options);
  }

  /** Ends this join. If it was the client's last one of the room, the client leaves. */
  async leave(): Promise<void> {
    this.close(undefined);
    const lease = this.#membership?.lease;
    if (lease?.state === 'disconnected') await lease.leave();
  }

  /** @internal */
  handOver(): void {
    this.pending = false;
    this.#membership?.device.inbox.deliver();
  }

  /** @internal */
  miss(reason: Missed['reason']): void {
    this.#missed ??= { reason };
    this.#announceMissed();
  }

  /** @internal Is also called when the state of the membership changes. */
  onCurrent(): void {
    this.#host.onProgress();
    if (!this.#ready && this.#current) this.#noteJoined();
    this.#announceMissed();
  }

  /** @internal */
  onChange(changes: Change[]): void {
    for (const { before, after } of changes) {
      if (after && !before && !this.#closed) this.emit('join', after);
      if (before && !after && !this.#closed) this.emit('leave', before);
    }
    if (!this.#closed && this.hasListeners('change')) this.emit('change', this.people);
  }

  /** @internal A refused registration closes the room, and explains more than a refused watch. */
  onFailure(error: Error): void {
    void this.#registered().then(() => this.close(error));
  }

  /** The watch follows the cluster, and shows a member's own lease. */
  get #current(): boolean {
    const lease = this.#membership?.lease;
    const { socket, roster } = this.#watch;
    if (!this.#opened || !socket || socket.reason) return false;
    return !lease || (lease.state === 'connected' && (this.#watch.kind !== 'people' || roster.revision >= lease.epoch));
  }

  #registered(): Promise<void> {
    return Promise.resolve(this.#membership?.lease.registered).catch(() => undefined);
  }

  /** Tests the joins of this membership that share this watch. */
  #anyJoin(test: (join: Room) => boolean): boolean {
    return [...(this.#membership?.joins ?? [])].some((join) => join.#watch === this.#watch && test(join));
  }

  #open(): void {
    if (this.#closed) return;
    this.#watch.open({ restart: this.#membership && this.#watch.kind === 'count' && !this.#anyJoin((join) => join.#opened) });
    this.#opened = true;
    this.onCurrent();
  }

  #noteJoined(): void {
    this.#ready = true;
    this.#joining?.resolve();
    this.#joining = undefined;
  }

  #closedError(): Error {
    return (this.#reason ??= new RollcallError('closed', `left the room ${this.name}: join it again`));
  }

  #announceMissed(): void {
    if (!this.#missed || !this.hasListeners('missed')) return;
    queueMicrotask(() => {
      const missed = this.#missed;
      if (!missed || this.#closed || this.#membership?.lease.state !== 'connected' || !this.hasListeners('missed')) return;
      this.#missed = undefined;
      this.emit('missed', missed);
    });
  }

  /** @internal */
  close(reason: Error | undefined): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#reason = reason;

    const membership = this.#membership;
    membership?.joins.delete(this);
    if (membership?.joins.size === 0) void membership.lease.stop();
    membership?.device.inbox.deliver();
    this.#watch.release(this);
    for (const name of this.#flags?.keys() ?? []) this.flag(name, 0);

    this.#joining?.reject(this.#closedError());
    const failure = hasCode(reason, 'closed') ? undefined : reason;
    if (failure) this.emit('change', this.people);
    this.#host.open.delete(this);
    this.#host.onProgress();
    this.emit('closed', failure);
  }
}
