import { call, type Listener } from './emitter.js';
import { hasCode, RollcallError } from './errors.js';
import type { Session } from './session.js';
import type { Watches } from './watch.js';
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

const maxOwners = 1000; // of a watch
const maxName = 128; // bytes
const maxNamed = 10; // owners in an error message

/**
 * Calls listener once for each owner, and then whenever an owner's presence changes. A node refuses
 * a whole watch for one owner, so the watches name only the owners that the current ticket allows.
 */
export function follow(session: Session, watches: Watches, owners: Iterable<string>, listener: Listener<Presence>, options: FollowOptions): () => void {
  if (typeof owners === 'string') throw new TypeError('follow takes a list of owners');
  if (session.closed) throw session.closed;
  const named = [...new Set(owners)];
  const wanted = named.filter(isOwner);
  const invalid = named.filter((owner) => !isOwner(owner)).map((owner) => JSON.stringify(owner));
  if (invalid.length > 0) queueMicrotask(() => session.report(new RollcallError('invalid_request', `follow skips invalid owners: ${abridge(invalid)}`)));
  const known = new Map<string, string>(); // a new snapshot repeats every owner
  const stops: (() => void)[] = [];
  let refused = new Set<string>();
  let watching = false;
  let stopped = false;

  const deliver = (event: OwnersEvent) => {
    for (const { owner, online, last_seen, status } of event.owners) {
      const presence: Presence = { owner, online, lastSeen: last_seen ? new Date(last_seen) : undefined };
      if (options.status) presence.status = online ? (status ?? 'online') : 'offline';
      const state = `${online} ${last_seen} ${presence.status}`;
      if (stopped || known.get(owner) === state) continue;
      known.set(owner, state);
      call(listener, presence, session.report);
    }
  };
  const fail = (error: unknown) => {
    // The node may end a watch before it confirms the narrower ticket. The next sync reports that.
    if (session.tickets && hasCode(error, 'forbidden')) watching = false;
    else session.report(error);
  };
  const sync = () => {
    const now = new Set(wanted.filter((owner) => session.tickets?.mayFollow(owner) === false));
    const added = [...now].filter((owner) => !refused.has(owner));
    if (watching && added.length === 0 && now.size === refused.size) return;
    refused = now;
    for (const owner of added) known.delete(owner);
    if (added.length > 0) queueMicrotask(() => session.report(notAllowed(added)));
    for (const stopWatch of stops.splice(0)) stopWatch();
    for (const rest = wanted.filter((owner) => !refused.has(owner)); rest.length > 0; ) {
      stops.push(watches.start(options.status ? 'status' : 'owners', { owner: rest.splice(0, maxOwners) }, deliver, { fail, net: true }));
    }
    watching = true;
  };
  // A refresh wakes the session, and a new socket changes it.
  const subscriptions = (['wake', 'change'] as const).map((name) => session.on(name, () => session.isOpen && !stopped && sync()));
  const stop = () => {
    stopped = true;
    for (const end of [...subscriptions, ...stops]) end();
  };
  try {
    sync();
  } catch (error) {
    stop();
    throw error;
  }
  return stop;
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
