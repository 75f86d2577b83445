import { Emitter } from './emitter.js';
import { toError } from './errors.js';
import { Lease } from './lease.js';
import { type Person, Roster } from './roster.js';
import type { Session } from './session.js';
import type { Watches } from './watch.js';
import type { CountEvent, LeaseEvent, Meta, MetaPatch, Snapshot } from './wire.js';

/** What a membership and its rooms use of their client. */
export interface RoomHost {
  session: Session;
  watches: Watches;
  device: Lease | undefined;
  owner: string | undefined;
}

/** The lease and the watches that all joins of one room share. The lease ends with the last join. */
export class Membership {
  readonly host: RoomHost;
  readonly name: string;
  readonly lease: Lease;

  #views = new Map<boolean, View>(); // with and without people
  // The keys that this device has written since another device of the person wrote at this revision.
  #written = { revision: 0, keys: new Set<string>() };

  constructor(host: RoomHost, name: string, meta: Meta | undefined) {
    this.host = host;
    this.name = name;
    this.lease = new Lease(host.session, { service: name, meta }, { parent: host.device });
  }

  /** Counts a join. Each needs one release. */
  acquire(people: boolean): View {
    const view = this.#views.get(people) ?? new View(this.host, this.name, people, this.lease);
    this.#views.set(people, view);
    view.users++;
    return view;
  }

  release(view: View): void {
    if (--view.users > 0) return;
    view.stop();
    this.#views.delete(view.hasPeople);
    if (this.#views.size === 0) void this.lease.stop();
  }

  /**
   * Merges changes into the meta. That makes this membership the person's latest, so it first adopts
   * the values that other devices have written over its own, which would otherwise come back.
   */
  async update(changes: MetaPatch): Promise<void> {
    const { revision, meta } = this.#views.get(true)?.roster.overrides(this.lease.id) ?? { revision: 0, meta: [] };
    if (revision > this.#written.revision) this.#written = { revision, keys: new Set() };
    const adopted = meta.filter(([key]) => !this.#written.keys.has(key));
    // The roster may not show this update yet when the next one is made.
    if (revision > 0) for (const key of Object.keys(changes)) this.#written.keys.add(key);
    // Two requests, because the node ignores a write of the value that the lease already has.
    const patches = adopted.length > 0 ? [Object.fromEntries(adopted), changes] : [changes];
    await Promise.all(patches.map((patch) => this.lease.update({ meta: patch })));
  }
}

interface ViewEvents {
  /** The first state has arrived. A list of people includes this client. */
  ready: undefined;
  change: undefined;
  join: Person;
  leave: Person;
  failed: Error;
}

/** One watch of a room: its people, or only their number. */
export class View extends Emitter<ViewEvents> {
  readonly hasPeople: boolean;
  readonly roster = new Roster();
  count: number | undefined; // only without people
  ready = false;
  users = 0;

  #stopWatch: (() => void) | undefined;

  constructor(host: RoomHost, name: string, people: boolean, lease?: Lease) {
    super(['ready', 'change', 'join', 'leave', 'failed'], host.session.report);
    this.hasPeople = people;
    const fail = (error: unknown) => this.emit('failed', toError(error));
    Promise.resolve(lease?.registered)
      .then(() => {
        if (lease && this.users === 0) return;
        this.#stopWatch = people
          ? host.watches.start('leases', { service: name }, (event) => this.#applyLeases(event, lease?.id), fail)
          : host.watches.start('count', { service: name }, (event) => this.#applyCount(event), fail);
      })
      .catch(fail);
  }

  stop(): void {
    this.#stopWatch?.();
  }

  #applyLeases(event: Snapshot | LeaseEvent, ownID?: string): void {
    const changes = this.roster.apply(event);
    if (!ownID || this.roster.has(ownID)) this.#setReady();
    for (const [before, after] of changes) {
      if (after && !before) this.emit('join', after);
      if (before && !after) this.emit('leave', before);
    }
    if (changes.length > 0) this.emit('change', undefined);
  }

  #applyCount({ owners }: CountEvent): void {
    if (owners === this.count) return;
    this.count = owners;
    this.#setReady();
    this.emit('change', undefined);
  }

  #setReady(): void {
    if (this.ready) return;
    this.ready = true;
    this.emit('ready', undefined);
  }
}
