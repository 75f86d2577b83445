import type { RoomHost } from './membership.js';
import { flagOf } from './roster.js';
import type { LeaseEvent, LeaseInfo, Snapshot } from './wire.js';

/** The value of one key in the meta of a membership. */
export interface Value {
  text: string;
  lease: LeaseInfo;
  /** The revision at which it was first seen. */
  changed: number;
  /** The last revision at which it may have been written. During a gap it may have changed, and changed back. */
  written: number;
  /** The last values before it. */
  former: string[];
}

const maxFormer = 8;
const maxDevices = 32; // beyond them, those that have left are forgotten

/** Tracks when each device of one person wrote each key of its meta in a room. */
export class Siblings {
  revision = 0;

  #host: RoomHost;
  #devices = new Map<string, { lease: LeaseInfo; alive: boolean; values: Map<string, Value> }>();

  constructor(host: RoomHost) {
    this.#host = host;
  }

  get #self(): string {
    return this.#host.device?.id ?? '';
  }

  /** The membership of this device. */
  get own(): LeaseInfo | undefined {
    const device = this.#devices.get(this.#self);
    return device?.alive ? device.lease : undefined;
  }

  /** Returns the latest value that another device has for a key. */
  latest(key: string): Value | undefined {
    const values = [...this.#devices].flatMap(([id, { alive, values }]) => (alive && id !== this.#self && values.get(key)) || []);
    return values.sort((a, b) => b.written - a.written)[0];
  }

  /** Applies an event of the room, and reports whether it was news about the person. */
  apply(event: Snapshot | LeaseEvent): boolean {
    const gap = event.type === 'snapshot';
    if (event.revision <= this.revision || (!gap && event.owner !== this.#host.owner())) return false;
    this.revision = event.revision;
    for (const device of this.#devices.values()) device.alive &&= !gap && device.lease.epoch !== event.epoch;
    const leases = (gap ? event.leases : event.lease ? [event.lease] : []).filter((lease) => lease.owner === this.#host.owner() && flagOf(lease) === undefined);
    const own = leases.find((lease) => lease.parent?.id === this.#self) ?? this.own;
    for (const lease of leases) this.#note(lease, own, gap);
    for (const [id, { alive }] of this.#devices) if (!alive && this.#devices.size > maxDevices) this.#devices.delete(id);
    return true;
  }

  #note(lease: LeaseInfo, own: LeaseInfo | undefined, gap: boolean): void {
    const { revision, epoch, parent } = lease;
    const id = parent?.id ?? lease.id;
    const before = this.#devices.get(id);
    if (before && before.lease.epoch > epoch) return;
    const same = before?.lease.epoch === epoch;
    // A device that woke while this one was away could not know better than to bring its old values.
    const woke = before?.lease.parent?.epoch !== parent?.epoch && !(own && own.epoch < epoch);
    const unseen = gap && same && revision > Math.max(before.lease.revision, own?.revision ?? 0);
    const changes = Object.keys({ ...before?.lease.meta, ...lease.meta }).filter((key) => before?.lease.meta[key] !== lease.meta[key]).length;
    const values = new Map<string, Value>();
    for (const [key, text] of Object.entries(lease.meta)) {
      const old = same || woke ? before?.values.get(key) : undefined;
      // A device adopts the latest value before it writes over it. One that skips to an earlier value of this device,
      // while it writes another key, was only behind.
      const mine = own && id !== this.#self && same && !gap ? this.#devices.get(this.#self)?.values.get(key) : undefined;
      const skips = old && mine && mine.written > old.written && mine.text !== old.text && mine.former.includes(text);
      const behind = skips && changes > 1 && (this.latest(key)?.written ?? 0) <= mine.written;
      const { changed = revision, written = revision } = old?.text === text || behind ? old : {};
      const former = old && old.text !== text ? [...old.former, old.text].slice(-maxFormer) : (old?.former ?? []);
      values.set(key, { text, lease, changed, former, written: unseen ? revision : written });
    }
    this.#devices.set(id, { lease, alive: true, values });
  }
}
