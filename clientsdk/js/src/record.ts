import { Abort, type Signal } from './abort.js';
import { lacksHost, splitAddress, withOwnHost } from './address.js';
import { extend } from './copy.js';
import { coarseParts, Countdown } from './countdown.js';
import type { Changes, Desired, LeaseUpdate } from './desired.js';
import { Emitter } from './emitter.js';
import { hasCode, isGone, isOwnerFull, RollcallError, toError } from './errors.js';
import { fields } from './fields.js';
import type { Message } from './inbox.js';
import { Join } from './join.js';
import { fitReason } from './reason.js';
import { defaultTTL } from './releases.js';
import { type Session, silenceFor } from './session.js';
import type { Socket } from './socket.js';
import { after, backoff, unlessAborted } from './time.js';
import { writeWeight } from './window.js';
import { type EndRecord, type Grant, uuid } from './wire.js';

export type State = 'disconnected' | 'connecting' | 'connected' | 'reconnecting';

export interface LeaveOptions {
  failed?: boolean;
  /** With `failed`: why. The end record keeps the first 256 bytes of a text, and the type and place of an error. */
  reason?: string | Error;
}

const maxQuotaPause = 2000; // between the registrations of an owner with too many leases
const waitsPerTTL = 30; // a node delays a background heartbeat by at most TTL / waitsPerTTL,
const longestWait = 528; // and by at most so many ms

/** @internal Ends a lease, as failed if there is a reason. */
export async function release(session: Session, { id, epoch }: { id: string; epoch: number }, reason?: string, signal?: Signal): Promise<void> {
  const failure = reason === undefined ? {} : { failed: true, reason };
  await session.request({ op: 'leave', id, epoch, ...failure }, { signal });
}

/** Returns for how many ms a node may delay a routine heartbeat. */
function maxWaitOf({ ttl_ms }: Grant): number {
  return Math.min(ttl_ms / waitsPerTTL, longestWait);
}

export interface LeaseEvents {
  state: State;
  message: Message;
  /** The lease has ended without a leave. The end record is missing if the cluster no longer has it. */
  lost: EndRecord | undefined;
  /** The client no longer keeps the lease: after a leave or its parent's end (without a reason), a takeover or a refusal. */
  closed: Error | undefined;
}

/**
 * What the client wants of one lease, and what the cluster has granted. It runs only while the two differ, or while a heartbeat is due.
 * A membership or a flag is just such a record in its device, which passes on the news of the session.
 */
export class LeaseRecord extends Emitter<LeaseEvents> {
  declare readonly id: string;
  /** The epoch of the latest grant, which can serve as a fencing token. */
  declare readonly epoch: number;
  declare readonly state: State;

  /** @internal */
  static fields = fields<LeaseRecord>({
    id() { return this.#id; },
    epoch() { return this.#epoch; },
    state() { return this.#state; },
  });

  /** @internal Settles with the outcome of the first registration. */
  readonly registered: Promise<void>;
  /** @internal Why the registration is still being tried. */
  refusal: Error | undefined;
  /** @internal The reason of a leave as failed. */
  failure: string | undefined;

  #session: Session;
  #desired: Desired;
  #parent: LeaseRecord | undefined;
  #waitsForQuota: boolean; // even before its first grant
  #children: Set<LeaseRecord> | undefined; // until they are released
  #lastChild = 0;
  #id = '';
  #epoch = 0;
  #grant: Grant | undefined; // the last response, while the lease is believed to be alive
  #askedAt = 0; // when the request of that response was sent, by the monotonic clock
  #countdown = new Countdown(coarseParts);
  #due: 'routine' | 'urgent' | undefined; // a heartbeat; only a routine one may wait in the node
  #cancelTimer: (() => void) | undefined; // of the next heartbeat
  #renewedOn: Socket | undefined; // the socket of the last heartbeat if that succeeded, or the only one that has carried the registration
  #state: State = 'connecting';
  #closing = new Abort();
  #overdue = new Abort(); // ends the attempts to release the lease
  #endRelease: (() => void) | undefined;
  #reason: Error | undefined;
  #writing = false;
  #registering: Promise<void> | undefined; // its own request, or its device's join
  #evicted: RollcallError | undefined; // of a membership, until the client knows why
  #idle = true;
  #task: Promise<void> | undefined; // the latest run of catchUp

  /** @internal */
  constructor(session: Session, desired: Desired, { parent, waitsForQuota = false }: { parent?: LeaseRecord; waitsForQuota?: boolean }) {
    super(['state', 'message', 'lost', 'closed'], session.report);
    Object.defineProperties(this, new.target.fields);
    this.#session = session;
    this.#desired = desired;
    this.#parent = parent;
    this.#waitsForQuota = waitsForQuota;
    this.registered = this.#whenGranted().then(() => undefined);
    this.registered.catch(() => undefined); // closed has the reason

    if (!parent) return;
    (parent.#children ??= new Set()).add(this);
    this.sessionChanged();
  }

  /** @internal The lease is believed to be alive. */
  get isGranted(): boolean {
    return this.#grant !== undefined;
  }

  /** @internal The lease is being restored, and neither it nor its parent is refused. */
  get isReturning(): boolean {
    return this.#state === 'reconnecting' && !this.refusal && !this.#parent?.refusal;
  }

  /** Changes the lease. The changes also apply when it is registered again. After a timeout the client keeps trying. */
  update(changes: LeaseUpdate): Promise<void> {
    return this.#session.limit('update', (signal) =>
      this.want(splitAddress(changes)).catch((error: unknown) => {
        if (signal.aborted && !this.#closed) this.#session.report(error);
        throw error;
      }),
    );
  }

  /** @internal Changes the lease, however long that takes. */
  want(changes: Changes): Promise<void> {
    const settled = this.#desired.add(changes);
    if (!this.#writing) void this.#write();
    return settled;
  }

  /** Ends the lease; with `failed` its end counts as a death. After a timeout the client keeps trying. */
  async leave({ failed = false, reason = '' }: LeaveOptions = {}): Promise<void> {
    if (failed) this.failure ??= fitReason(reason);
    await this.#session.limit('leave', () => this.stop());
  }

  /** @internal Ends the lease, and waits until it is released or the client has given up. It never rejects. */
  async stop(): Promise<void> {
    this.#close(undefined);
    await this.#task;
  }

  /** @internal Follows the session, and starts the first registration. */
  sessionChanged(): void {
    const { closed, outlet, socket, early } = this.#session;
    if (closed) this.#close(closed);
    else if (!socket) this.#confirm(false);
    // A proxy may have closed the last socket in the client's name, and only a new seq cancels that leave.
    // Only the socket that renewed a lease last hears of its end. So a child without a TTL needs this heartbeat, too.
    else if (socket !== early) this.#due = 'urgent';

    if (outlet) this.#sync();
    for (const child of this.#children ?? []) child.sessionChanged();
  }

  /** @internal Sends a heartbeat at once. */
  check(due: 'routine' | 'urgent' = 'urgent'): void {
    this.#due = due;
    this.#sync();
  }

  /** @internal Takes the end of an epoch, if it is this lease's or a child's. */
  lose(epoch: number, record: EndRecord | undefined, replaced: boolean): void {
    if (this.#grant?.epoch !== epoch) return this.#children?.forEach((child) => child.lose(epoch, record, replaced));
    this.#grant = undefined;
    if (this.#closed) return;
    for (const child of this.#children ?? []) child.lose(child.#epoch, undefined, false);
    this.emit('lost', record);
    // Two holders of one id would take it from each other for ever.
    if (replaced && !this.#parent) return this.#close(new RollcallError('superseded', `another client has registered the id ${this.#id}`));
    // A device comes back after an eviction, as it would after a reload.
    if (record?.cause === 'evicted' && !record.with_parent && !this.#isDevice) {
      this.#evicted = new RollcallError('evicted', `an operator has evicted the lease ${this.#id}`);
      if (!this.#isMembership || !this.#session.tickets) return this.#close(this.#evicted);
    }
    this.#confirm(false);
    this.#sync();
  }

  get #closed(): boolean {
    return this.#closing.aborted;
  }

  get #isMembership(): boolean {
    return this.#parent !== undefined && !this.#desired.spec.ttl_ms;
  }

  get #isDevice(): boolean {
    return this.#desired.spec.leave_on_close_ms !== undefined;
  }

  /** Starts the requests that the lease needs now. If some are under way, they go on to those. */
  #sync(): void {
    if (!this.#idle) return;
    this.#idle = false;
    this.#cancelTimer?.();
    this.#task = this.#catchUp();
  }

  async #catchUp(): Promise<void> {
    const session = this.#session;
    const parent = this.#parent;
    try {
      for (let failures = 0; !this.#closed; ) {
        if (this.#evicted) throw await this.#explain(this.#evicted);
        const mayRegister = session.outlet && !this.#registering && (!parent || parent.#grant);
        if (this.#grant ? !this.#due : !mayRegister) return this.#rest();

        try {
          await (this.#grant ? this.#renew(this.#grant) : this.#register());
          failures = 0;
        } catch (error) {
          if (isGone(error)) {
            if (parent) parent.check();
            else if (error.problem?.field === 'parent') {
              this.#close(this.#epoch === 0 ? error : undefined);
              break;
            }
          } else if (this.#epoch === 0 && !this.#waitsForQuota) {
            if (!isOwnerFull(error) || !(this.#isMembership || this.#isDevice)) throw error;
          } else if (hasCode(error, 'quota_exceeded')) session.report(error);
          else throw error;
          if (hasCode(error, 'quota_exceeded')) session.emit('retry', (this.refusal = error));
          await session.pause(backoff(failures++, this.refusal && this.#epoch === 0 ? maxQuotaPause : undefined));
        }
      }
    } catch (error) {
      this.#close(toError(error));
    }

    if (this.#registering) await this.#registering.catch(() => undefined);
    await this.#release(); // after a failure too: a child would last as long as its parent
    this.#endRelease?.();
    if (parent) parent.#children?.delete(this);
  }

  /** Ends a run of catchUp, and schedules the next heartbeat. */
  #rest(): void {
    this.#idle = true;
    if (!this.#grant || this.#isMembership) return;

    const { ttl_ms, expires_in_ms, heartbeat_every_ms } = this.#grant;
    // A heartbeat that may wait in the node is sent earlier by as much.
    const maxWait = maxWaitOf(this.#grant);
    // A repeated request extends nothing, so its response may show less than the whole TTL.
    const used = ttl_ms - expires_in_ms;
    // A busy process reads the response late, and the lease has aged meanwhile.
    const unread = performance.now() - this.#askedAt - maxWait - heartbeat_every_ms / 10;
    const delay = Math.max(heartbeat_every_ms / 10, heartbeat_every_ms - Math.max(used, unread) - maxWait);
    const lateAt = Date.now() + delay + maxWait;
    this.#cancelTimer = after(delay, () => this.check(Date.now() > lateAt ? 'urgent' : 'routine'));
  }

  /** Adds the kick or ban behind an eviction, if any. The end record lacks it, because the whole room sees that. */
  async #explain(evicted: RollcallError): Promise<RollcallError> {
    const refused = await this.#session.socket?.call({ op: 'list', service: this.#desired.spec.service, limit: 1 }).catch((error: unknown) => error);
    return hasCode(refused, 'forbidden') ? new RollcallError('evicted', refused.message, { problem: refused.problem }) : evicted;
  }

  async #register(): Promise<void> {
    const parent = this.#parent && this.#parent.#grant;
    const request = {
      op: 'register',
      id: this.#parent ? `${this.#parent.id}.${++this.#parent.#lastChild}` : this.#id || this.#desired.spec.id,
      parent: parent ? { id: parent.id, epoch: parent.epoch } : this.#desired.spec.parent,
      idempotency_key: uuid(),
      // The cluster drains the new lease if an operator had drained the last one. People are not drained.
      continues: this.#parent || this.#isDevice ? undefined : this.#epoch || undefined,
    };
    this.#due = undefined; // a reconnect during the request sets it again
    const join = new Join();
    const members: LeaseRecord[] = [];
    let attempts = 0;
    this.#registering = this.#session.retry(async (socket) => {
      members.push(...this.#addMemberships(join));
      // A leave does not abort a request that was sent: only its response says which epoch has to be released.
      if (this.#closed && attempts === 0) return;
      const repeated = attempts++ > 0;
      this.#askedAt = performance.now();
      const accept = (grant: Grant) => this.#accept(grant, repeated ? undefined : socket);
      const send = (spec: object) => join.send(socket, extend(spec, request), repeated, accept);
      await this.#desired.register((spec) => send(lacksHost(spec) ? withOwnHost(spec, socket) : spec), repeated);
    }, { signal: this.#overdue, weight: writeWeight });
    try {
      await this.#registering;
    } finally {
      for (const lease of [this, ...members]) lease.#registering = undefined;
    }
    if (this.#desired.draining) await this.#session.request({ op: 'update', id: this.#id, epoch: this.#epoch, state: 'draining' }, { signal: this.#closing });
    this.#confirm(true);
    for (const member of members) member.#confirm(true);
    for (const child of this.#children ?? []) child.#sync();
  }

  /** Adds the memberships that wait for this device to its registration, and returns them. */
  #addMemberships(join: Join): LeaseRecord[] {
    const waiting = [...(this.#children ?? [])].filter((child) => child.#isMembership && !(child.#grant || child.#registering || child.#evicted || child.#closed));
    for (const child of waiting) {
      child.#registering = this.#registering;
      child.#due = undefined;
      join.members.push({ suffix: `.${++this.#lastChild}`, desired: child.#desired, wanted: () => !child.#closed, accept: (grant) => child.#accept(grant) });
    }
    return waiting;
  }

  #accept(grant: Grant, onlySocket?: Socket): void {
    this.#renewedOn = onlySocket;
    this.refusal = undefined;
    this.#takeGrant(grant);
    this.#id = grant.id;
    this.#epoch = grant.epoch;
  }

  #takeGrant(grant: Grant): void {
    this.#grant = grant;
    if (this.#isMembership || this.#closed) return;
    this.#countdown.restart(performance.now() - this.#askedAt, grant.expires_in_ms, grant.waited_ms);
    this.#session.countdowns.add(this.#countdown);
  }

  async #renew(grant: Grant): Promise<void> {
    const { id, epoch, ttl_ms } = grant;
    // The first heartbeat on a new socket never waits: it may have to cancel a leave on close.
    const routineOn = this.#due === 'routine' ? this.#renewedOn : undefined;
    this.#due = undefined;
    this.#renewedOn = undefined;
    let retries = 0;
    const request = { op: 'heartbeat', id, epoch, seq: grant.seq + 1 };
    const attempt = async (socket: Socket) => {
      const routine = socket === routineOn && retries === 0;
      const maxWait = routine ? maxWaitOf(grant) : 0;
      const usual = silenceFor(ttl_ms);
      const hurried = routine ? usual : this.#countdown.shorten(usual);
      const silence = this.#parent ? undefined : hurried;
      this.#askedAt = performance.now();
      const renewed = await socket.call<Grant>(extend(request, { background: routine || undefined }), { silence, maxWait });
      this.#renewedOn = socket;
      return renewed;
    };
    const onRetry = () => {
      if (this.#grant === grant) this.#confirm(false);
      if (++retries % 4 === 0 && !this.#parent) this.#session.socket?.drop('the node refuses heartbeats');
    };
    try {
      const signal = this.#closing; // a leave must not wait for the response
      const renewed = await unlessAborted(this.#session.retry(attempt, { signal, onRetry }), signal);
      if (this.#grant !== grant) return;
      this.#takeGrant(renewed);
      this.#confirm(true);
    } catch (error) {
      if (isGone(error)) return this.lose(epoch, error.problem?.certificate, error.code === 'superseded');
      if (this.#closed) return;
      if (!hasCode(error, 'stale_sequence')) throw error;
      grant.seq = error.problem?.current_seq ?? grant.seq + 1;
      this.#due = 'urgent';
    }
  }

  async #release(): Promise<void> {
    if (!this.#grant) return;
    try {
      await release(this.#session, this.#grant, this.failure, this.#overdue);
    } catch (error) {
      if (!isGone(error) && !this.#session.closed && !this.#reason && !this.#overdue.aborted) this.#session.report(error);
    }
  }

  /** Sends the waiting writes, one request at a time, so that a retry cannot undo a later write. */
  async #write(): Promise<void> {
    this.#writing = true;
    while (this.#desired.pending) {
      let epoch = 0;
      try {
        ({ epoch } = await this.#whenGranted());
        await this.#session.retry(async (socket) => {
          if (this.#closed || this.#grant?.epoch !== epoch) return;
          await this.#desired.write(async (body) => {
            const { address = this.#desired.spec.address, port = this.#desired.spec.port } = body;
            if ((body.address ?? body.port) !== undefined && lacksHost({ address, port })) body = withOwnHost(body, socket);
            const response = await socket.call<Grant>({ ...body, op: 'update', id: this.#id, epoch });
            if (this.#grant?.epoch !== epoch) throw new RollcallError('lease_ended', 'the next lease needs this update too');
            return response;
          });
        }, { weight: writeWeight });
      } catch (error) {
        if (isGone(error) && !this.#closed) this.lose(epoch, error.problem?.certificate, error.code === 'superseded');
        else this.#desired.abandon(this.#closed ? this.#closedError() : error);
      }
    }
    this.#writing = false;
  }

  #closedError(): Error {
    return this.#reason ?? new RollcallError('closed', 'the lease was released');
  }

  #whenGranted(): Promise<Grant> {
    return new Promise((resolve, reject) => {
      const check = () => {
        if (this.#closed) reject(this.#closedError());
        else if (this.#grant && this.#state === 'connected') resolve(this.#grant);
        else return;
        this.off('state', check);
      };
      this.on('state', check);
      check();
    });
  }

  #close(reason: Error | undefined): void {
    if (this.#closed) return;
    this.#closing.abort();
    this.#reason = reason;
    this.#session.countdowns.delete(this.#countdown);
    this.#endRelease = this.#session.releases.begin(Number(this.#desired.spec.ttl_ms) || defaultTTL, this.#grant !== undefined, this.#overdue);
    this.#sync();
    this.#confirm(false);
    this.emit('closed', reason);
  }

  /** confirmed says that the last registration or heartbeat has succeeded, on the current socket. */
  #confirm(confirmed: boolean): void {
    let state: State = this.#state === 'connecting' ? 'connecting' : 'reconnecting';
    if (this.#closed) state = 'disconnected';
    else if (confirmed && this.#grant) state = 'connected';
    if (state !== this.#state) this.emit('state', (this.#state = state));
  }
}
