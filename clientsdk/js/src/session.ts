import { Emitter, type Report } from './emitter.js';
import { hasCode, isTransient, RollcallError, toError } from './errors.js';
import { type CallOptions, Socket, type WebSocketConstructor } from './socket.js';
import { type GetTicket, Tickets } from './tickets.js';
import { backoff, Notifier, unlessAborted, within } from './time.js';
import type { Admission, Push, Request } from './wire.js';

export interface SessionOptions {
  urls: string[];
  WebSocket: WebSocketConstructor;
  getTicket: GetTicket | undefined;
  token: string | undefined;
  ns: string | undefined;
  ttl: number;
  timeout: number;
  report: Report;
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
  signal?: AbortSignal;
  onRetry?: () => void;
}

const stableAfter = 5000; // a socket that lasted this long resets the back-off
const failoverAfter = 1500; // a node that has found no leader for this long may be cut off

/** Returns how long a node may stay silent, so that a lease with this TTL has time to fail over. */
export function silenceFor(ttl: number): number {
  return Math.min(Math.max(ttl / 4, 1000), 5000);
}

/** Keeps one admitted socket open to any of the nodes, and retries requests across sockets. */
export class Session extends Emitter<SessionEvents> {
  readonly report: Report;
  readonly tickets: Tickets | undefined;
  /** What the first node said about the ticket. It is undefined until a socket has been admitted. */
  admission: Admission | undefined;
  /** Why the session has ended for good. */
  closed: Error | undefined;
  suspended = false;

  #options: SessionOptions;
  #socket: Socket | undefined;
  #admitted = false;
  #lastFailure: Error | undefined;
  #changed = new Notifier();

  constructor(options: SessionOptions) {
    super(['change', 'wake', 'push', 'retry'], options.report);
    this.#options = options;
    this.report = options.report;
    this.tickets = options.getTicket && new Tickets(options.getTicket, this);
  }

  get isOpen(): boolean {
    return this.#admitted && !this.#socket?.reason;
  }

  /** Connects, and reconnects until the session is closed. */
  async run(): Promise<void> {
    const { urls, ttl } = this.#options;
    let next = Math.floor(Math.random() * urls.length);
    for (let failures = 0; !this.closed; ) {
      if (this.suspended) {
        await this.#changed.wait();
        continue;
      }
      const began = Date.now();
      try {
        const socket = await this.#open(urls[next++ % urls.length] as string);
        this.#setAdmitted(true);
        const reason = (this.#lastFailure = await socket.ended);
        if (hasCode(reason.cause, 'unauthenticated')) this.tickets?.forget();
        if (Date.now() - began > stableAfter) failures = 0;
      } catch (error) {
        this.#openFailed(toError(error));
      }
      this.#setAdmitted(false);
      // Each node gets a try before the pauses grow.
      await this.pause(backoff(1 + Math.floor(failures++ / urls.length), silenceFor(ttl)));
    }
  }

  /** Waits for ms, or until the session changes. */
  async pause(ms: number): Promise<void> {
    if (!this.closed) await this.#changed.wait(ms);
  }

  /** Runs attempt on an open socket, and again after each failure that will pass. */
  async retry<T>(attempt: (socket: Socket) => Promise<T>, { signal, onRetry }: RetryOptions = {}): Promise<T> {
    let failing: { socket: Socket; since: number } | undefined;
    for (let failures = 0; ; failures++) {
      const socket = await this.#whenOpen(signal);
      const began = Date.now();
      if (failing?.socket !== socket) failing = { socket, since: began };
      try {
        return await attempt(socket);
      } catch (error) {
        if (hasCode(error, 'unauthenticated')) socket.drop(error.message, error);
        else if (!isTransient(error)) throw error;
        this.#lastFailure = error;
        if (hasCode(error, 'no_leader', 'too_stale') && Date.now() - failing.since > failoverAfter) socket.drop(error.message);
      }
      onRetry?.();
      if (Date.now() - began > stableAfter) failures = 0;
      if (!socket.reason) await this.pause(backoff(failures));
    }
  }

  /** Sends a request, which must be idempotent, until it gets a definite response. */
  request<T>(request: Request, options: CallOptions<T> & RetryOptions = {}): Promise<T> {
    return this.retry((socket) => socket.call(request, options), options);
  }

  /** Limits how long the application waits for a task. The task's signal aborts when that time is over, or with cancel. */
  async limit<T>(what: string, task: (signal: AbortSignal) => Promise<T>, cancel?: AbortSignal): Promise<T> {
    cancel?.throwIfAborted();
    const { timeout } = this.#options;
    const controller = new AbortController();
    const before = this.isOpen ? this.#lastFailure : undefined;
    try {
      return await within(timeout, unlessAborted(task(controller.signal), cancel), () => {
        const cause = this.#lastFailure === before ? undefined : this.#lastFailure;
        throw new RollcallError('timeout', `${what} timed out after ${timeout} ms${cause ? `: ${cause.message}` : ''}`, { cause });
      });
    } catch (error) {
      controller.abort(error);
      throw error;
    }
  }

  /** Moves to the next node. */
  failOver(why: string): void {
    this.#socket?.drop(why);
  }

  /** Closes the socket as a client that goes away, and stays disconnected until resume. */
  suspend(): void {
    this.suspended = true;
    void this.#socket?.close();
    this.#setAdmitted(false);
  }

  resume(): void {
    if (!this.suspended) return;
    this.suspended = false;
    this.#setAdmitted(false);
  }

  /** Cuts pauses short and checks the leases, because the network, the page or the ticket has changed. */
  wake(): void {
    this.#changed.notify();
    this.emit('wake', undefined);
  }

  /** Closes the session without waiting, and returns the reason. */
  end(reason: Error): Error {
    void this.close(reason);
    return reason;
  }

  async close(reason: Error): Promise<void> {
    if (this.closed) return;
    this.closed = reason;
    this.tickets?.stop();
    const closing = this.#socket?.close();
    this.#setAdmitted(false);
    await closing;
  }

  async #open(url: string): Promise<Socket> {
    const { WebSocket, token, ns, ttl } = this.#options;
    const ticket = await this.tickets?.current();
    if (this.closed || this.suspended) throw new RollcallError('disconnected', 'the client is closed');
    const socket = (this.#socket = new Socket(WebSocket, url, ns, (push) => this.emit('push', push)));
    const silence = Math.max(2000, silenceFor(ttl)); // includes the handshakes
    let admission: Admission = {};
    if (this.tickets && ticket) admission = await this.tickets.present(socket, ticket, silence);
    else if (token) admission = await socket.call({ op: 'auth', token }, { silence });
    else await socket.probe(silence);

    const first = (this.admission ??= admission);
    if (admission.owner !== first.owner || admission.ns !== first.ns) {
      const error = new RollcallError('forbidden', 'the new ticket is for another owner or namespace: connect again');
      void this.close(error);
      throw error;
    }
    socket.keepAlive(ttl / 2, silence);
    return socket;
  }

  #openFailed(error: Error): void {
    this.#socket?.drop(error.message);
    if (this.closed) return;
    this.#lastFailure = error;
    this.emit('retry', error);
    if (isTransient(error)) return;
    this.tickets?.forget();
    // Once a ticket has worked, a later one may work again. A token stays as it is.
    const mayPass = hasCode(error, 'ticket_failed') || (this.tickets && this.admission);
    if (!mayPass) void this.close(error);
    else if (this.admission) this.report(error);
  }

  #setAdmitted(admitted: boolean): void {
    this.#admitted = admitted;
    this.#changed.notify();
    this.emit('change', undefined);
  }

  async #whenOpen(signal: AbortSignal | undefined): Promise<Socket> {
    for (;;) {
      if (this.closed) throw this.closed;
      signal?.throwIfAborted();
      if (this.#socket && this.isOpen) return this.#socket;
      await this.#changed.wait();
    }
  }
}
