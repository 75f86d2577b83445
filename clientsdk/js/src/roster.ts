import type { LeaseEvent, LeaseInfo, Meta, Profile, Snapshot } from './wire.js';

/** Somebody in a room, however many devices they use. */
export interface Person {
  readonly owner: string;
  /** The meta of all devices, merged key by key. The latest write wins. */
  readonly meta: Readonly<Meta>;
  /** The flags of all devices, sorted. */
  readonly flags: readonly string[];
  /** An invisible person is `online` in a room. This property is enumerable only if it has another value. */
  readonly status: 'online' | 'away' | 'busy';
  /** The claim `public_profile` of the person's ticket, which clients cannot forge. */
  readonly profile?: Profile;
}

/** One person's entry before and after an event. */
export type Change = [before: Person | undefined, after: Person | undefined];

/** A lease, with the revision of the last change of its meta. A new status or profile also raises its own revision. */
type Entry = LeaseInfo & { written: number };

export const flagPrefix = 'flag:';

/** Derives the people of a room from its leases. */
export class Roster {
  #owners = new Map<string, string>(); // by lease id
  #leases = new Map<string, Map<string, Entry>>(); // by owner and id
  #people = new Map<string, Person>();
  #sorted: readonly Person[] | undefined;
  #member: (() => string | undefined) | undefined;

  /** The owner member stays in the roster while the client restores its membership. */
  constructor(member?: () => string | undefined) {
    this.#member = member;
  }

  /** Sorted by owner. The array and each entry stay the same object until they change. */
  get people(): readonly Person[] {
    return (this.#sorted ??= [...this.#people.values()].sort((a, b) => (a.owner < b.owner ? -1 : 1)));
  }

  has(id: string): boolean {
    return this.#owners.has(id);
  }

  /** Applies an event, and returns the people whose entry differs afterwards. */
  apply(event: Snapshot | LeaseEvent): Change[] {
    const old = event.type === 'updated' ? this.#leases.get(event.owner ?? '')?.get(event.id) : undefined;
    const touched = new Set<string>();
    for (const id of event.type === 'snapshot' ? [...this.#owners.keys()] : [event.id]) {
      const owner = this.#owners.get(id);
      if (owner === undefined) continue;
      this.#owners.delete(id);
      this.#leases.get(owner)?.delete(id);
      touched.add(owner);
    }
    for (const lease of event.type === 'snapshot' ? event.leases : [event.leaves_filter ? undefined : event.lease]) {
      if (!lease?.owner) continue;
      this.#owners.set(lease.id, lease.owner);
      const written = old && canonical(old.meta) === canonical(lease.meta) ? old.written : lease.revision;
      this.#leases.set(lease.owner, (this.#leases.get(lease.owner) ?? new Map<string, Entry>()).set(lease.id, { ...lease, written }));
      touched.add(lease.owner);
    }
    return [...touched].flatMap((owner) => this.#recompute(owner));
  }

  #recompute(owner: string): Change[] {
    const leases = [...(this.#leases.get(owner)?.values() ?? [])];
    if (leases.length === 0) this.#leases.delete(owner);
    const before = this.#people.get(owner);
    const after = toPerson(owner, leases);
    if (fingerprint(before) === fingerprint(after) || (!after && owner === this.#member?.())) return [];
    if (after) this.#people.set(owner, after);
    else this.#people.delete(owner);
    this.#sorted = undefined;
    return [[before, after]];
  }
}

function toPerson(owner: string, leases: Entry[]): Person | undefined {
  const members = memberships(leases);
  const flags = new Set(leases.flatMap((lease) => flagOf(lease) ?? []));
  if (members.length === 0) return undefined;
  const newest = [...members].sort((a, b) => b.revision - a.revision);
  const status = newest[0]?.status ?? 'online';
  const profile = newest.find((lease) => lease.profile)?.profile;
  const person = { owner, meta: mergeMeta(members), flags: [...flags].sort(), ...(profile && { profile }) };
  return Object.defineProperty(person, 'status', { value: status, enumerable: status !== 'online' }) as typeof person & Person;
}

export function flagOf(lease: LeaseInfo): string | undefined {
  return lease.tags.find((tag) => tag.startsWith(flagPrefix))?.slice(flagPrefix.length);
}

/** Returns the leases that are not flags, with the latest write last. */
function memberships(leases: Entry[]): Entry[] {
  return leases.filter((lease) => flagOf(lease) === undefined).sort((a, b) => a.written - b.written);
}

function mergeMeta(leases: LeaseInfo[]): Meta {
  return Object.fromEntries(leases.flatMap(({ meta }) => Object.entries(meta)));
}

function fingerprint(person: Person | undefined): string | undefined {
  return person && JSON.stringify([person.status, person.profile, person.flags, canonical(person.meta)]);
}

function canonical(meta: Meta): string {
  return JSON.stringify(Object.entries(meta).sort(([a], [b]) => (a < b ? -1 : 1)));
}
