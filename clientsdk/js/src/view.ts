import type { Signal } from './abort.js';
import { Emitter } from './emitter.js';
import { hasCode, RollcallError, toError } from './errors.js';
import { fields } from './fields.js';
import type { Session } from './session.js';
import type { Socket } from './socket.js';
import { after, Notifier } from './time.js';
import type { Watches } from './watch.js';
import type { LeaseEvent, LeaseInfo, Snapshot, WatchEvent } from './wire.js';

export interface ViewEvents {
  /** The list or `stale` has changed. */
  change: undefined;
}

const emptyGrace = 30_000; // for the instances to register with a cluster that has lost its data
const ticketID = /^[a-z2-7]{24}\./;

/** The instances of a service. A watch keeps the list current, and the last list outlasts an outage. */
export class View extends Emitter<ViewEvents> {
  /** The live leases, sorted by id. Draining ones are included. */
  declare readonly leases: readonly LeaseInfo[];
  /** The HOST:PORT of each instance that takes requests. */
  declare readonly addresses: readonly string[];
  /** The first list has arrived. Until then the lists are empty. */
  declare readonly loaded: boolean;
  /** The view is not being updated at present. */
  declare readonly stale: boolean;

  /** @internal */
  static fields = fields<View>({
    leases() {
      return (this.#lists.leases ??= Object.freeze([...(this.#shown?.values() ?? [])].sort((a, b) => (a.id < b.id ? -1 : 1))));
    },
    addresses() {
      return (this.#lists.addresses ??= Object.freeze(this.leases.flatMap((lease) => readyAddress(lease) ?? [])));
    },
    loaded() {
      return this.#shown !== undefined;
    },
    stale() {
      return !this.#socket || this.#leaderless || this.#shown !== this.#latest || this.#closed !== undefined;
    },
  });

  #session: Session;
  #latest = new Map<string, LeaseInfo>(); // as the watch has it
  #shown: Map<string, LeaseInfo> | undefined; // the previous list, for up to emptyGrace after an empty snapshot
  #lists: { leases?: readonly LeaseInfo[]; addresses?: readonly string[] } = {}; // built on demand
  #cancelGrace: (() => void) | undefined;
  #socket: Socket | undefined; // on which the watch works
  #leaderless = false;
  #wasStale = true;
  #closed: Error | undefined;
  #changed = new Notifier();
  #subscriptions: (() => void)[];

  /** @internal */
  constructor(session: Session, watches: Watches, filter: object) {
    super(['change'], session.report);
    Object.defineProperties(this, new.target.fields);
    this.#session = session;
    const onCurrent = (socket: Socket, event?: WatchEvent) => {
      this.#socket = socket;
      if (event && event.type !== 'snapshot') this.#leaderless = false; // a node without a leader still opens watches
      this.#announce(event !== undefined && event.type !== 'bookmark' && this.#apply(event as Snapshot | LeaseEvent));
    };
    const onBreak = (error: unknown) => {
      this.#socket = undefined;
      this.#leaderless ||= hasCode(error, 'too_stale');
      this.#announce();
    };
    const fail = (error: unknown) => {
      this.#close(toError(error));
      session.report(error);
    };
    this.#subscriptions = [
      watches.start('leases', filter, () => undefined, { onCurrent, onBreak, fail, waitsForQuota: true }),
      session.on('change', () => session.closed && this.#close(session.closed)),
    ];
  }

  /** Waits for the first list, at most for the client's timeout. */
  ready({ signal }: { signal?: AbortSignal } = {}): Promise<this> {
    const wait = async (abandoned: Signal) => {
      abandoned.addEventListener('abort', () => this.#changed.notify());
      while (!this.loaded && !abandoned.aborted) {
        if (this.#closed) throw this.#closed;
        await this.#changed.wait();
      }
      return this;
    };
    return this.#session.limit('view', wait, signal);
  }

  /** Stops the updates. The last list stays readable. */
  close(): void {
    this.#close(new RollcallError('closed', 'the view is closed'));
  }

  #close(reason: Error): void {
    this.#closed ??= reason;
    this.#cancelGrace?.();
    for (const stop of this.#subscriptions) stop();
    this.#announce();
  }

  /** Reports whether the event has changed what the view shows. */
  #apply(event: Snapshot | LeaseEvent): boolean {
    if (event.type === 'snapshot') this.#latest = new Map(event.leases.map((lease) => [lease.id, lease]));
    else if (event.lease && !event.leaves_filter) this.#latest.set(event.id, event.lease);
    else if (event.certificate || event.leaves_filter) this.#latest.delete(event.id);
    if (event.revision === 0) return false; // the node has not joined its cluster yet
    if (this.#shown === this.#latest || !this.#lostAll()) return this.#publish();
    this.#cancelGrace ??= after(emptyGrace, () => this.#announce(this.#publish()));
    return false;
  }

  #lostAll(): boolean {
    return this.addresses.length > 0 ? ![...this.#latest.values()].some(readyAddress) : this.leases.length > 0 && this.#latest.size === 0;
  }

  #publish(): true {
    this.#cancelGrace?.();
    [this.#shown, this.#lists, this.#cancelGrace] = [this.#latest, {}, undefined];
    return true;
  }

  #announce(listChanged = false): void {
    this.#changed.notify();
    if (!listChanged && this.stale === this.#wasStale) return;
    this.#wasStale = this.stale;
    this.emit('change', undefined);
  }
}

/** An end user chooses the address of a ticket's lease, so that gets no requests. */
function readyAddress({ id, owner, address, port, state, was_draining }: LeaseInfo): string | undefined {
  if (!port || state === 'draining' || was_draining || (owner && ticketID.test(id))) return undefined;
  const host = address.replace(/^(\[.*\]|[^:]*):\d*$/, '$1').replace(/^\[(.*)\]$/, '$1');
  if (['', '0.0.0.0', '::'].includes(host)) return undefined;
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}
