import { Abort } from './abort.js';
import type { Report } from './emitter.js';
import { hasCode, RollcallError, toError } from './errors.js';
import type { Socket } from './socket.js';
import { after, backoff, unlessAborted, within } from './time.js';
import { type Admission, fromBase64 } from './wire.js';

export type GetTicket = () => string | null | Promise<string | null>;

interface TicketHost {
  report: Report;
  /** Renews the leases. That ends the memberships that a new ticket does not allow, even if this socket has not renewed them yet. */
  wake(): void;
  end(reason: Error): Error;
}

const fetchTimeout = 10_000;
const minLife = 2000; // of a ticket that is used again: the node ends the leases of one that expires
const minRefreshDelay = 500; // for a backend that returns the same ticket until it expires

/** Fetches tickets from the application, and replaces a socket's ticket before it expires. */
export class Tickets {
  #getTicket: GetTicket;
  #host: TicketHost;
  // The last ticket that a node accepted. It lets the client reconnect while the backend is down.
  #accepted: { ticket: string; expiresAt: number } | undefined;
  #fetches = 0;
  #presented = 0; // the latest of the fetches that a node has accepted
  #presenting = Promise.resolve();
  #mayFollow: ((owner: string) => boolean) | undefined;
  #cancelRefresh: (() => void) | undefined;
  #stopped = new Abort();

  constructor(getTicket: GetTicket, host: TicketHost) {
    this.#getTicket = getTicket;
    this.#host = host;
  }

  /** Returns a ticket for a new socket. */
  async current(): Promise<string> {
    return this.#accepted && Date.now() + minLife < this.#accepted.expiresAt ? this.#accepted.ticket : this.#fetch();
  }

  /** Presents a ticket on a socket, and schedules its refresh. */
  async present(socket: Socket, ticket: string, silence?: number): Promise<Admission> {
    const admission = await socket.call<Admission>({ op: 'auth', ticket }, { silence });
    const life = admission.expires_in_ms ?? 0;
    this.#accepted = { ticket, expiresAt: Date.now() + life };
    this.#mayFollow = followClaim(ticket, admission.owner);
    this.#schedule(socket, Math.max(minRefreshDelay, life * (0.5 + 0.2 * Math.random())), 0);
    return admission;
  }

  /** Replaces the ticket of a socket with a new one. */
  async refresh(socket: Socket): Promise<void> {
    const turn = ++this.#fetches;
    const ticket = await this.#fetch();
    // One at a time, and never an older one after a newer: responses may come in any order.
    const presented = this.#presenting.then(async () => {
      if (turn < this.#presented) return;
      await this.present(socket, ticket);
      this.#presented = turn;
    });
    this.#presenting = presented.catch(() => undefined);
    await presented.catch((error: unknown) => {
      if (!hasCode(error, 'unauthenticated') || !error.problem?.ban) throw error;
      socket.drop(error.message, error); // a kick or ban covers the former ticket too
      throw socket.reason as Error;
    });
    this.#host.wake();
  }

  /** Reports whether the last ticket that a node accepted may follow an owner. */
  mayFollow(owner: string): boolean {
    return this.#mayFollow?.(owner) ?? true;
  }

  /** Makes the next socket fetch a new ticket. */
  forget(): void {
    this.#accepted = undefined;
  }

  stop(): void {
    this.#cancelRefresh?.();
    this.#stopped.abort(new Error('the client is closed'));
  }

  #schedule(socket: Socket, delay: number, failures: number): void {
    if (socket.reason) return;
    this.#cancelRefresh?.();
    this.#cancelRefresh = after(delay, () => {
      if (socket.reason) return;
      this.refresh(socket).catch((error: unknown) => {
        if (!hasCode(error, 'disconnected') && !this.#stopped.aborted) this.#host.report(error);
        this.#schedule(socket, backoff(failures + 2), failures + 1);
      });
    });
  }

  async #fetch(): Promise<string> {
    let ticket: unknown;
    try {
      ticket = await within(fetchTimeout, unlessAborted(Promise.resolve(this.#getTicket()), this.#stopped), () => {
        throw new Error(`no result after ${fetchTimeout} ms`);
      });
    } catch (cause) {
      throw new RollcallError('ticket_failed', `getTicket failed: ${toError(cause).message}`, { cause });
    }
    if (ticket === null) throw this.#host.end(new RollcallError('logged_out', 'the user is logged out'));
    if (typeof ticket !== 'string' || !ticket.trim()) throw new TypeError('getTicket must return the ticket as a string');
    return ticket.trim();
  }
}

/** Returns a test for the claim `follow` of a ticket that a node has verified. An owner may always follow itself. */
function followClaim(ticket: string, self: string | undefined): (owner: string) => boolean {
  const payload = (ticket.split('.')[1] ?? '').replaceAll('-', '+').replaceAll('_', '/');
  const json = new TextDecoder().decode(fromBase64(payload));
  const entries = (JSON.parse(json) as { follow?: unknown[] | null }).follow?.filter((entry) => typeof entry === 'string') ?? [];
  const names = new Set([self, ...entries]);
  const prefixes = entries.filter((entry) => entry.endsWith('*')).map((entry) => entry.slice(0, -1));
  return (owner) => names.has(owner) || prefixes.some((prefix) => String(owner).startsWith(prefix));
}
