import { Abort } from './abort.js';
import { lacksHost, withOwnHost } from './address.js';
import { Countdown, fineParts } from './countdown.js';
import { hasCode, isGone, isTransient, RollcallError, toError } from './errors.js';
import { fitReason } from './reason.js';
import { release } from './record.js';
import { hostLabel, stopwatch } from './machine.js';
import { defaultTTL } from './releases.js';
import { type Session, silenceFor } from './session.js';
import type { Socket } from './socket.js';
import { backoff, Notifier, unlessAborted, within } from './time.js';
import { lockWeight } from './window.js';
import { type EndRecord, type Grant, type Request, uuid } from './wire.js';

/** How often the clock is read at least, in ms, because timers stand still while the machine sleeps. */
export const clockCheck = 500;
/** All locks share it, because a stack trace would be a large part of a short hold's cost. */
export const released = new RollcallError('closed', 'the lock was released');
const catchUp = 100; // for a response that arrived while the program was blocked

/** One lease in the queue of a lock. Unlike a Lease it has a single epoch, and knows for how long that is valid. */
export class Contender {
  readonly id: string;
  /** The lock's name in the cluster. */
  readonly key: string;
  readonly changed = new Notifier();
  /** Resolves after leave, when the lease is released or the client has given up. */
  readonly done: Promise<void>;
  epoch = 0;
  ttl = defaultTTL; // until the cluster has granted one
  /** The cluster has confirmed that the lease holds the lock. */
  hasTurn = false;
  /** Why the lease can no longer be renewed. */
  ended: Error | undefined;
  /** Returns the ms since the last request that extended the lease was sent. */
  age = () => Infinity;
  /** The cluster may have the registration. */
  sent = false;
  /** When the caller stops waiting for the response to the registration. */
  respondBy = Infinity;
  /** The option of lead, if it is set. */
  ownStopMargin: number | undefined;
  mayRenew = () => Promise.resolve(true);

  #session: Session;
  #beforeRelease: () => void;
  #registration: Request & { address?: string; port?: number };
  #seq = 0;
  #countdown = new Countdown(fineParts); // to the stop margin
  #socket: Socket | undefined; // of the last renewal; only that one hears of the lease's end
  #checkedAt = -Infinity; // when mayRenew last passed
  #failure: string | undefined;
  #left = new Abort();
  #overdue = new Abort(); // ends the attempts to release the lease

  constructor(session: Session, key: string, spec: object, perRequest: boolean | undefined, beforeRelease: () => void) {
    this.#session = session;
    this.#beforeRelease = beforeRelease;
    this.key = key;
    this.id = `${key}:${hostLabel(perRequest ? 'req@' : '')}-${uuid().slice(-10)}`;
    this.#registration = { ...spec, op: 'register', id: this.id, lock: key, idempotency_key: uuid() };
    this.done = this.#run();
  }

  get stopMargin(): number {
    return this.ownStopMargin ?? this.ttl / 4;
  }

  /**
   * Learns whether the lease holds the lock by repeating its registration, which a quorum confirms and which extends nothing.
   * In a long queue, a node delays a registration by a few ms to commit it with the next release, unless it has lock_try.
   */
  async askTurn(releaseFollows?: boolean): Promise<void> {
    const { socket } = this.#session;
    if (!socket) return;
    try {
      const grant = await socket.call<Grant>({ ...this.#registration, lock_try: !releaseFollows || undefined });
      if (grant.epoch === this.epoch) this.hasTurn ||= grant.lock_state === 'held';
      else {
        // The cluster has forgotten the lease, as after a restore, and has granted another.
        this.#lose(undefined);
        await release(this.#session, grant, undefined, this.#overdue);
      }
    } catch (error) {
      if (hasCode(error, 'unauthenticated')) socket.drop(error.message, error);
      else if (hasCode(error, 'id_taken')) this.#lose(undefined); // it was forgotten, and the lock is not free
      else if (!isTransient(error) && !hasCode(error, 'quota_exceeded')) this.#fail(error);
    }
  }

  /** Hands the lock on, so the work must have stopped. */
  leave(failure?: string): void {
    this.#failure = failure && fitReason(failure);
    this.#left.abort(released);
    this.#end(released);
    if (this.sent) void this.done.then(this.#session.releases.begin(this.ttl, this.epoch > 0, this.#overdue));
    else this.#overdue.abort();
  }

  async #run(): Promise<void> {
    const session = this.#session;
    const forget = session.releases.expect(Number(this.#registration.ttl_ms) || defaultTTL);
    const subscriptions = [
      session.on('change', () => (session.closed ? this.#end(session.closed) : this.changed.notify())),
      session.on('push', (push) => push.op === 'lost' && push.epoch === this.epoch && this.#lose(push.certificate ?? undefined)),
    ];
    session.countdowns.add(this.#countdown);
    await this.#register().then(() => this.#keep()).catch((error: unknown) => this.#fail(error));
    session.countdowns.delete(this.#countdown);
    for (const unsubscribe of subscriptions) unsubscribe();
    while (!this.#left.aborted) await this.changed.wait();
    if (this.hasTurn) this.#beforeRelease();
    // After an eviction too, because that frees the blocked slot. If it fails, the lease expires.
    if (this.epoch) await release(session, this, this.#failure, this.#overdue).catch(() => undefined);
    forget();
  }

  async #register(): Promise<void> {
    let age: (() => number) | undefined;
    let skipped = false;
    let silence = silenceFor(this.ttl);
    const began = performance.now();
    const maxSilence = Math.max(silence, Number(this.#registration.ttl_ms ?? 0) / 4);
    const attempt = async (socket: Socket) => {
      if (lacksHost(this.#registration)) this.#registration = withOwnHost(this.#registration, socket);
      // A request that was sent outlasts a leave: only its response says which epoch has to be released.
      skipped = !this.sent && (this.ended !== undefined || socket.window.isTooLate(began, this.respondBy));
      if (skipped) return;
      this.sent = true;
      age ??= stopwatch(); // a later attempt may get the grant of the first
      const sentAt = performance.now();
      const grant = await expect(3 * Math.max(silence, socket.roundTrip), socket.call<Grant>(this.#registration, { silence })).finally(() => {
        if (performance.now() - sentAt > silence / 2) silence = Math.min(2 * silence, maxSilence); // a long TTL can afford a slow node
      });
      socket.window.noteLatency(performance.now() - sentAt);
      [this.epoch, this.ttl, this.hasTurn] = [grant.epoch, grant.ttl_ms, grant.lock_state === 'held'];
      this.#extend(age, socket);
    };
    for (let failures = 0; !this.epoch && !this.ended && !skipped; failures++) {
      await this.#session.retry(attempt, { signal: this.#overdue, weight: lockWeight }).catch((error: unknown) => {
        if (!hasCode(error, 'quota_exceeded')) throw error;
        if (failures === 0) this.#session.report(error);
        return this.changed.wait(backoff(failures));
      });
    }
    while (!this.epoch && !this.ended) await this.changed.wait(); // it was skipped, and the caller leaves at its deadline
  }

  async #keep(): Promise<void> {
    for (let failures = 0; !this.ended; ) {
      const { socket } = this.#session;
      const due = socket === this.#socket ? this.ttl / 3 - this.age() : 0;
      if (!socket || due > 0) await this.changed.wait(socket && Math.min(due, this.hasTurn ? clockCheck : due));
      else if (!(await unlessAborted(this.#checkHealth(failures), this.#left))) await this.changed.wait(Math.min(this.ttl / 20, 1000));
      else if (await unlessAborted(this.#renew(socket, failures), this.#left)) failures = 0;
      else {
        if (++failures % 4 === 0) socket.drop('the node does not renew a lock');
        if (!socket.reason) await this.changed.wait(backoff(failures, this.#countdown.shorten(Math.min(this.ttl / 20, 5000))));
      }
    }
  }

  /** A retry that follows a passed check closely needs no further one, so the checks keep their pace when tries come faster. */
  async #checkHealth(failures: number): Promise<boolean> {
    if (failures > 0 && performance.now() < this.#checkedAt + silenceFor(this.ttl) / 2) return true;
    const passed = await this.mayRenew();
    this.#checkedAt = passed ? performance.now() : -Infinity;
    return passed;
  }

  /** Takes a request that has extended the lease. The response to an older one may come later. */
  #extend(age: () => number, socket: Socket): void {
    if (age() > this.age()) return;
    this.age = age;
    this.#socket = socket;
    this.#countdown.restart(age(), this.ttl - this.stopMargin);
    this.changed.notify();
  }

  /** Sends one heartbeat, and reports whether it has extended the lease. Each has a new seq, because a repeated one extends nothing. */
  async #renew(socket: Socket, failures: number): Promise<boolean> {
    const usual = silenceFor(this.ttl) / (failures > 0 ? 1 : 2);
    const routine = failures === 0 && socket === this.#socket;
    const silence = Math.max(routine ? usual : this.#countdown.shorten(usual), 3 * socket.roundTrip);
    const age = stopwatch();
    const accept = ({ duplicate }: Grant) => duplicate || this.#extend(age, socket);
    try {
      const response = socket.call<Grant>({ op: 'heartbeat', id: this.id, epoch: this.epoch, seq: ++this.#seq }, { silence, accept, acceptsLate: true });
      return !(await expect(silence * 1.1, response)).duplicate;
    } catch (error) {
      if (hasCode(error, 'stale_sequence')) this.#seq = Math.max(this.#seq, error.problem?.current_seq ?? 0);
      else if (hasCode(error, 'unauthenticated')) socket.drop(error.message, error); // the next socket may have a new token
      else if (!isTransient(error)) throw error;
      return false;
    }
  }

  #fail(error: unknown): void {
    if (isGone(error)) this.#lose(error.problem?.certificate);
    else this.#end(toError(error));
  }

  #lose(record: EndRecord | undefined): void {
    const code = !record || record.cause === 'expired' ? 'lease_ended' : 'evicted';
    this.#end(new RollcallError(code, `the lease ${this.id} has ended${record ? ` as ${record.cause}` : ''}`));
  }

  #end(reason: Error): void {
    this.ended ??= reason;
    this.changed.notify();
  }
}

/** Fails a request whose socket carries other frames, and so does not count as silent. */
function expect(ms: number, response: Promise<Grant>): Promise<Grant> {
  const fail = () => {
    throw new RollcallError('disconnected', 'the node does not respond');
  };
  return within<Grant | undefined>(ms, response, () => undefined).then((grant) => grant ?? within(catchUp, response, fail));
}
