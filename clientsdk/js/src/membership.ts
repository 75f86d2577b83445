import { Desired } from './desired.js';
import { Emitter } from './emitter.js';
import { toError } from './errors.js';
import { Lease } from './lease.js';
import { Merger } from './merger.js';
import { type Person, Roster } from './roster.js';
import type { Session } from './session.js';
import type { Socket } from './socket.js';
import type { Watches } from './watch.js';
import type { CountEvent, Meta, PeopleEvent } from './wire.js';

/** What a membership and its rooms use of their client. */
export interface RoomHost {
  session: Session;
  watches: Watches;
  device: Lease | undefined;
  /** A ticket's owner is known before the first response or event. */
  owner: () => string | undefined;
  /** Called when a view may have become current. */
  onProgress(): void;
}

/** The lease and the watches that all joins of one room share. The lease ends with the last join. */
export class Membership {
  readonly host: RoomHost;
  readonly name: string;
  readonly lease: Lease;

  #views = new Map<boolean, View>(); // with and without people

  constructor(host: RoomHost, name: string, meta: Meta | undefined) {
    this.host = host;
    this.name = name;
    this.lease = new Lease(host.session, new Desired({ service: name, meta }, { dated: true }), { parent: host.device });
    this.lease.on('state', () => {
      for (const view of this.#views.values()) view.progress();
    });
  }

  /** Counts a join. Each needs one release. */
  acquire(people: boolean): View {
    const view = this.#views.get(people) ?? new View(this.host, this.name, people, this);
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
  readonly roster: Roster;
  count: number | undefined; // only without people
  ready = false;
  users = 0;

  #host: RoomHost;
  #membership: Membership | undefined; // none for an observer
  #socket: Socket | undefined; // on which the watch has last caught up
  #stopped = false;
  #stopWatch: (() => void) | undefined;

  constructor(host: RoomHost, name: string, people: boolean, membership?: Membership) {
    super(['ready', 'change', 'join', 'leave', 'failed'], host.session.report);
    this.hasPeople = people;
    this.roster = new Roster(membership && host.owner);
    this.#host = host;
    this.#membership = membership;
    // A refused registration closes the room, and explains more than a refused watch.
    const registered = Promise.resolve(membership?.lease.registered).catch(() => undefined);
    const fail = (error: unknown) => void registered.then(() => this.emit('failed', toError(error)));
    const onCurrent = (socket: Socket) => {
      this.#socket = socket;
      this.progress();
    };
    const merger = new Merger();
    const watch = () => {
      if (this.#stopped) return;
      this.#stopWatch = people
        ? host.watches.start('people', { service: name }, (event) => this.#applyPeople(event.type === 'people' ? event : merger.apply(event)), { fail, onCurrent, net: true })
        : host.watches.start('count', { service: name }, (event) => this.#applyCount(event), { fail, onCurrent });
    };
    // A list shows when it includes this client, so its watch need not wait for the registration.
    (people ? Promise.resolve() : registered).then(watch).catch(fail);
  }

  /** The view follows the cluster, and a member is in it. */
  get current(): boolean {
    const lease = this.#membership?.lease;
    if (!this.#socket || this.#socket.reason) return false;
    return !lease || (lease.state === 'connected' && (!this.hasPeople || this.roster.revision >= lease.epoch));
  }

  stop(): void {
    this.#stopped = true;
    this.#stopWatch?.();
  }

  #applyPeople(event: PeopleEvent): void {
    const changes = this.roster.apply(event);
    for (const [before, after] of changes) {
      if (after && !before) this.emit('join', after);
      if (before && !after) this.emit('leave', before);
    }
    if (changes.length > 0) this.emit('change', undefined);
  }

  #applyCount({ owners }: CountEvent): void {
    if (owners === this.count) return;
    this.count = owners;
    this.emit('change', undefined);
  }

  /** Checks whether the view has become current. */
  progress(): void {
    this.#host.onProgress();
    if (this.ready || !this.current) return;
    this.ready = true;
    this.emit('ready', undefined);
  }
}
