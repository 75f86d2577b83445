import { flagPrefix } from './roster.js';
import type { LeaseEvent, LeaseInfo, PeopleEvent, PersonChange, Snapshot } from './wire.js';

/** A lease, with the revision at which each value of its meta was first seen. */
type Entry = LeaseInfo & { seen: Map<string, number> };

/** Turns the lease events of a room into people events, for a cluster below rules level 5. */
export class Merger {
  #owners = new Map<string, string>(); // by lease id
  #leases = new Map<string, Map<string, Entry>>(); // by owner and id

  apply(event: Snapshot | LeaseEvent): PeopleEvent {
    const snapshot = event.type === 'snapshot';
    const leases = snapshot ? event.leases : event.lease && !event.leaves_filter ? [event.lease] : [];
    const entries = leases.map((lease) => this.#toEntry(lease));
    const touched = new Set<string>();
    for (const id of snapshot ? [...this.#owners.keys()] : [event.id]) {
      const owner = this.#owners.get(id);
      if (owner === undefined) continue;
      this.#owners.delete(id);
      this.#leases.get(owner)?.delete(id);
      touched.add(owner);
    }
    for (const entry of entries) {
      if (!entry.owner) continue;
      this.#owners.set(entry.id, entry.owner);
      this.#leases.set(entry.owner, (this.#leases.get(entry.owner) ?? new Map<string, Entry>()).set(entry.id, entry));
      touched.add(entry.owner);
    }
    return { type: 'people', revision: event.revision, snapshot, people: [...touched].flatMap((owner) => [{ owner, left: true }, ...this.#merge(owner)]) };
  }

  #toEntry(lease: LeaseInfo): Entry {
    const old = this.#leases.get(lease.owner ?? '')?.get(lease.id);
    const seenAt = (key: string) => (old?.meta[key] === lease.meta[key] && old?.seen.get(key)) || lease.revision;
    return { ...lease, seen: new Map(Object.keys(lease.meta).map((key) => [key, seenAt(key)])) };
  }

  #merge(owner: string): PersonChange[] {
    const leases = [...(this.#leases.get(owner)?.values() ?? [])];
    if (leases.length === 0) this.#leases.delete(owner);
    const members = leases.filter((lease) => flagOf(lease) === undefined).sort((a, b) => b.revision - a.revision);
    if (!members[0]) return [];
    const writes = members.flatMap(({ meta, seen }) => [...seen].map(([key, revision]) => ({ key, revision, value: meta[key] as string })));
    const meta = Object.fromEntries(writes.sort((a, b) => a.revision - b.revision).map(({ key, value }) => [key, value]));
    const flags = [...new Set(leases.flatMap((lease) => flagOf(lease) ?? []))].sort();
    return [{ owner, meta, flags, status: members[0].status, profile: members.find(({ profile }) => profile)?.profile }];
  }
}

function flagOf(lease: LeaseInfo): string | undefined {
  return lease.tags.find((tag) => tag.startsWith(flagPrefix))?.slice(flagPrefix.length);
}
