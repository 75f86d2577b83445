import { call, Emitter, type Listener } from './emitter.js';
import { hasCode, RollcallError } from './errors.js';
import type { Message } from './inbox.js';
import { Lease } from './lease.js';
import { type Membership, type RoomHost, View } from './membership.js';
import { flagPrefix, type Person } from './roster.js';
import type { Recipient, SendOptions, Sent } from './send.js';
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

/** @internal */
export type Host = RoomHost & { send(to: Recipient, body: unknown, options?: SendOptions): Promise<Sent> };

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

const flagTTL = 10_000; // only matters if the client disappears: it clears a flag on time
const minFlagTime = 500; // a flag that is set again and again must not flood the event log
const nobody: readonly Person[] = Object.freeze([]);

/** One join of a room, with its own listeners and flags. The client is a member until its last join ends. */
export class Room extends Emitter<RoomEvents> {
  readonly name: string;
  /** @internal Resolves when the client is a member, and sees itself in the room. */
  readonly joined: Promise<void>;
  /** @internal The caller of join has had the chance to add listeners. */
  handedOver = false;

  #host: Host;
  #membership: Membership | undefined; // none for an observer
  #view: View;
  #subscriptions: (() => void)[];
  #flags = new Map<string, { lease: Lease; cancel: () => void }>();
  #joining: { resolve: () => void; reject: (reason: Error) => void } | undefined; // until joined settles
  #missed: Missed | undefined = { reason: 'joined' }; // until a listener has got it
  #closed = false;
  #reason: Error | undefined;

  /** @internal */
  constructor(host: Host, name: string, { people = true }: JoinOptions, membership?: Membership) {
    super(['change', 'join', 'leave', 'message', 'missed', 'closed'], host.session.report);
    this.name = name;
    this.#host = host;
    this.#membership = membership;
    this.joined = new Promise((resolve, reject) => (this.#joining = { resolve, reject }));
    const view = (this.#view = membership?.acquire(people) ?? new View(host, name, people));
    if (view.ready) this.#noteJoined();
    this.#subscriptions = [
      membership?.lease.on('closed', (reason) => this.close(reason)) ??
        host.session.on('change', () => host.session.closed && this.close(host.session.closed)),
      view.on('failed', (reason) => this.close(reason)),
      view.on('ready', () => this.#noteJoined()),
      view.watch.on('join', (person) => this.#closed || this.emit('join', person)),
      view.watch.on('leave', (person) => this.#closed || this.emit('leave', person)),
      view.watch.on('change', () => !this.#closed && this.hasListeners('change') && this.emit('change', this.people)),
    ];
    if (!membership) return;
    this.#subscriptions.push(
      membership.lease.on('lost', () => this.miss('rejoined')),
      membership.lease.on('state', () => this.#announceMissed()),
    );
  }

  /** One entry for each owner, sorted by owner. It is empty once the room is closed. */
  get people(): readonly Person[] {
    return this.#closed ? nobody : this.#view.watch.roster.people;
  }

  /** The number of people, or 0 once the room is closed. */
  get count(): number {
    return this.#closed ? 0 : (this.#view.watch.count?.owners ?? this.people.length);
  }

  /** @internal The client was in the room, and is not back yet. */
  get restoring(): boolean {
    return this.#view.ready && !this.#view.current;
  }

  /** @internal */
  get refusal(): Error | undefined {
    return this.#membership?.lease.refusal;
  }

  override on<Name extends keyof RoomEvents>(name: Name, listener: Listener<RoomEvents[Name]>): () => void {
    if (name === 'message') this.#host.device?.inbox.deliver();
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
    return this.#host.send({ room: this.name }, body, options);
  }

  /** Ends this join. If it was the client's last one of the room, the client leaves. */
  async leave(): Promise<void> {
    this.close(undefined);
    const lease = this.#membership?.lease;
    if (lease?.state === 'disconnected') await lease.leave();
  }

  /** @internal */
  miss(reason: Missed['reason']): void {
    this.#missed ??= { reason };
    this.#announceMissed();
  }

  #noteJoined(): void {
    this.#joining?.resolve();
    this.#joining = undefined;
  }

  #closedError(): Error {
    return (this.#reason ??= new RollcallError('closed', `left the room ${this.name}: join it again`));
  }

  #announceMissed(): void {
    if (!this.hasListeners('missed')) return;
    queueMicrotask(() => {
      const missed = this.#missed;
      if (!missed || this.#closed || this.#membership?.lease.state !== 'connected' || this.listeners('missed').length === 0) return;
      this.#missed = undefined;
      this.emit('missed', missed);
    });
  }

  /** @internal Closes an initial room that a join has taken over. That is no failure, so joined does not reject. */
  retire(): void {
    this.#joining = undefined;
    this.close(undefined);
  }

  /** @internal */
  close(reason: Error | undefined): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#reason = reason;
    for (const unsubscribe of this.#subscriptions) unsubscribe();
    if (this.#membership) this.#membership.release(this.#view);
    else this.#view.stop();
    for (const name of this.#flags.keys()) this.flag(name, 0);
    this.#joining?.reject(this.#closedError());
    const failure = hasCode(reason, 'closed') ? undefined : reason;
    if (failure) this.emit('change', this.people);
    this.emit('closed', failure);
  }
}
