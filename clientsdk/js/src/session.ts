import { Abort, type Signal } from './abort.js';
import { type Countdown, fineParts } from './countdown.js';
import { Emitter, type Report } from './emitter.js';
import { hasCode, isKick, isTransient, RollcallError, toError } from './errors.js';
import { Handshake, mayBeReload, recallNode, rememberNode, whenMayDial } from './handshake.js';
import { isNode } from './machine.js';
import { Releases } from './releases.js';
import { type CallOptions, Socket, type WebSocketConstructor } from './socket.js';
import { type GetTicket, Tickets } from './tickets.js';
import { backoff, Notifier, unlessAborted, within } from './time.js';
import type { Watchdog } from './watchdog.js';
import type { Admission, Push, Request } from './wire.js';

/** Replaces the options WebSocket and token. They come as a pair, because a token decides which nodes are trusted. */
export interface Dialer {
  dial(urlIndex: number): { WebSocket: WebSocketConstructor; token: string };
  /** The token may change, so its refusal is not final. */
  reloads: boolean;
}

export interface SessionOptions {
  dialer?: Dialer;
  urls: string[];
  WebSocket: WebSocketConstructor;
  getTicket: GetTicket | undefined;
  token: string | undefined;
  ns: string | undefined;
  owner: string | undefined;
  ttl: number;
  grace?: number;
  timeout: number;
  /** Reconnects with short pauses, because an outage of seconds costs a lock. */
  eager?: boolean;
}

interface SessionEvents {
  /** A socket was admitted or has ended, or the session was suspended or closed. */
  change: undefined;
  /** Leases should be renewed at once. */
  wake: undefined;
  push: Push;
  /** Something has failed, and will be tried again. */
  retry: Error;
}

export interface RetryOptions {
  /** Ends the retries, but not an attempt that is under way. */
  signal?: Signal;
  onRetry?: () => void;
  /** Makes each attempt wait for its turn in the socket's window. */
  weight?: number;
}

export const minGrace = 3000;
const stableAfter = 5000; // a socket that lasted this long resets the back-off
const minStagger = 400; // the silence after which the next node is tried too
const laterStagger = 1500; // when a node fails, all its clients arrive at the others at once
const newTabStagger = 4000; // a crowd that the nodes admit within 7 s opens under 1.5 sockets per tab
const extensionsPerTTL = 10; // signs of progress extend a reconnect's waits by at most TTL / extensionsPerTTL
const eagerPause = 500;
const maxGrowth = 4;
const growth = [1, 1, 1, 2, 1, maxGrowth]; // of the deadline of a node's handshakes; the short ones notice soon that an outage is over
const firstGrowth = [1, 2, maxGrowth]; // the same while no lease is at stake
const handshakeTrips = 6; // TCP, TLS and the upgrade take three round trips or more
const unknownTrip = 1500; // the round trip until one is measured
const ticketReuse = 3000; // for how long the sockets of a race share a ticket
const hintSilence = 1500; // for a response after the browser has reported a change of network
const minSleep = 3000; // the timers of a hidden tab are late by a second anyway
const failoverAfter = 1500; // a node that has found no leader for this long may be cut off

/** Returns how long a node may stay silent, so that a lease with this TTL has time to fail over. */
export function silenceFor(ttl: number): number {
  return Math.min(Math.max(ttl / 4, 1000), 5000);
}

/** Keeps one admitted socket open to any of the nodes, and retries requests across sockets. */
export class Session extends Emitter<SessionEvents> {
  readonly report: Report;
  readonly tickets: Tickets | undefined;
  readonly releases = new Releases();
  /** The countdowns of the leases and locks that depend on this session. A reconnect hurries for the most urgent one. */
  readonly countdowns = new Set<Countdown>();
  /** What the first node said about the ticket. It is undefined until a socket has been admitted. */
  admission: Admission | undefined;
  /** Why the session has ended for good. */
  closed: Error | undefined;
  suspended = false;
  /** The one socket that carries requests before it is admitted; see pipeline. */
  early: Socket | undefined;

  #options: SessionOptions;
  #watchdog: Watchdog | undefined;
  #socket: Socket | undefined; // the last one that was admitted
  #racing = new Map<string, Socket>(); // by URL, the oldest first
  #overdue = new Set<Socket>(); // sockets whose handshakes may still win the race, although their URL is dialed again
  #dialsAtOnce = false; // a handshake has just become overdue
  #timeouts = new Map<string, number>(); // of handshakes, for each URL that was dialed since the last admission
  #ticket: { text: string | undefined; until: number } | undefined;
  #next: number; // the index of a URL
  #mayBeReload = mayBeReload();
  #kickedAt: string | undefined; // of the last kick that was reported
  #lastFailure: Error | undefined;
  #pipeline: { maxTrip: number; resolve: () => void } | undefined;
  #changed = new Notifier();

  constructor(options: SessionOptions, report: Report, watchdog?: Watchdog) {
    super(['change', 'wake', 'push', 'retry'], report);
    this.#options = options;
    this.#watchdog = watchdog;
    const index = options.urls.indexOf(recallNode() ?? '');
    this.#next = index >= 0 ? index : Math.floor(Math.random() * options.urls.length);
    this.report = report;
    this.tickets = options.getTicket && new Tickets(options.getTicket, this);
  }

  /** The admitted socket, if it is open. */
  get socket(): Socket | undefined {
    return !this.closed && this.#socket?.usable() ? this.#socket : undefined;
  }

  /** The socket that takes requests, if any. */
  get outlet(): Socket | undefined {
    return this.socket ?? (!this.closed && this.early?.usable() ? this.early : undefined);
  }

  get isOpen(): boolean {
    return this.socket !== undefined;
  }

  /** Why there is no socket, unless the first one is still being opened. */
  get outage(): Error | undefined {
    return this.isOpen ? undefined : this.#lastFailure;
  }

  get roundTrip(): number {
    return this.#socket?.roundTrip ?? this.early?.handshakeTrip ?? 0;
  }

  /** After so many ms without a frame, missed events are history. A device cannot expire sooner. */
  get longGap(): number {
    return Math.min((this.#options.ttl * 2) / 3, 10_000);
  }

  /** Connects, and reconnects until the session is closed. */
  async run(): Promise<void> {
    const { urls, ttl, eager } = this.#options;
    let served: Socket | undefined;
    for (let failures = 0; !this.closed; ) {
      if (this.#socket && this.#socket !== served) {
        const began = Date.now();
        const { cause } = (this.#lastFailure = await (served = this.#socket).ended);
        if (hasCode(cause, 'unauthenticated')) this.#refused(cause);
        if (Date.now() - began > stableAfter) failures = 0;
        this.#announce();
      } else if (this.suspended) {
        await this.#changed.wait();
        continue;
      } else {
        await this.#dialNext(served).catch((error: unknown) => this.#openFailed(toError(error)));
      }
      // Each node gets a try before the pauses grow.
      const maxPause = this.#shorten(Math.min(eager ? eagerPause : silenceFor(ttl), this.releases.maxPause));
      if (this.#socket === served && !this.#dialsAtOnce) await this.pause(backoff(1 + Math.floor(failures++ / urls.length), maxPause));
      this.#dialsAtOnce = false;
    }
  }

  /** Resolves when a socket opens with a handshakeTrip of at most maxTrip. Requests then follow its credential at once, and are retried if it is not admitted. */
  pipeline(maxTrip: number): Promise<void> {
    return new Promise((resolve) => (this.#pipeline = { maxTrip, resolve }));
  }

  /** Waits for ms, or until the session changes. */
  async pause(ms: number): Promise<void> {
    if (!this.closed) await this.#changed.wait(ms);
  }

  /** Runs attempt on an open socket, and again after each failure that will pass. */
  async retry<T>(attempt: (socket: Socket) => Promise<T>, { signal, onRetry, weight }: RetryOptions = {}): Promise<T> {
    let failing: { socket: Socket; since: number } | undefined;
    for (let failures = 0; ; failures++) {
      const socket = await this.#whenOpen(signal);
      const began = Date.now();
      if (failing?.socket !== socket) failing = { socket, since: began };
      try {
        if (!weight) return await attempt(socket);
        return await socket.window.run(weight, async () => {
          signal?.throwIfAborted();
          if (socket.reason) throw socket.reason;
          return attempt(socket);
        });
      } catch (error) {
        if (hasCode(error, 'unauthenticated')) socket.drop(error.message, error);
        else if (!isTransient(error)) throw error;
        if (socket === this.early && socket !== this.#socket) continue; // #openFailed has the reason
        if (!this.closed) this.emit('retry', (this.#lastFailure = error));
        if (hasCode(error, 'no_leader', 'too_stale') && Date.now() - failing.since > failoverAfter + socket.roundTrip) socket.drop(error.message);
      }
      onRetry?.();
      if (Date.now() - began > stableAfter) failures = 0;
      if (!socket.reason) await unlessAborted(this.pause(backoff(failures, this.releases.maxPause)), signal);
    }
  }

  /** Sends a request, which must be idempotent, until it gets a definite response. */
  request<T>(request: Request, options: CallOptions<T> & RetryOptions = {}): Promise<T> {
    return this.retry((socket) => socket.call(request, options), options);
  }

  /** Limits how long the application waits for a task. The task's signal aborts when that time is over, or with cancel. */
  async limit<T>(what: string, task: (signal: Signal) => Promise<T>, cancel?: Signal): Promise<T> {
    cancel?.throwIfAborted();
    const { timeout } = this.#options;
    const signal = new Abort();
    const before = this.isOpen ? this.#lastFailure : undefined;
    try {
      return await within(timeout, unlessAborted(task(signal), cancel), () => {
        const cause = this.#lastFailure === before ? undefined : this.#lastFailure;
        throw new RollcallError('timeout', `${what} timed out after ${timeout} ms${cause ? `: ${cause.message}` : ''}`, { cause });
      });
    } catch (error) {
      signal.abort(error as Error);
      throw error;
    }
  }

  /** Keeps the socket for a farewell, although the program may have been blocked for long. */
  stayAwake(): void {
    this.#socket?.stayAwake();
  }

  /** Closes the socket as a client that goes away, and stays disconnected until resume. */
  suspend(): void {
    this.suspended = true;
    this.#endRace();
    void this.#socket?.close();
    this.#announce();
  }

  resume(): void {
    if (!this.suspended) return;
    this.suspended = false;
    this.#announce();
  }

  /** Cuts pauses short and checks the leases, because the network, the page or the ticket has changed. */
  wake(): void {
    this.#changed.notify();
    this.emit('wake', undefined);
  }

  /** Tests the connection, because the browser has gone online or offline. That is only a hint: a local node works offline. */
  checkNetwork(): void {
    this.#endRace();
    this.socket?.probe(hintSilence).catch(() => undefined);
    this.wake();
  }

  /** Closes the session without waiting, and returns the reason. */
  end(reason: Error): Error {
    void this.close(reason);
    return reason;
  }

  /** With linger, the socket stays open until that has settled, and close does not wait. */
  async close(reason: Error, linger?: Promise<unknown>): Promise<void> {
    if (this.closed) return;
    this.closed = reason;
    this.tickets?.stop();
    this.#endRace();
    const closing = linger ? void linger.finally(() => this.#socket?.close()) : this.#socket?.close();
    this.#announce();
    await closing;
  }

  /**
   * Clients lose their sockets together, and then queue at the nodes. Each further dial lengthens those queues, so a reconnect keeps its oldest
   * handshake open, and tries one other node at a time. That node has only its head start while some are untried, which passes silent ones.
   * With one URL a reconnect cannot do so: a browser opens one handshake to an address at a time.
   */
  get #mayBeInCrowd(): boolean {
    return this.#socket !== undefined && !this.#options.eager && new Set(this.#options.urls).size > 1;
  }

  /** Adds the next node to the race, and gives it a head start. former is the socket that the race replaces. */
  async #dialNext(former: Socket | undefined): Promise<void> {
    const { dialer, urls, ns } = this.#options;
    const [, other] = this.#mayBeInCrowd ? this.#racing : [];
    if ((other ? this.#timeouts : this.#racing).size === new Set(urls).size) return this.#changed.wait();
    const url = urls[this.#next++ % urls.length] as string;
    if (this.#racing.has(url)) return this.#dialNext(former);
    if (other) {
      this.#racing.delete(other[0]);
      other[1].drop('another node has its turn');
    }

    await whenMayDial();
    if (!this.#ticket || Date.now() > this.#ticket.until) this.#ticket = { text: await this.tickets?.current(), until: Date.now() + ticketReuse };
    if (this.closed || this.suspended || this.#socket !== former) return;
    const { WebSocket, token } = dialer?.dial(urls.indexOf(url)) ?? this.#options;
    const socket = new Socket(WebSocket, url, ns, (push) => this.emit('push', push));
    this.#racing.set(url, socket);
    const handshake = new Handshake(url);
    socket.onOpen = () => {
      handshake.noteOpen();
      if (!this.#pipeline || this.#socket || socket.reason || socket.handshakeTrip > this.#pipeline.maxTrip) return;
      (this.early = socket).hold();
      this.#pipeline.resolve();
      this.#pipeline = undefined;
    };
    this.#admit(socket, url, handshake, this.#ticket.text ?? token).catch((error: unknown) => {
      if (!this.#leaveRace(socket, url)) return;
      socket.drop(toError(error).message);
      this.#openFailed(toError(error));
      this.#changed.notify();
    });
    const { silence, limit } = this.#headStart(former);
    if (isNode() && new Set(urls).size === 1) this.#dialAgainInTime(socket, url, handshake, silence);
    const dialAnother = () => this.#changed.notify();
    const cancels = [handshake.afterSilence(silence, dialAnother)];
    if (limit > 0 && limit < Infinity) cancels.push(handshake.afterLimit(Math.max(silence, limit), dialAnother));
    await this.pause(limit === 0 ? silence : Infinity);
    for (const cancel of cancels) cancel();
  }

  /**
   * A single URL may be a proxy that has passed this handshake to a frozen node. So another one begins beside it as a lease's end nears.
   * A pending TLS handshake keeps its whole head start, because further ones would only add to the load of a busy node.
   */
  #dialAgainInTime(socket: Socket, url: string, handshake: Handshake, headStart: number): void {
    const timeout = Math.max(this.#shorten(Infinity, fineParts), handshakeTrips * this.roundTrip);
    const dialAgain = () => {
      if (!this.#leaveRace(socket, url)) return;
      this.#overdue.add(socket);
      this.#dialsAtOnce = true;
      this.#changed.notify();
    };
    handshake.afterLimit(timeout, () => {
      if (socket.awaitsTLS) handshake.afterSilence(Math.max(0, headStart - timeout), dialAgain);
      else dialAgain();
    });
  }

  #shorten(ms: number, parts?: number): number {
    for (const countdown of this.countdowns) ms = countdown.shorten(ms, parts);
    return ms;
  }

  /**
   * The next node is dialed when the last one has shown no progress for silence ms, or at the latest after limit ms, if that is more.
   * A limit of 0 is for a deadline in the cluster: then even the time in which this process is blocked counts.
   */
  #headStart(former: Socket | undefined): { silence: number; limit: number } {
    const { ttl, grace = minGrace, timeout, eager } = this.#options;
    if (eager) return { silence: minStagger + 4 * (former?.roundTrip ?? 0), limit: minStagger };
    if (former) return { silence: laterStagger + 4 * former.roundTrip, limit: ttl / extensionsPerTTL };
    const clamp = (ms: number) => Math.max(minStagger, Math.min(ms, timeout / 6, newTabStagger));
    // Even a node that is slow to admit this page has seen the previous one close, and ends its device after the grace period.
    if (this.#mayBeReload) return { silence: clamp((grace - performance.now()) / 2), limit: 0 };
    const loadTime = performance.now() < grace ? performance.now() : 0; // a program may have been restarted
    const first = clamp(typeof document === 'undefined' ? (grace - loadTime) / 2 : Infinity);
    // Several nodes are more likely slow than silent.
    return { silence: first * this.#racing.size, limit: Infinity };
  }

  /** Presents the credential, and makes the socket the session's unless another was faster. */
  async #admit(socket: Socket, url: string, handshake: Handshake, credential: string | undefined): Promise<void> {
    const { urls, ttl, owner, eager } = this.#options;
    const usual = Math.max(2000, silenceFor(ttl));
    const factors = this.#socket ? growth : firstGrowth;
    const timeouts = this.#timeouts.get(url) ?? 0;
    this.#timeouts.set(url, timeouts);
    const shortest = Math.max(usual, handshakeTrips * (this.#socket?.roundTrip ?? unknownTrip));
    let silence = shortest * (factors[timeouts % factors.length] as number);
    const giveUp = () => {
      const [oldest] = this.#racing.values();
      const rest = shortest * maxGrowth - silence;
      if (this.#mayBeInCrowd && socket === oldest && rest > 0) {
        silence += rest;
        return void handshake.afterLimit(rest, giveUp);
      }
      this.#timeouts.set(url, timeouts + 1);
      socket.drop(`no response for ${silence} ms`);
    };
    // The longest attempt starts over when its socket opens, because the link may have become very slow.
    const longest = (timeouts + 1) % factors.length === 0;
    handshake.afterSilence(silence, giveUp, Math.max(longest ? silence : 0, eager ? 0 : this.#socket ? ttl / extensionsPerTTL : Infinity));
    let admission: Admission;
    try {
      admission = await this.#greet(socket, credential);
    } finally {
      handshake.end(!socket.reason);
    }
    if (socket.reason) throw socket.reason;

    const first = (this.admission ??= admission);
    if (admission.owner !== first.owner || admission.ns !== first.ns) {
      throw this.end(new RollcallError('forbidden', 'the new ticket is for another owner or namespace: connect again'));
    }
    this.#leaveRace(socket, url);
    this.#endRace();
    this.#next = urls.indexOf(url) + 1;
    this.#socket = socket;
    if (urls.length > 1 && !eager) rememberNode(url);
    socket.keepAlive(ttl / 2, usual);
    this.#watchdog?.guard(socket);
    if (admission.owner ?? owner) socket.dropAfterSleep(Math.max(minSleep, this.longGap), isNode() ? ttl : 0);
    // Without a credential, the first request has already asked for these pushes.
    if (credential && (admission.owner ?? owner)) socket.call({ op: 'missed' }).catch(() => undefined);
    this.#announce();
    socket.release();
  }

  /** Sends the first request of a socket, and resolves when the node has admitted it. */
  async #greet(socket: Socket, credential: string | undefined): Promise<Admission> {
    const silence = Infinity; // the handshake has its own deadline
    if (credential) return this.tickets?.present(socket, credential, silence) ?? socket.call({ op: 'auth', token: credential }, { silence });

    await socket.probe(silence);
    return {};
  }

  /** Reports whether the socket was in the race. */
  #leaveRace(socket: Socket, url: string): boolean {
    return this.#racing.get(url) === socket ? this.#racing.delete(url) : this.#overdue.delete(socket);
  }

  #endRace(): void {
    if (!this.#socket && (this.closed || this.suspended)) void this.early?.close(); // it may have registered the device
    for (const socket of [...this.#racing.values(), ...this.#overdue]) socket.drop('no longer needed');
    this.#racing.clear();
    this.#overdue.clear();
    this.#timeouts.clear();
    this.#ticket = undefined;
  }

  #openFailed(error: Error): void {
    if (!isTransient(error)) this.#refused(error);
    if (this.closed || this.isOpen) return;
    this.#lastFailure = error;
    if (!isTransient(error) && !isKick(error)) {
      // Once a ticket has worked, a later one may work again. A token stays as it is, unless it comes from a file.
      const mayPass = hasCode(error, 'ticket_failed') || (this.tickets && this.admission) || this.#options.dialer?.reloads;
      if (!mayPass) return void this.close(error);
      if (this.admission && this.tickets) this.report(error);
    }
    this.emit('retry', error);
  }

  /** Makes the next socket fetch a new ticket, unless a ban refuses them all. It reports each kick once. */
  #refused(error: Error): void {
    if (!hasCode(error, 'ticket_failed')) this.tickets?.forget();
    this.#ticket = undefined;
    if (!hasCode(error, 'unauthenticated') || !error.problem?.ban) return;
    const { until, issued_before } = error.problem.ban;
    if (until) this.end(new RollcallError('banned', error.message, { problem: error.problem }));
    else if (this.admission && issued_before !== this.#kickedAt) this.report(new RollcallError('kicked', error.message, { problem: error.problem }));
    this.#kickedAt = issued_before;
  }

  #announce(): void {
    this.#changed.notify();
    this.emit('change', undefined);
  }

  async #whenOpen(signal: Signal | undefined): Promise<Socket> {
    for (;;) {
      if (this.closed) throw this.closed;
      signal?.throwIfAborted();
      const { outlet } = this;
      if (outlet) return outlet;
      await this.#changed.wait();
    }
  }
}
