import { call, Emitter, type Listener } from './emitter.js';
import { RollcallError, toError } from './errors.js';
import type { Message } from './inbox.js';
import { Lease } from './lease.js';
import { flagPrefix, type Person, Roster } from './roster.js';
import { send, type SendOptions, type Sent } from './send.js';
import type { Session } from './session.js';
import { after } from './time.js';
import type { Watches } from './watch.js';
import type { CountEvent, LeaseEvent, Meta, MetaPatch, Snapshot } from './wire.js';

export interface JoinOptions {
  /** With false the room has only `count`, which is much cheaper for a crowd. */
  people?: boolean;
}

export interface RoomEvents {
  /** `people` or `count` has changed. A new listener is also called once at the start. */
  change: readonly Person[];
  join: Person;
  leave: Person;
  message: Message;
  /** The client is out of the room for good. There is no reason after `leave` or `close`. */
  closed: Error | undefined;
}

/** What a room uses of its client. */
export interface RoomHost {
  session: Session;
  watches: Watches;
  device: Lease;
  owner: string;
}

const flagTTL = 10_000; // only matters if the client disappears: it clears a flag on time
const minFlagTime = 500; // a flag that is set again and again must not flood the event log

/** This client's membership of a room, and the people in it. */
export class Room extends Emitter<RoomEvents> {
  readonly name: string;
  /** @internal Resolves when the client is a member, and sees itself in the room. */
  readonly joined: Promise<void>;

  #host: RoomHost;
  #membership: Lease;
  #roster = new Roster();
  #count: number | undefined; // only without people
  #flags = new Map<string, { lease: Lease; cancel: () => void }>();
  #joining!: { resolve: () => void; reject: (reason: Error) => void };
  #stopWatch: (() => void) | undefined;
  #closed = false;

  /** @internal */
  constructor(host: RoomHost, name: string, meta: Meta | undefined, { people = true }: JoinOptions) {
    super(['change', 'join', 'leave', 'message', 'closed'], host.session.report);
    this.name = name;
    this.#host = host;
    this.joined = new Promise((resolve, reject) => (this.#joining = { resolve, reject }));
    this.#membership = new Lease(host.session, { service: name, meta }, { parent: host.device });
    this.#membership.on('closed', (reason) => this.close(reason));
    const fail = (error: unknown) => this.close(toError(error));
    this.#membership.registered
      .then(() => {
        if (this.#closed) return;
        this.#stopWatch = people
          ? host.watches.start('leases', { service: name }, (event) => this.#applyLeases(event), fail)
          : host.watches.start('count', { service: name }, (event) => this.#applyCount(event), fail);
      })
      .catch(fail);
  }

  /** One entry for each owner, sorted by owner. */
  get people(): readonly Person[] {
    return this.#roster.people;
  }

  /** The number of people. */
  get count(): number {
    return this.#count ?? this.people.length;
  }

  override on<Name extends keyof RoomEvents>(name: Name, listener: Listener<RoomEvents[Name]>): () => void {
    if (name === 'message') this.#host.device.inbox.deliver();
    if (name === 'change') {
      queueMicrotask(() => {
        const added = this.listeners('change').find((other) => other === listener);
        if (added && !this.#closed) call(added, this.people, this.#host.session.report);
      });
    }
    return super.on(name, listener);
  }

  /** Shows a flag until ms after the last call; 0 clears it. Repeated calls send nothing. */
  flag(name: string, ms: number): void {
    if (!(ms >= 0)) throw new TypeError('flag takes a duration in ms, or 0 to clear the flag');
    const { session, device } = this.#host;
    let lease = this.#flags.get(name)?.lease;
    this.#flags.get(name)?.cancel();
    if (ms === 0 || this.#closed) {
      this.#flags.delete(name);
      void lease?.stop();
      return;
    }
    if (!lease) {
      const spec = { service: this.name, tags: [flagPrefix + name], ttl_ms: flagTTL };
      lease = new Lease(session, spec, { parent: device });
      lease.registered.catch(() => undefined); // closed has the same reason
      lease.on('closed', (reason) => {
        if (reason && !this.#closed) session.report(reason);
      });
    }
    this.#flags.set(name, { lease, cancel: after(Math.max(ms, minFlagTime), () => this.flag(name, 0)) });
  }

  /** Merges changes into this client's meta; `null` removes a key. */
  update(meta: MetaPatch): Promise<void> {
    return this.#membership.update({ meta });
  }

  /** Sends a message to every device in the room, this one included. */
  send(body: unknown, options?: SendOptions): Promise<Sent> {
    return send(this.#host.session, this.#host.owner, { room: this.name }, body, options);
  }

  leave(): Promise<void> {
    return this.#membership.leave();
  }

  /** @internal */
  close(reason: Error | undefined): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#stopWatch?.();
    void this.#membership.stop();
    for (const name of this.#flags.keys()) this.flag(name, 0);
    this.#joining.reject(reason ?? new RollcallError('closed', `left the room ${this.name} while joining it`));
    this.emit('closed', reason instanceof RollcallError && reason.code === 'closed' ? undefined : reason);
  }

  #applyLeases(event: Snapshot | LeaseEvent): void {
    const changes = this.#roster.apply(event);
    if (this.#roster.has(this.#membership.id)) this.#joining.resolve();
    for (const [before, after] of changes) {
      if (after && !before) this.emit('join', after);
      if (before && !after) this.emit('leave', before);
    }
    if (changes.length > 0) this.emit('change', this.people);
  }

  #applyCount({ owners }: CountEvent): void {
    if (owners === this.#count) return;
    this.#count = owners;
    this.#joining.resolve();
    this.emit('change', this.people);
  }
}
