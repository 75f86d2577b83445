import { type Changes, Desired, type Send } from './desired.js';
import { hasCode, isTransient } from './errors.js';
import type { RoomHost } from './membership.js';
import { Siblings, type Value } from './siblings.js';
import type { Socket } from './socket.js';
import { after } from './time.js';
import type { LeaseInfo, Meta, MetaPatch, WatchEvent } from './wire.js';

type Listed = LeaseInfo & { renewed_at: string; ttl_ms: number; expires_in_ms: number };

const unknownAge = 60_000; // of a change that the event log no longer has
const lookupTimeout = 10_000;

/**
 * The desired meta of a membership. Viewers let the lease with the latest revision win with all its
 * keys. So each request first adopts the values that the person's other devices wrote later.
 */
export class SharedMeta extends Desired {
  readonly siblings: Siblings;

  #host: RoomHost;
  #socket: Socket | undefined; // siblings is up to date on this one
  #asked = new Map<string, { at: number; known: number }>(); // for each key that waits: when, and the revision of siblings then
  #written = new Map<string, number>(); // the revision of each key's write
  #doubted = new Set<string>(); // keys of failed requests, which may still take effect
  #accepted = 0;

  constructor(host: RoomHost, service: string, meta: Meta | undefined) {
    super({ service, meta });
    this.siblings = new Siblings(host);
    this.#host = host;
    this.#socket = host.session.outlet;
    this.#ask(meta);
  }

  /** The lease hides a later value of another device, or has the value of a failed request. */
  get needsRepair(): boolean {
    const { own } = this.siblings;
    if (!own || own.revision < this.#accepted || this.pending) return false;
    return Object.keys(this.corrections()).some((key) => own.revision > (this.#newer(key)?.lease.revision ?? 0));
  }

  override add(changes: Changes): Promise<void> {
    this.#ask(changes.meta);
    return super.add(changes);
  }

  override async catchUp(socket: Socket): Promise<void> {
    if (socket === this.#socket || this.#asked.size + this.#written.size === 0) return;
    try {
      const query = { op: 'list', service: this.spec.service, owner: this.#host.owner(), limit: 1000 };
      const { alive, revision } = await socket.call<{ alive: LeaseInfo[]; revision: number }>(query);
      this.siblings.apply({ type: 'snapshot', revision, leases: alive });
      await this.#dropOvertaken(socket);
    } catch (error) {
      if (!hasCode(error, 'forbidden', 'invalid_request')) throw error; // the request itself will say so
    }
    this.#socket = socket;
  }

  protected override async send(send: Send, body: { meta?: Meta; merge_meta?: MetaPatch }) {
    // A key takes the other device's value first. The node ignores a write of the value that the lease has, and Siblings relies on it.
    const detour = Object.entries(body.merge_meta ?? {}).flatMap(([key, text]) => {
      const other = this.#newer(key)?.text ?? text;
      return other !== text && other !== this.spec.meta?.[key] ? [[key, other] as const] : [];
    });
    try {
      const first = detour.length > 0 ? send({ merge_meta: { ...this.corrections(), ...Object.fromEntries(detour) } }) : undefined;
      return (await Promise.all([first, send(body)]))[1];
    } catch (error) {
      const doubted = isTransient(error) ? Object.entries({ ...body.meta, ...body.merge_meta }) : detour;
      for (const [key] of doubted) this.#doubted.add(key);
      throw error;
    }
  }

  protected override corrections(): MetaPatch {
    const { own } = this.siblings;
    const wanted = new Map(Object.entries(this.spec.meta ?? {}));
    const shown = own && own.revision >= this.#accepted ? new Map(Object.entries(own.meta)) : wanted;
    const patch = [...wanted.keys(), ...this.#doubted].flatMap((key) => {
      const text = wanted.has(key) ? (this.#newer(key)?.text ?? wanted.get(key)) : undefined;
      return text !== wanted.get(key) || (this.#doubted.has(key) && text !== shown.get(key)) ? [[key, text ?? null] as const] : [];
    });
    return Object.fromEntries(patch);
  }

  protected override onAccepted(keys: string[], revision: number): void {
    const stamps = Object.entries(this.spec.meta ?? {}).map(([key, text]) => {
      const newer = this.#newer(key);
      const written = keys.includes(key) ? revision : (this.#written.get(key) ?? revision);
      return [key, Math.max(written, newer?.text === text ? newer.written : 0)] as const;
    });
    this.#written = new Map(stamps);
    this.#accepted = revision;
    for (const key of this.#asked.keys()) if (!this.writes.some(({ changes }) => changes.meta?.[key] !== undefined)) this.#asked.delete(key);
  }

  #ask(meta: MetaPatch | undefined): void {
    for (const key of Object.keys(meta ?? {})) this.#asked.set(key, { at: Date.now(), known: this.siblings.revision });
  }

  #newer(key: string): Value | undefined {
    const value = this.siblings.latest(key);
    return value && value.written > (this.#written.get(key) ?? Infinity) ? value : undefined;
  }

  /** Gives up the waiting keys that another device has written since. */
  async #dropOvertaken(socket: Socket): Promise<void> {
    for (const [key, { known }] of [...this.#asked]) {
      const other = this.siblings.latest(key);
      if (!other || other.changed <= known) continue;
      if ([this.spec.meta, this.siblings.own?.meta].some((meta) => meta?.[key] === other.text)) continue; // it has only adopted this device's value
      const [time, skew] = await Promise.all([timeOf(socket, other), skewOf(socket, other)]);
      if (skew === undefined) continue; // that device has gone, and its value with it
      if ((time ? time + skew : Date.now() - unknownAge) < (this.#asked.get(key)?.at ?? Infinity)) continue; // a late catchUp may find it written
      for (const { changes, shape } of this.writes) if (shape) delete changes.meta?.[key];
      this.#written.set(key, 0);
    }
  }
}

/** Returns how far this clock is ahead of the cluster's. A device tells that time; a membership mixes its own renewal with its device's TTL. */
async function skewOf(socket: Socket, { lease }: Value): Promise<number | undefined> {
  const asked = Date.now();
  const [device] = (await socket.call<{ leases: Listed[] }>({ op: 'lookup', ids: [lease.parent?.id ?? lease.id] })).leases;
  return device && (asked + Date.now()) / 2 - (Date.parse(device.renewed_at) + device.ttl_ms - device.expires_in_ms);
}

/** Looks up the time of a change in the event log. */
function timeOf(socket: Socket, { lease, changed }: Value): Promise<number | undefined> {
  const done = new AbortController();
  return new Promise<number | undefined>((resolve, reject) => {
    done.signal.onabort = after(lookupTimeout, () => resolve(undefined));
    const receive = (event: WatchEvent) => resolve('at' in event ? Date.parse(event.at) : undefined);
    socket.watch({ service: lease.service, after: changed - 1 }, receive, done.signal).catch(() => (socket.reason ? reject(socket.reason) : resolve(undefined)));
  }).finally(() => done.abort());
}
