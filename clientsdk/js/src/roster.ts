import { type Meta, patchMeta, type PeopleEvent, type PersonChange, type Profile } from './wire.js';

/** Somebody in a room, however many devices they use. */
export interface Person {
  readonly owner: string;
  /** The meta of all devices, merged key by key. The latest write wins. */
  readonly meta: Readonly<Meta>;
  /** The flags of all devices, sorted. */
  readonly flags: readonly string[];
  /** An invisible person is `online` in a room. */
  readonly status: 'online' | 'away' | 'busy';
  /** The claim `public_profile` of the person's ticket, which clients cannot forge. */
  readonly profile?: Profile;
}

/** One person's entry before and after an event. */
export interface Change {
  before: Person | undefined;
  after: Person | undefined;
}

/** The people of a room. */
export class Roster {
  /** The roster has all changes up to this revision. */
  revision = 0;

  #people = new Map<string, Person>();
  #sorted: readonly Person[] | undefined;
  #absent: string | undefined; // a member who is only kept in people
  #users: Iterable<{ member?: string }>;

  /** The member of any user stays in the roster while the client restores its membership. */
  constructor(users: Iterable<{ member?: string }>) {
    this.#users = users;
  }

  /** Sorted by owner. The array and each entry stay the same object until they change. */
  get people(): readonly Person[] {
    return (this.#sorted ??= [...this.#people.values()].sort((a, b) => (a.owner < b.owner ? -1 : 1)));
  }

  /** Applies an event, and returns the people whose entry differs afterwards. */
  apply({ people, revision, snapshot, more }: PeopleEvent): Change[] {
    const entries = new Map<string, Person | undefined>(); // after the event
    if (snapshot) for (const owner of this.#people.keys()) entries.set(owner, undefined);
    for (const change of people) {
      const { owner } = change;
      const old = entries.has(owner) || owner === this.#absent ? entries.get(owner) : this.#people.get(owner);
      entries.set(owner, change.left ? undefined : changed(old, change));
    }
    if (!more) this.revision = revision;

    return [...entries].flatMap(([owner, after]) => this.#show(owner, after));
  }

  /** Removes an absent member who has no user any more. */
  prune(): Change[] {
    return this.#absent === undefined ? [] : this.#show(this.#absent, undefined);
  }

  #show(owner: string, after: Person | undefined): Change[] {
    const before = this.#people.get(owner);
    const isKept = !after && [...this.#users].some(({ member }) => member === owner);
    if (isKept || owner === this.#absent) this.#absent = isKept ? owner : undefined;
    if (isKept || before === after || (before && after && JSON.stringify(before) === JSON.stringify(after))) return [];

    if (after) this.#people.set(owner, after);
    else this.#people.delete(owner);
    this.#sorted = undefined;
    return [{ before, after }];
  }
}

function sortKeys(meta: Meta): Meta {
  return Object.fromEntries(Object.entries(meta).sort(([a], [b]) => (a < b ? -1 : 1)));
}

function changed(old: Person | undefined, change: PersonChange): Person {
  const { owner, flags = old?.flags ?? [], status = old?.status ?? 'online', profile = old?.profile } = change;
  const meta = change.meta ? sortKeys(patchMeta(old?.meta, change.meta)) : { ...old?.meta };
  return profile ? { owner, meta, flags, status, profile } : { owner, meta, flags, status };
}
