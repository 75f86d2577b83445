import { Abort, type Signal } from './abort.js';
import { splitAddress } from './address.js';
import { Desired, type Spec } from './desired.js';
import { call, Emitter, type Listener } from './emitter.js';
import { hasCode, isKick, RollcallError, toError } from './errors.js';
import { fields, hide } from './fields.js';
import { type FollowOptions, Follows, type Presence } from './follow.js';
import type { LeadOptions, Lock, NamedLock } from './holder.js';
import { withHostName } from './host.js';
import type { Message } from './inbox.js';
import { Lease } from './lease.js';
import { Locks } from './locks.js';
import { isNode } from './machine.js';
import { type ConnectOptions, type Settings, settingsFrom } from './options.js';
import { detectIdleness, followPage } from './page.js';
import { LeaseRecord, type State } from './record.js';
import { type Host, type InitialRoom, type JoinOptions, type Membership, Room } from './room.js';
import { type Kind, RoomWatches } from './roomwatch.js';
import { Outbox, type Recipient, type SendOptions, type Sent } from './send.js';
import { minGrace, Session } from './session.js';
import type { Socket } from './socket.js';
import { OwnStatus } from './status.js';
import { after, within } from './time.js';
import { View } from './view.js';
import { Watches } from './watch.js';
import { Watchdog } from './watchdog.js';
import { listWeight } from './window.js';
import { type CountEvent, type LeaseEvent, type LeaseInfo, type Meta, type Snapshot, type Status, uuid } from './wire.js';

export interface ClientEvents {
  state: State;
  /** Every message for this device. The listeners of its room, if any, get it first. */
  message: Message;
  /** A failure that no promise reports. Without a listener it goes to the console. */
  error: Error;
}

export interface Registration {
  /** The cluster generates one by default. */
  id?: string;
  service?: string;
  /** A host, or HOST:PORT. With a port but no host, Node.js uses the address from which it reaches the cluster, or the node's host if that is loopback. */
  address?: string;
  port?: number;
  tags?: string[];
  /** Node.js adds the name of its host as `rollcall_host`, unless the lease has a parent. */
  meta?: Meta;
  /** In ms; 10,000 by default. */
  ttl?: number;
  /** A lock with which the lease ends for good. By default the id then begins with the lock's, and the lease has no TTL of its own. */
  parent?: Pick<Lock, 'id' | 'epoch'>;
}

export interface ListFilter {
  service?: string;
  /** A lease must have all of these tags. */
  tag?: string | string[];
  prefix?: string;
  owner?: string;
}

export interface WatchFilter extends Omit<ListFilter, 'owner'> {
  id?: string | string[];
  owner?: string | string[];
}

export interface Count {
  people: number;
  leases: number;
}

const farewellTimeout = 2000; // for the last acks and leaves
const kickPauses = [0, 1100, 2000]; // before each new ticket; one from the second of the kick is refused too
const reloadTrips = 10; // round trips for the page, its ticket, the handshakes, the device and a join
const joinWait = 2000; // for how long after connect the messages of initial rooms wait for join
const maxLeft = 1000;
const pageSize = 1000;
const maxUnheard = 100; // messages that wait before those of rooms without a listener are dropped

/** Connects to any of the nodes, and registers a device if there is an owner. */
export async function connect(urls: string | URL | (string | URL)[], options: ConnectOptions = {}): Promise<Client> {
  const client = new Client(settingsFrom(urls, options));
  if (options.background) client.connectInBackground();
  else await client.connect();
  return client;
}

function closedError(): RollcallError {
  return new RollcallError('closed', 'the client is closed');
}

function needsOwner(method: string): TypeError {
  return new TypeError(`${method} needs an owner: pass getTicket or owner to connect`);
}

/** A connection to a cluster. `connect` returns one. */
export class Client extends Emitter<ClientEvents> {
  /** The person for whom the client acts, or undefined if it has neither a ticket nor the option `owner`. */
  declare readonly owner: string | undefined;
  /** The id of the device, if there is an owner. */
  declare readonly id: string | undefined;
  declare readonly state: State;

  /** @internal */
  static fields = fields<Client>({
    owner() { return this.#session.admission?.owner ?? this.#settings.owner; },
    id() { return this.#device?.id; },
    state() { return this.#state; },
  });

  /** @internal The registered services, until they are released. */
  readonly leases = new Set<Lease>();

  #settings: Settings;
  #session: Session;
  #watches: Watches;
  #host: Host;
  #follows: { owners?: Follows; status?: Follows } = {}; // by the view of their watches
  #outbox: Outbox;
  #device: Lease | undefined;
  #status: OwnStatus | undefined;
  #locks: Locks | undefined;
  #rooms = new Map<string, Membership>();
  #left: string[] = []; // the rooms that were left last
  #initial = new Map<string, { room: Room; meta: string; people: boolean; forget(): void }>(); // until join takes them over; meta is JSON
  #refusedMeta: Map<string, Meta | undefined> | undefined; // of initial rooms, until the first join
  #cancelJoinWait: (() => void) | undefined;
  #state: State = 'connecting';
  #ended = new Abort();
  #closing: Promise<void> | undefined;

  /** @internal */
  constructor(settings: Settings) {
    super(['state', 'message', 'error'], (error) => this.#report(error));
    Object.defineProperties(this, new.target.fields);
    hide<Client>(this, 'leases');
    this.#settings = settings;
    const isServer = settings.background ?? (isNode() && !settings.getTicket && !settings.owner);
    const watchdog = isServer ? new Watchdog(() => this.#watches.count > 0) : undefined;
    this.#session = new Session(settings, (error) => this.#report(error), watchdog);
    this.#watches = new Watches(this.#session);
    this.#host = { session: this.#session, watches: new RoomWatches(this.#watches), client: this, open: new Set(), onProgress: () => this.#updateState() };
    this.#outbox = new Outbox(this.#session, () => ![...this.#rooms.values()].some(({ lease }) => lease.isReturning));
    this.#session.on('retry', () => this.#outbox.changed.notify());
    this.#session.on('change', () => (this.closed ? this.#end(this.closed) : this.#updateState()));
    this.#session.on('push', (push) => push.op === 'missed' && push.to === this.id && this.#noteLoss(push.service, push.revision));
  }

  /** @internal Why the client has ended for good. */
  get closed(): Error | undefined {
    return this.#session.closed;
  }

  /** @internal */
  get socket(): Socket | undefined {
    return this.#session.socket;
  }

  override on<Name extends keyof ClientEvents>(name: Name, listener: Listener<ClientEvents[Name]>): () => void {
    if (name === 'message') this.#device?.inbox.deliver();
    return super.on(name, listener);
  }

  /** Enters a room. Each call returns its own Room, and the client stays until all of them have left. */
  async join(name: string, meta?: Meta, options: JoinOptions = {}): Promise<Room> {
    if (this.closed) throw this.closed;
    if (!name) throw new TypeError('join takes the name of a room');
    const device = this.#device;
    if (!device) throw needsOwner('join');
    const { people = true } = options;
    this.#host.watches.checkLimit(name, people ? 'people' : 'count'); // before others see the client come and go

    const room = await this.#openRoom('join', options, () => {
      const existing = this.#rooms.get(name);
      const membership = existing ?? this.#enter(device, name, meta ?? this.#refusedMeta?.get(name));
      this.#refusedMeta?.delete(name);

      const initial = this.#initial.get(name);
      initial?.forget();
      const room = initial?.people === people ? initial.room : new Room(this.#host, name, options, membership);
      if (room !== initial?.room) initial?.room.close(undefined);
      room.pending = true;
      return [room, existing && (!initial || initial.meta !== JSON.stringify(meta)) ? meta : undefined];
    });
    after(0, () => room.handOver());
    return room;
  }

  /** Shows the people of a room without appearing in it. Such a room has no messages, meta or flags. */
  async observe(name: string, options: JoinOptions = {}): Promise<Room> {
    if (this.closed) throw this.closed;
    if (!name) throw new TypeError('observe takes the name of a room');
    return this.#openRoom('observe', options, () => [new Room(this.#host, name, options)]);
  }

  /** Calls listener once for each owner, and then when one comes or goes. The result stops it. */
  follow(owners: Iterable<string>, listener: Listener<Presence>, options: FollowOptions = {}): () => void {
    const view = options.status ? 'status' : 'owners';
    return (this.#follows[view] ??= new Follows(this.#session, this.#watches, view)).add(owners, listener);
  }

  /** Chooses the person's status, for all devices and later visits. After a timeout the client keeps trying. */
  setStatus(status: Status): Promise<void> {
    return this.#session.limit('setStatus', () => this.#statusFor('setStatus').choose(status));
  }

  /** Says whether this device is unused. An online person is away while all devices are idle. */
  setIdle(idle: boolean): void {
    this.#statusFor('setIdle').setIdle(Boolean(idle));
  }

  /** Calls listener with the person's own status, and again when it changes. The result stops it. */
  watchStatus(listener: Listener<Status>): () => void {
    return this.#statusFor('watchStatus').watch(listener);
  }

  /** Resolves when the cluster has stored the message. Messages to one recipient are stored in the order of the calls. */
  send(to: Recipient, body: unknown, options?: SendOptions): Promise<Sent> {
    return this.#outbox.send(this.#session.tickets ? undefined : this.owner, to, body, options);
  }

  /** Registers an instance of a service, and keeps it alive until it leaves or the client closes. */
  async register(registration: Registration): Promise<Lease> {
    const lease = this.#addLease(registration);
    try {
      await this.#session.limit('register', () => lease.registered);
    } catch (error) {
      void lease.stop();
      throw error;
    }
    return this.#reportEnd(lease);
  }

  /** Registers an instance in the background, and keeps trying for as long as the cluster is unreachable. A refusal closes the lease, and is reported as an `error`. */
  start(registration: Registration): Lease {
    return this.#reportEnd(this.#addLease(registration, { waitsForQuota: true }));
  }

  #addLease({ ttl, parent, ...registration }: Registration, options?: { waitsForQuota: boolean }): Lease {
    if (this.closed) throw this.closed;
    if (parent && !(parent.id && parent.epoch)) throw new TypeError('parent must be the lock that lead passes to its function');
    const child = parent && { id: registration.id ?? `${parent.id}.${uuid().slice(-6)}`, parent: { id: parent.id, epoch: parent.epoch } };
    const spec: Spec = { ...splitAddress(registration), ...child, ttl_ms: ttl };
    if (!parent && !spec.owner && !this.#session.tickets) spec.meta = withHostName(spec.meta);

    const lease = new Lease(this.#session, spec, options);
    this.leases.add(lease);
    lease.on('closed', () => lease.stop().then(() => this.leases.delete(lease)));
    return lease;
  }

  #reportEnd(lease: Lease): Lease {
    lease.on('closed', (reason) => {
      if (reason && !this.closed) this.#report(reason);
    });
    return lease;
  }

  /**
   * Waits for a lock, calls run once, and releases the lock when run has ended. It settles like run, or rejects with `lock_lost` if the lock
   * was lost before that. When its signal aborts, run must end within the stop margin.
   */
  async lead<T>(name: string, run: (lock: NamedLock) => T, options: LeadOptions = {}): Promise<Awaited<T>> {
    if (this.closed || this.#closing) throw this.closed ?? closedError();
    if (this.#session.tickets) throw new RollcallError('forbidden', 'a ticket cannot take locks: connect with a token of the role service');
    options.signal?.throwIfAborted();
    if (!this.#locks?.usable) this.#locks = new Locks(this.#settings, this.#session.report);
    return this.#locks.lead(name, run, { ...options });
  }

  /** Returns all live leases that match, sorted by id. */
  async list(filter: ListFilter = {}): Promise<LeaseInfo[]> {
    const leases: LeaseInfo[] = [];
    let cursor: string | undefined;
    do {
      const request = { ...filter, op: 'list', limit: pageSize, cursor };
      const page = await this.#session.limit('list', (signal) =>
        this.#session.request<{ alive: LeaseInfo[]; next_cursor?: string }>(request, { signal, weight: listWeight }),
      );
      leases.push(...page.alive);
      cursor = page.next_cursor;
    } while (cursor);
    return leases;
  }

  /** Returns a local list of a service's instances at once, and loads it in the background. */
  view(service: string, { tag }: Pick<ListFilter, 'tag'> = {}): View {
    if (!service || typeof service !== 'string') throw new TypeError('view takes the name of a service');
    return new View(this.#session, this.#watches, { service, tag });
  }

  /** Calls listener with a snapshot, and then with each change. The result stops it. */
  watch(filter: WatchFilter, listener: Listener<Snapshot | LeaseEvent>): () => void {
    return this.#watches.start('leases', filter, listener);
  }

  /** Returns the numbers of a room or service, or of the whole namespace for ''. */
  count(room: string): Promise<Count>;
  /** Calls listener with the numbers, and again when they change. The result stops it. */
  count(room: string, listener: Listener<Count>): () => void;
  count(room: string, listener?: Listener<Count>): Promise<Count> | (() => void) {
    if (listener) return this.#watchCount(room, 'count', listener);
    let stop: (() => void) | undefined;
    const first = new Promise<Count>((resolve, reject) => {
      const stopWatch = this.#watchCount(room, 'once', resolve, reject);
      const off = this.#session.on('change', () => this.closed && reject(this.closed));
      stop = () => {
        stopWatch();
        off();
      };
    });
    return this.#session.limit('count', () => first).finally(() => stop?.());
  }

  /** Fetches a new ticket at once, for example because the user was invited to a room. */
  async refreshTicket(): Promise<void> {
    const { tickets } = this.#session;
    if (!tickets) throw new TypeError('refreshTicket needs the option getTicket');
    // A refusal of the new ticket leaves the old one valid, so it must not reach retry, which would reconnect.
    const attempt = (socket: Socket) =>
      tickets.refresh(socket).catch((error: unknown) => {
        if (!hasCode(error, 'unauthenticated')) throw error;
        return error;
      });
    const refused = await this.#session.limit('refreshTicket', (signal) => this.#session.retry(attempt, { signal }));
    if (refused) throw refused;
  }

  /** Disconnects for good. Registered services leave at once, the device after its grace period, and each lock when its function has ended. */
  close(): Promise<void> {
    const session = this.#session;
    const leases = [...this.leases, ...(this.#device ? [this.#device] : [])];
    session.stayAwake();
    return (this.#closing ??= Promise.resolve().then(async () => {
      const briefly = (tasks: unknown[]) => within<unknown>(farewellTimeout + 2 * session.roundTrip, Promise.allSettled(tasks), () => undefined);
      const farewells = leases.map((lease) => lease.inbox.close().then(() => (lease === this.#device ? undefined : lease.stop())));
      const unlocked = this.#locks && briefly([this.#locks.close(closedError())]);
      if (session.isOpen) await Promise.all([briefly(farewells), this.#outbox.flush(briefly)]);
      else if (this.#settings.background && session.admission) await briefly(farewells); // a stop during a failover is no death
      // A listener that has not finished may be waiting for this call, so its ack has to come afterwards.
      const { socket } = session;
      const late = socket ? leases.filter(({ inbox }) => inbox.busy).map((lease) => this.#finish(lease, socket)) : [];
      await session.close(closedError(), late.length > 0 ? briefly(late) : undefined);
      await unlocked;
    }));
  }

  /** Acknowledges the message of a listener that has outlasted the session, and releases the lease of a service. */
  async #finish(lease: Lease, socket: Socket): Promise<void> {
    await lease.inbox.finish(socket);
    if (lease !== this.#device) await socket.call({ op: 'leave', id: lease.id, epoch: lease.epoch });
  }

  /** @internal */
  async connect(): Promise<void> {
    const session = this.#session;
    const { signal, onRetry, idleAfter, grace } = this.#settings;
    const stopTelling = session.on('retry', (error) => onRetry?.(error));
    const arrive = async () => {
      const calledAt = Date.now();
      followPage(session, this.#ended);
      void session.run();
      const admitted = session.retry(() => Promise.resolve());
      // A slow handshake may be a queue at the node, so only a measured round trip raises the default grace.
      const maxTrip = grace === undefined ? minGrace / reloadTrips : Infinity;
      await (this.owner || session.tickets ? Promise.race([admitted, session.pipeline(maxTrip)]) : admitted);
      if (this.owner || session.early) await this.#registerDevice(calledAt);
    };
    try {
      await session.limit('connect', arrive, signal).finally(stopTelling);
    } catch (error) {
      await session.close(toError(error));
      throw (hasCode(error, 'timeout') && this.#device?.refusal) || error;
    }
    if (idleAfter < Infinity) detectIdleness(idleAfter, (idle) => this.#device && this.setIdle(idle), this.#ended);
    const stopExpecting = () => this.#initial.forEach(({ room }) => room.handOver());
    if (this.#initial.size > 0) this.#cancelJoinWait = after(joinWait + 2 * session.roundTrip, stopExpecting); // the last of those rooms cancels it
    this.#setState('connected');
  }

  /** @internal Connects without waiting. An outage is reported as one `error`, when every node has failed twice. */
  connectInBackground(): void {
    const session = this.#session;
    const { urls, onRetry } = this.#settings;
    let failures = 0;
    session.on('change', () => session.isOpen && (failures = 0));
    session.on('retry', onRetry ?? ((error) => !session.isOpen && ++failures === 2 * urls.length && this.#report(error)));
    void session.run();
    if (this.owner) this.#registerDevice(Date.now()).catch((error: unknown) => session.closed ?? this.#report(error));
  }

  #end(reason: Error): void {
    if (this.#ended.aborted) return;
    this.#ended.abort();
    void this.#locks?.close(reason);
    this.#updateState();
    for (const room of this.#host.open) room.close(reason);
    if (this.#state !== 'connecting' && !hasCode(reason, 'closed')) this.#report(reason); // a pending connect rejects instead
  }

  async #registerDevice(calledAt: number): Promise<void> {
    const { id, owner, meta, ttl, grace = Math.max(minGrace, Math.min(reloadTrips * this.#session.roundTrip, 20_000)), status } = this.#settings;
    const spec = { id, owner, meta, ttl_ms: ttl, leave_on_close_ms: grace };
    const device = (this.#device = new Lease(this.#session, spec, { route: this.#handlersFor.bind(this) }));
    device.inbox.onDrop = (name) => this.#joinsOf(name).forEach((room) => room.miss('dropped'));
    device.inbox.missingListener = (name) => this.#missingListener(name);
    device.on('state', this.#host.onProgress);
    device.on('closed', (reason) => reason && this.#session.close(reason));
    for (const room of this.#settings.rooms ?? []) this.#enterInitial(device, room);
    await Promise.all([device.registered, status && this.#statusFor('connect').choose(status, calledAt)]);
  }

  #enterInitial(device: Lease, { name, meta, people = true, signal }: InitialRoom): void {
    if (signal?.aborted || this.#rooms.has(name)) return;
    const room = new Room(this.#host, name, { people }, this.#enter(device, name, meta));
    room.joined.catch(() => undefined); // join tries again, and gets the reason

    const leave = () => room.close(undefined);
    signal?.addEventListener('abort', leave);
    const off = room.on('closed', (reason) => {
      forget();
      if (reason) (this.#refusedMeta ??= new Map()).set(name, meta);
    });
    const forget = () => {
      off();
      signal?.removeEventListener('abort', leave);
      this.#initial.delete(name);
      if (this.#initial.size === 0) this.#cancelJoinWait = void this.#cancelJoinWait?.();
    };
    this.#initial.set(name, { room, meta: JSON.stringify(meta ?? {}), people, forget });
  }

  #statusFor(method: string): OwnStatus {
    if (!this.#device) throw needsOwner(method);
    return (this.#status ??= new OwnStatus(this.#session, this.#watches, this.#device));
  }

  /** Waits until the room from create is ready and has the meta. After a kick it starts over with a new ticket. */
  async #openRoom(what: string, { signal }: JoinOptions, create: () => [Room, Meta?]): Promise<Room> {
    const session = this.#session;
    let room: Room | undefined;
    const attempt = async (abandoned: Signal, [pause, ...pauses] = kickPauses): Promise<Room> => {
      abandoned.throwIfAborted();
      let meta;
      [room, meta] = create();
      this.#host.open.add(room);
      try {
        await room.joined;
        if (meta) await room.update(meta);
        return room;
      } catch (error) {
        if (!isKick(error) || pause === undefined) throw error;
        room.close(toError(error));
        for (const end = Date.now() + pause; Date.now() < end && !session.closed; ) await session.pause(end - Date.now());
        await this.refreshTicket();
        return attempt(abandoned, pauses);
      }
    };
    try {
      return await session.limit(what, attempt, signal);
    } catch (error) {
      const refusal = what === 'join' && room && this.#rooms.get(room.name)?.lease.refusal;
      room?.close(toError(error));
      throw (hasCode(error, 'timeout') && refusal) || error;
    }
  }

  #enter(device: Lease, name: string, meta: Meta | undefined): Membership {
    const lease = new LeaseRecord(this.#session, new Desired({ service: name, meta }, { dated: true }), { parent: device });
    const membership = { device, lease, joins: new Set<Room>(), missedAt: 0 };
    this.#rooms.set(name, membership);

    lease.on('lost', () => membership.joins.forEach((room) => room.miss('rejoined')));
    lease.on('state', () => membership.joins.forEach((room) => room.onCurrent()));
    lease.on('closed', (reason) => {
      this.#rooms.delete(name);
      if (this.#left.push(name) > maxLeft) this.#left.shift();
      for (const room of membership.joins) room.close(reason);
    });
    return membership;
  }

  /** Tells a room, or all rooms, of a message that the cluster has dropped. Each socket repeats the latest loss. */
  #noteLoss(service: string | undefined, revision: number): void {
    for (const [name, entry] of this.#rooms) {
      if (name !== (service ?? name) || revision <= Math.max(entry.missedAt, entry.lease.epoch)) continue;
      entry.missedAt = revision;
      for (const room of entry.joins) room.miss('dropped');
    }
  }

  #joinsOf(name = ''): Room[] {
    return [...(this.#rooms.get(name)?.joins ?? [])];
  }

  #handlersFor(name: string | undefined, waiting: number, strict: boolean): Listener<Message>[] | undefined {
    const joins = this.#joinsOf(name);
    const crowded = name !== undefined && !strict && waiting > maxUnheard; // a page that only shows people must not fill its mailbox
    if (joins.some((room) => room.pending && !(crowded && this.#initial.has(room.name)))) return undefined;

    const handlers = [...joins.flatMap((room) => room.listeners('message')), ...this.listeners('message')];
    // A room that was left must not block the mailbox. One that an earlier client with this id has joined may be joined again.
    const drop = crowded || (name !== undefined && joins.length === 0 && (!strict || this.#left.includes(name)));
    return handlers.length > 0 || drop ? handlers : undefined;
  }

  #missingListener(name: string | undefined): string | undefined {
    const joins = this.#joinsOf(name);
    if (joins.some((room) => room.pending)) return undefined;
    return `add a listener with ${joins.length > 0 ? "room.on('message'), the option onMessage of useRoom, or " : ''}client.on('message')`;
  }

  #watchCount(room: string, kind: Kind, listener: Listener<Count>, fail = this.#session.report): () => void {
    if (this.closed) throw this.closed;
    let told: CountEvent | undefined;
    const onCurrent = () => {
      if (!watch.users.has(user) || !watch.count || watch.count === told) return;
      told = watch.count;
      call(listener, { people: told.owners, leases: told.leases }, this.#session.report);
    };
    const user = { onCurrent, onFailure: fail };
    const watch = this.#host.watches.acquire(room || '', kind, user);
    try {
      watch.open();
    } catch (error) {
      watch.release(user);
      throw error;
    }

    queueMicrotask(onCurrent); // the watch may have its numbers already
    return () => watch.release(user);
  }

  #updateState(): void {
    const { closed, suspended, isOpen } = this.#session;
    this.#outbox.changed.notify();
    if (this.#state === 'connecting' && !this.#settings.background) return; // connect reports the outcome
    if (closed || suspended) return this.#setState('disconnected');
    // Once connected, a single room that is being closed or renewed is no outage.
    const restored = this.#state === 'connected' || ![...this.#host.open].some((room) => room.restoring);
    if (isOpen && restored && (this.#device?.state ?? 'connected') === 'connected') this.#setState('connected');
    else if (this.#state !== 'connecting') this.#setState('reconnecting');
  }

  #setState(state: State): void {
    if (state !== this.#state) this.emit('state', (this.#state = state));
  }

  #report(thrown: unknown): void {
    const error = toError(thrown);
    const listeners = this.listeners('error');
    if (listeners.length === 0 && !hasCode(error, 'logged_out')) console.error('rollcall:', error);
    for (const listener of listeners) call(listener, error, console.error);
  }
}
