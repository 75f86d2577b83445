import { type Meta, patchMeta, type PeopleEvent, type PersonChange, type Profile } from './wire.js';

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
export interface Change {
  before: Person | undefined;
  after: Person | undefined;
}

export const flagPrefix = 'flag:';

/** The people of a room. */
export class Roster {
  /** The roster has all changes up to this revision. */
  revision = 0;

  #reported = new Map<string, Person>();
  #people = new Map<string, Person>(); // as the application sees them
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

  /** Applies an event, and returns the people whose entry differs afterwards. */
  apply({ people, revision, snapshot, more }: PeopleEvent): Change[] {
    if (snapshot) this.#reported.clear();
    for (const change of people) {
      if (change.left) this.#reported.delete(change.owner);
      else this.#reported.set(change.owner, changed(this.#reported.get(change.owner), change));
    }
    if (!more) this.revision = revision;

    const changes: Change[] = [];
    if (snapshot) for (const owner of this.#people.keys()) this.show(owner, changes);
    for (const { owner } of people) this.show(owner, changes);
    return changes;
  }

  /** Brings one person's entry up to date, and adds the change to changes. */
  show(owner: string, changes: Change[] = []): Change[] {
    const before = this.#people.get(owner);
    const after = this.#reported.get(owner);
    const same = before === after || (before && after && JSON.stringify(before) === JSON.stringify(after));
    if (same || (!after && owner === this.#member?.())) return changes;

    if (after) this.#people.set(owner, after);
    else this.#people.delete(owner);
    this.#sorted = undefined;
    changes.push({ before, after });
    return changes;
  }
}

function sortKeys(meta: Meta): Meta {
  return Object.fromEntries(Object.entries(meta).sort(([a], [b]) => (a < b ? -1 : 1)));
}

function changed(old: Person | undefined, change: PersonChange): Person {
  const { owner, flags = old?.flags ?? [], status = old?.status ?? 'online', profile = old?.profile } = change;
  const meta = change.meta ? sortKeys(patchMeta(old?.meta, change.meta)) : { ...old?.meta };
  const person = profile ? { owner, meta, flags, profile } : { owner, meta, flags };
  return Object.defineProperty(person, 'status', { value: status, enumerable: status !== 'online' }) as typeof person & Person;
}
