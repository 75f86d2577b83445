// The JSON of the server, as far as the client reads it. docs/openapi.yaml has all fields.

export type Meta = Record<string, string>;

export const maxMetaPairs = 32;
export const maxMetaValue = 512; // bytes

/** Changes to a meta: `null` removes a key, and keys that are not named stay. */
export type MetaPatch = Record<string, string | null>;

/** What a person can choose. Followers see an invisible person as offline. */
export type Status = 'online' | 'away' | 'busy' | 'invisible';

/** The claim `public_profile` of a ticket. */
export type Profile = Readonly<Record<string, unknown>>;

/** A kick, or with `until` a ban. */
export interface Ban {
  /** Tickets up to this time are refused, in RFC 3339. */
  issued_before: string;
  owner: string;
  room?: string;
  until?: string;
  reason?: string;
}

export interface Problem {
  code: string;
  detail: string;
  status: number;
  retryable: boolean;
  field?: string;
  /** Tells apart problems with the same code. */
  subcode?: string;
  reason?: string;
  current_seq?: number;
  certificate?: EndRecord;
  ban?: Ban;
}

/** A live lease, as lists and watches return it. */
export interface LeaseInfo {
  id: string;
  epoch: number;
  service: string;
  address: string;
  port: number;
  tags: string[];
  meta: Meta;
  state: 'alive' | 'draining' | 'held';
  /** A held lease was draining before. */
  was_draining?: boolean;
  revision: number;
  owner?: string;
  parent?: { id: string; epoch: number };
  /** The critical check that keeps the lease draining. */
  check?: { status: 'critical'; output?: string };
  pinged?: boolean;
  /** The owner's status, unless it is `online`. */
  status?: Status;
  idle?: boolean;
  profile?: Profile;
}

/** Says why a lease ended. */
export interface EndRecord {
  id: string;
  epoch: number;
  cause: 'expired' | 'left' | 'evicted' | 'replaced';
  at: string;
  with_parent?: boolean;
  /** With the cause `left`: the holder had failed. */
  failed?: boolean;
  reason?: string;
  pinged?: boolean;
}

/** All leases that match a watch. It replaces whatever the watch delivered before. */
export interface Snapshot {
  type: 'snapshot';
  revision: number;
  leases: LeaseInfo[];
}

export interface LeaseEvent {
  type: 'registered' | 'updated' | 'draining' | 'held' | 'released' | 'left' | 'expired' | 'evicted' | 'replaced';
  revision: number;
  id: string;
  epoch: number;
  service: string;
  at: string;
  /** The lease after the change, unless it has ended. */
  lease?: LeaseInfo;
  certificate?: EndRecord;
  /** The lease is alive, but no longer matches the watch. */
  leaves_filter?: boolean;
  owner?: string;
  owner_first?: boolean;
  owner_last?: boolean;
}

export interface OwnersEvent {
  type: 'owners';
  revision: number;
  owners: { owner: string; online: boolean; last_seen?: string; status?: 'away' | 'busy' }[];
}

export interface CountEvent {
  type: 'count';
  revision: number;
  leases: number;
  owners: number;
}

/** The fields of a person that have changed. */
export interface PersonChange {
  owner: string;
  left?: boolean;
  meta?: MetaPatch;
  flags?: string[];
  status?: Exclude<Status, 'invisible'>;
  profile?: Profile | null;
}

export interface PeopleEvent {
  type: 'people';
  revision: number;
  people: PersonChange[];
  snapshot?: boolean;
  more?: boolean;
}

export type WatchEvent =
  | (Snapshot & { more?: boolean })
  | LeaseEvent
  | OwnersEvent
  | PeopleEvent
  | CountEvent
  | { type: 'bookmark'; revision: number };

/** The response to a registration or a heartbeat. */
export interface Grant {
  id: string;
  epoch: number;
  revision: number;
  seq: number;
  ttl_ms: number;
  expires_in_ms: number;
  heartbeat_every_ms: number;
  /** The heartbeat has extended nothing. */
  duplicate?: boolean;
  /** For how long the node has delayed a background heartbeat. */
  waited_ms?: number;
  /** The cluster's time, from which the ages in the request count. */
  written_ms?: number;
  lock_state?: 'held' | 'waiting';
  /** Only in the response to `join`. A refused room has no epoch. */
  rooms?: { id: string; epoch?: number }[];
}

/** The response to `auth`. A token gets none of the fields. */
export interface Admission {
  owner?: string;
  ns?: string;
  expires_in_ms?: number;
}

export interface Mail {
  id: string;
  from: string;
  body?: unknown;
  body_b64?: string;
  enqueued_at: string;
  offset: number;
  attempts: number;
  /** The node holds back all later messages until this one has ended. */
  strict?: boolean;
  /** A nack of this message holds back the later ones. */
  ordered?: boolean;
  expires_in_ms?: number;
  service?: string;
}

export interface Request {
  op: string;
  [field: string]: unknown;
}

export type Push =
  | { op: 'message'; to: string; message: Mail; session_ms: number }
  | { op: 'missed'; to: string; service?: string; revision: number }
  | { op: 'lost'; id: string; epoch: number; certificate: EndRecord | null };

export type Frame =
  | Push
  | { op: 'ok'; rid: number; waited_ms?: number }
  | ({ op: 'error'; rid: number | null } & Problem)
  | { op: 'event'; rid: number; event: WatchEvent }
  | { op: 'draining' };

/** Reports whether a value is a string that has at most so many bytes of valid UTF-8. */
export function fits(value: unknown, bytes: number): boolean {
  return typeof value === 'string' && !/\p{Cs}/u.test(value) && new TextEncoder().encode(value).length <= bytes;
}

export function patchMeta(meta: Meta | undefined, patch: MetaPatch | undefined): Meta {
  return Object.fromEntries(Object.entries({ ...meta, ...patch }).filter((pair): pair is [string, string] => pair[1] !== null));
}

export function fromBase64(text: string): Uint8Array {
  return Uint8Array.from(atob(text), (byte) => byte.charCodeAt(0));
}

/** Returns a random UUID. Pages that are served over plain HTTP lack `crypto.randomUUID`. */
export function uuid(): string {
  if (typeof crypto.randomUUID === 'function') return crypto.randomUUID();

  const digits = crypto.getRandomValues(new Uint8Array(36));
  return 'xxxxxxxx-xxxx-4xxx-yxxx-xxxxxxxxxxxx'.replace(/[xy]/g, (kind, i: number) => {
    const digit = digits[i] ?? 0;
    return (kind === 'x' ? digit & 15 : (digit & 3) | 8).toString(16);
  });
}
