import { copy, extend, isRecord } from './copy.js';
import { hasCode, isGone, isTransient } from './errors.js';
import { fits, type Grant, maxMetaValue, type Meta, type MetaPatch, patchMeta, type Status } from './wire.js';
import { WriteTimes } from './written.js';

/** The body of a registration. */
export interface Spec {
  id?: string;
  service?: string;
  address?: string;
  port?: number;
  tags?: string[];
  meta?: Meta;
  owner?: string;
  /** A parent that never registers again, such as a lock. */
  parent?: { id: string; epoch: number };
  ttl_ms?: number;
  leave_on_close_ms?: number;
  idle?: boolean;
}

export interface LeaseUpdate {
  state?: 'alive' | 'draining';
  address?: string;
  port?: number;
  tags?: string[];
  meta?: MetaPatch;
}

export interface Changes extends LeaseUpdate {
  idle?: boolean;
  choice?: { status: Status; seq: number; at: number };
}

interface Write {
  changes: Changes;
  calledAt: number;
  /** The names of what it changes, or undefined if it needs a request of its own. */
  shape: string | undefined;
  resolve(): void;
  reject(error: unknown): void;
}

/** Sends the body of a registration or an update once. */
export type Send = (body: Pick<Spec, 'address' | 'port'> & Record<string, unknown>) => Promise<Grant>;

const maxWrites = 10_000; // beyond them, a write replaces the oldest one of the same shape

/** What the application wants a lease to be: what the cluster has accepted, and the writes that wait. */
export class Desired {
  /** A write enters spec and draining only when the cluster has accepted it, so an invalid one leaves no trace. */
  spec: Spec;
  draining = false;
  #writes: Write[] = [];
  #granted = false;
  #times: WriteTimes | undefined;

  /** With dated, the requests say when each key of the meta was written. */
  constructor(spec: Spec, { dated = false } = {}) {
    this.spec = copy(spec);
    if (dated) this.#times = new WriteTimes(spec.meta);
  }

  get pending(): boolean {
    return this.#writes.length > 0;
  }

  /** Settles when the cluster has accepted or refused the changes. */
  add(changes: Changes): Promise<void> {
    return new Promise((resolve, reject) => {
      changes = copy(changes);
      if (isRecord(changes.meta)) changes.meta = Object.fromEntries(Object.entries(changes.meta).filter(([, value]) => value !== undefined));
      const shape = shapeOf(changes);
      const oldest = shape && this.#writes.length >= maxWrites ? this.#writes.findIndex((write) => write.shape === shape) : -1;
      if (oldest >= 0) this.#writes.splice(oldest, 1)[0]?.resolve();
      this.#writes.push({ changes, calledAt: Date.now(), shape, resolve, reject });
    });
  }

  abandon(reason: unknown): void {
    for (const write of this.#writes.splice(0)) write.reject(reason);
  }

  /** Registers with the waiting writes, so that nobody sees the state before them. A repeated request may get the grant of an earlier body. */
  async register(send: Send, repeated: boolean, batch = this.#mergeable()): Promise<void> {
    const changes = merge(batch);
    try {
      const spec = batch.length > 0 ? apply(this.spec, changes) : this.spec;
      const dated = this.#times?.date(spec.meta, batch);
      const grant = await send(extend(spec, { choice: aged(changes.choice), written: dated?.written }));
      if (!repeated) dated?.accept(grant);
      this.#accept(repeated ? [] : batch);
      this.#granted = true;
    } catch (error) {
      if (!this.#granted || batch.length === 0 || !hasCode(error, 'invalid_request', 'too_large')) throw error;
      await this.register(send, repeated, []);
    }
  }

  /** Sends the next writes as one request. If the node refuses it, halving finds the write at fault. */
  async write(send: Send, batch = this.#writes[0]?.shape ? this.#mergeable() : this.#writes.slice(0, 1)): Promise<void> {
    if (batch.length === 0) return;
    const { meta, ...fields } = merge(batch);
    try {
      const dated = this.#times?.date(meta, batch);
      const response = await send({ ...fields, choice: aged(fields.choice), merge_meta: meta, written: dated?.written });
      dated?.accept(response);
      this.#accept(batch);
    } catch (error) {
      if (isTransient(error) || isGone(error) || hasCode(error, 'unauthenticated')) throw error;
      if (batch.length > 1) return this.write(send, batch.slice(0, batch.length >> 1));
      this.#remove(batch);
      batch[0]?.reject(error);
    }
  }

  #accept(batch: Write[]): void {
    if (batch.length === 0) return;
    const changes = merge(batch);
    this.spec = apply(this.spec, changes);
    if (changes.state) this.draining = changes.state === 'draining';
    this.#remove(batch);
    for (const write of batch) write.resolve();
  }

  #mergeable(): Write[] {
    const end = this.#writes.findIndex((write) => !write.shape);
    return this.#writes.slice(0, end < 0 ? undefined : end);
  }

  #remove(batch: Write[]): void {
    const done = new Set(batch);
    this.#writes = this.#writes.filter((write) => !done.has(write));
  }
}

/** Watchers must see each state of a service, and a later value must not hide the refusal of an invalid one. */
function shapeOf({ meta = {}, idle, choice, ...others }: Changes): string | undefined {
  const valid = isRecord(meta) && Object.values(meta).every((value) => value === null || fits(value, maxMetaValue));
  return valid && Object.keys(others).length === 0 ? JSON.stringify([Object.keys(meta), typeof idle, typeof choice]) : undefined;
}

function aged(choice: Changes['choice']): object | undefined {
  return choice && { status: choice.status, seq: choice.seq, age_ms: Math.max(0, Date.now() - choice.at) };
}

function merge(batch: Write[]): Changes {
  let merged: Changes = {};
  for (const { changes } of batch) {
    merged = { ...merged, ...changes, meta: merged.meta ? { ...merged.meta, ...changes.meta } : changes.meta };
  }
  return merged;
}

function apply(spec: Spec, changes: Changes): Spec {
  const { address = spec.address, port = spec.port, tags = spec.tags, idle = spec.idle } = changes;
  return extend(spec, { address, port, tags, idle, meta: changes.meta ? patchMeta(spec.meta, changes.meta) : spec.meta });
}
