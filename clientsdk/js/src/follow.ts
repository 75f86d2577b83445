import { call, type Listener } from './emitter.js';
import { hasCode, RollcallError } from './errors.js';
import type { Session } from './session.js';
import { after } from './time.js';
import { tooManyWatches, type Watches } from './watch.js';
import { fits, type OwnersEvent } from './wire.js';

/** Says whether a followed owner is online. */
export interface Presence {
  owner: string;
  online: boolean;
  /** Undefined while the owner is online, and if the cluster does not remember the owner. */
  lastSeen: Date | undefined;
  /** Only with the option `status`. */
  status?: 'online' | 'away' | 'busy' | 'offline';
}

export interface FollowOptions {
  /** Adds `status`, and calls the listener when it changes. */
  status?: boolean;
}

/** An owner whom somebody follows. */
interface Followed {
  /** With the state that each has last got. A new snapshot repeats every owner. */
  followers: Map<Listener<Presence>, string | undefined>;
  latest?: OwnersEvent['owners'][number];
  batch?: Batch;
  /** The application has been told that the ticket does not allow this owner. */
  refused?: boolean;
}

/** One watch. Its owners cannot change, so it may name some whom nobody follows any more. */
interface Batch {
  owners: string[];
  stop(): void;
}

const maxOwners = 1000; // of a watch
const maxName = 128; // bytes
const maxNamed = 10; // owners in an error message
const mergeFrom = 8; // watches; a merge starts over with a snapshot, which hides a brief absence
const syncPause = 50; // keeps the requests of a list that scrolls below a ticket's rate
const limitPause = 1000; // between the attempts of owners for which no watch is left

/** All follows of a client with one view. They share the state of each owner, and their owners share watches. */
export class Follows {
  #session: Session;
  #watches: Watches;
  #view: 'owners' | 'status';
  #followed = new Map<string, Followed>();
  #batches = new Set<Batch>();
  #due = false; // a sync
  #cancelPause: (() => void) | undefined;
  #atLimit = false;

  constructor(session: Session, watches: Watches, view: 'owners' | 'status') {
    this.#session = session;
    this.#watches = watches;
    this.#view = view;

    // The ticket may have changed: a refresh wakes the session, and a new socket changes it.
    for (const name of ['wake', 'change'] as const) session.on(name, () => (session.closed ? this.#cancelPause?.() : session.isOpen && this.#schedule()));
  }

  /** Calls listener once for each owner, and then whenever an owner's presence changes. The result stops it. */
  add(owners: Iterable<string>, listener: Listener<Presence>): () => void {
    if (typeof owners === 'string') throw new TypeError('follow takes a list of owners');
    if (this.#session.closed) throw this.#session.closed;

    const named = [...new Set(owners)];
    const wanted = named.filter(isOwner);
    const invalid = named.filter((owner) => !isOwner(owner)).map((owner) => JSON.stringify(owner));
    if (invalid.length > 0) queueMicrotask(() => this.#session.report(new RollcallError('invalid_request', `follow skips invalid owners: ${abridge(invalid)}`)));
    const added = wanted.filter((owner) => !this.#followed.has(owner) && this.#allows(owner)).length;
    if (added > 0 && this.#followed.size + added > maxOwners * (this.#batches.size + this.#watches.free)) throw tooManyWatches();

    const follower = (presence: Presence) => listener(presence); // two follows may have the same listener
    const entries = wanted.map((owner) => {
      const entry: Followed = this.#followed.get(owner) ?? { followers: new Map() };
      this.#followed.set(owner, entry);
      entry.followers.set(follower, undefined);
      entry.refused = false;
      return entry;
    });
    queueMicrotask(() => entries.forEach((entry) => this.#tell(entry, follower)));
    this.#schedule();

    return () => {
      for (const entry of entries) entry.followers.delete(follower);
      if (this.#watches.full) this.#prune(); // the caller may need the watch before the next sync
      this.#schedule();
    };
  }

  #allows(owner: string): boolean {
    return this.#session.tickets?.mayFollow(owner) ?? true;
  }

  #tell({ followers, latest }: Followed, follower: Listener<Presence>): void {
    if (!latest || !followers.has(follower)) return;
    const { owner, online, last_seen, status = 'online' } = latest;
    const presence: Presence = { owner, online, lastSeen: last_seen ? new Date(last_seen) : undefined };
    if (this.#view === 'status') presence.status = online ? status : 'offline';

    const state = `${online} ${last_seen} ${presence.status}`;
    if (followers.get(follower) === state) return;
    followers.set(follower, state);
    call(follower, presence, this.#session.report);
  }

  /** Syncs after this turn, or after the pause that follows a sync, so that many changes cost one request. */
  #schedule(): void {
    this.#due = true;
    queueMicrotask(() => {
      if (!this.#due || this.#cancelPause || this.#session.closed) return;
      this.#due = false;
      this.#sync();
      this.#cancelPause = after(this.#atLimit ? limitPause : syncPause, () => {
        this.#cancelPause = undefined;
        if (this.#due || this.#atLimit) this.#schedule();
      });
    });
  }

  /** Makes the watches cover the owners that are followed. A node refuses a whole watch for one owner, so they name only those that the ticket allows. */
  #sync(): void {
    this.#prune();

    const refused: string[] = [];
    for (const [owner, entry] of this.#followed) {
      if (this.#allows(owner)) entry.refused = false;
      else if (!entry.refused) {
        refused.push(owner);
        entry.refused = true;
        entry.latest = undefined;
        for (const follower of entry.followers.keys()) entry.followers.set(follower, undefined);
      }
    }
    for (const batch of this.#batches) {
      if (!batch.owners.every((owner) => this.#allows(owner))) this.#end(batch);
    }

    const waiting = [...this.#followed].flatMap(([owner, { batch, refused }]) => (batch || refused ? [] : [owner]));
    if (waiting.length > 0) waiting.push(...this.#merge(waiting.length));
    while (waiting.length > 0 && !this.#watches.full) this.#start(waiting.splice(0, maxOwners));

    const wasAtLimit = this.#atLimit;
    this.#atLimit = waiting.length > 0;
    if (this.#atLimit && !wasAtLimit) this.#session.report(tooManyWatches());
    if (refused.length > 0) this.#session.report(notAllowed(refused));
  }

  /** Forgets the owners whom nobody follows any more, and ends the watches that have no others. */
  #prune(): void {
    for (const [owner, { followers }] of this.#followed) if (followers.size === 0) this.#followed.delete(owner);
    for (const batch of this.#batches) if (this.#ownersOf(batch).length === 0) this.#end(batch);
  }

  /**
   * Ends the small watches whose owners should join so many new ones, and returns those owners. A watch takes part only if it has at most
   * twice as many as the others together. So 1,000 owners that come one by one need about ten watches, and each is requested about ten times.
   */
  #merge(added: number): string[] {
    const crowded = this.#batches.size >= mergeFrom;
    const bySize = [...this.#batches].map((batch) => ({ batch, owners: this.#ownersOf(batch) })).sort((a, b) => a.owners.length - b.owners.length);
    const merged: string[] = [];

    for (const { batch, owners } of bySize) {
      const total = added + merged.length;
      const needed = total > maxOwners * this.#watches.free || (crowded && owners.length <= 2 * total);
      if (!needed || owners.length === maxOwners) break;
      merged.push(...owners);
      this.#end(batch);
    }
    return merged;
  }

  #start(owners: string[]): void {
    const deliver = (event: OwnersEvent) => {
      for (const latest of event.owners) {
        const entry = this.#followed.get(latest.owner);
        if (entry?.batch !== batch) continue;
        entry.latest = latest;
        for (const follower of entry.followers.keys()) this.#tell(entry, follower);
      }
    };
    const fail = (error: unknown) => {
      // The node may end a watch before it confirms the narrower ticket. The next sync reports that.
      if (this.#session.tickets && hasCode(error, 'forbidden')) return this.#end(batch);
      for (const owner of this.#ownersOf(batch)) this.#followed.delete(owner);
      this.#end(batch);
      this.#session.report(error);
    };

    const entries = owners.map((owner) => this.#followed.get(owner) as Followed);
    const waitsForQuota = entries.some(({ latest }) => latest); // a follow that has worked must outlast a merge
    const batch: Batch = { owners, stop: this.#watches.start(this.#view, { owner: owners }, deliver, { fail, net: true, waitsForQuota }) };
    this.#batches.add(batch);
    for (const entry of entries) entry.batch = batch;
  }

  #end(batch: Batch): void {
    for (const owner of this.#ownersOf(batch)) (this.#followed.get(owner) as Followed).batch = undefined;
    this.#batches.delete(batch);
    batch.stop();
  }

  /** Returns the owners that depend on a watch. */
  #ownersOf(batch: Batch): string[] {
    return batch.owners.filter((owner) => this.#followed.get(owner)?.batch === batch);
  }
}

function isOwner(name: string): boolean {
  return fits(name, maxName) && !/^\.{0,2}$|\*$|\p{Cc}/u.test(name);
}

function abridge(owners: string[]): string {
  return owners.slice(0, maxNamed).join(', ') + (owners.length > maxNamed ? ` and ${owners.length - maxNamed} more` : '');
}

function notAllowed(owners: string[]): RollcallError {
  return new RollcallError('forbidden', `the ticket's claim follow lacks ${abridge(owners)}: add them to it, and call refreshTicket`);
}
