import type { Session } from './session.js';
import { uuid } from './wire.js';

/** All devices of an owner, all devices in a room, or the mailbox of one lease. */
export type Recipient = { owner: string } | { room: string } | { id: string };

export interface SendOptions {
  /** How long the message may wait for its reader, in ms. The default is 24 hours. */
  ttl?: number;
}

export interface Sent {
  id: string;
  /** How many devices got a message to an owner or a room. */
  recipients?: number;
  /** How many did not, because their mailbox is full. */
  skipped?: number;
}

/** Sends a message. All retries have the same id, so the cluster stores it once. */
export async function send(session: Session, from: string | undefined, to: Recipient, body: unknown, { ttl }: SendOptions = {}): Promise<Sent> {
  const { owner, room, id } = to as Partial<Record<'owner' | 'room' | 'id', string>>;
  if ([owner, room, id].filter((name) => name !== undefined).length !== 1) {
    throw new TypeError('send takes one recipient: {owner}, {room} or {id}');
  }
  const json = JSON.stringify(body) as string | undefined; // a copy, in case the caller changes body before a retry
  if (json === undefined) throw new TypeError('the body of a message must be a JSON value');
  const request = {
    op: 'send',
    id: uuid(),
    owner,
    service: room,
    to: id,
    from: session.tickets ? undefined : from,
    body: JSON.parse(json) as unknown,
    ttl_ms: ttl,
  };
  const { recipients, skipped } = await session.limit('send', (signal) => session.request<Sent>(request, { signal }));
  return recipients === undefined ? { id: request.id } : { id: request.id, recipients, skipped: skipped ?? 0 };
}
