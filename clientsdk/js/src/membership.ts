import { Desired } from './desired.js';
import { Emitter } from './emitter.js';
import { toError } from './errors.js';
import { Lease } from './lease.js';
import type { RoomWatch, RoomWatches } from './roomwatch.js';
import type { Session } from './session.js';
import type { Meta } from './wire.js';

/** What a membership and its rooms use of their client. */
export interface RoomHost {
  session: Session;
  watches: RoomWatches;
  device: Lease | undefined;
  /** A ticket's owner is known before the first response or event. */
  owner: () => string | undefined;
  /** Called when a view may have become current. */
  onProgress(): void;
}

/** The lease and the views that all joins of one room share. The lease ends with the last join. */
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
    this.#views.delete(view.hasPeople);
    if (this.#views.size === 0) void this.lease.stop();
    view.stop();
  }
}

interface ViewEvents {
  /** The first state has arrived. A list of people includes this client. */
  ready: undefined;
  failed: Error;
}

/** The use of a room's watch by an observer, or by all joins of a membership. */
export class View extends Emitter<ViewEvents> {
  readonly hasPeople: boolean;
  readonly watch: RoomWatch;
  ready = false;
  users = 0;

  #host: RoomHost;
  #membership: Membership | undefined; // none for an observer
  #opened = false;
  #stopped = false;
  #subscriptions: (() => void)[];

  constructor(host: RoomHost, name: string, people: boolean, membership?: Membership) {
    super(['ready', 'failed'], host.session.report);
    this.hasPeople = people;
    this.watch = host.watches.acquire(name, people ? 'people' : 'count');
    this.#host = host;
    this.#membership = membership;
    this.ready = !membership && this.watch.socket !== undefined;

    // A refused registration closes the room, and explains more than a refused watch.
    const registered = Promise.resolve(membership?.lease.registered).catch(() => undefined);
    const fail = (error: unknown) => void registered.then(() => this.emit('failed', toError(error)));
    this.#subscriptions = [this.watch.on('failed', fail), this.watch.on('current', () => this.progress()), () => this.watch.release()];
    if (membership) this.#subscriptions.push(this.watch.keep(host.owner));

    // A list shows when it includes this client, so its watch need not wait for the registration. A count has to begin after it.
    const open = () => {
      if (this.#stopped) return;
      this.watch.open({ restart: membership && !people });
      this.#opened = true;
      this.progress();
    };
    (people ? Promise.resolve() : registered).then(open).catch(fail);
  }

  /** The view follows the cluster, and a member is in it. */
  get current(): boolean {
    const lease = this.#membership?.lease;
    const { socket, roster } = this.watch;
    if (!this.#opened || !socket || socket.reason) return false;
    return !lease || (lease.state === 'connected' && (!this.hasPeople || roster.revision >= lease.epoch));
  }

  stop(): void {
    this.#stopped = true;
    for (const unsubscribe of this.#subscriptions) unsubscribe();
  }

  /** Checks whether the view has become current. */
  progress(): void {
    this.#host.onProgress();
    if (this.ready || !this.current) return;
    this.ready = true;
    this.emit('ready', undefined);
  }
}
