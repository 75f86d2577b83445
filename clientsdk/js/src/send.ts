import type { Signal } from './abort.js';
import { hasCode, isTransient, RollcallError } from './errors.js';
import type { Session } from './session.js';
import type { Socket } from './socket.js';
import { after, Notifier } from './time.js';
import { type Request, uuid } from './wire.js';

/** All devices of an owner, all devices in a room, or the mailbox of one lease. */
export type Recipient = { owner: string } | { room: string } | { id: string };

export interface SendOptions {
  /** How long the message may wait for its reader, in ms from this call. The default is 24 hours. */
  ttl?: number;
  /** No later message reaches the same mailbox's reader until this one is acknowledged, expired or dead. A ticket cannot send it. */
  strict?: boolean;
}

export interface Sent {
  id: string;
  /** How many devices got a message to an owner or a room. */
  recipients?: number;
  /** How many did not, because their mailbox is full. */
  skipped?: number;
}

/** An unsettled message. */
interface Entry {
  request: Request & { id: string };
  bodyLength: number;
  signal: Signal; // aborts at the client's timeout
  ttl?: TTL;
  response?: Promise<Sent>; // to its latest attempt
  tail?: string; // what the next message names in `after`: this one, unless it was skipped
}

/** The unsettled messages to one recipient, in the order of the calls. */
interface Queue {
  entries: Entry[];
  responses: Promise<Sent>[]; // to the first entries
  socket?: Socket; // that carries them
  window: number; // how many may be in flight
  last?: Promise<unknown>; // resolves when all entries have settled
  resume: () => void; // transmits more when the socket has free space
  resumed: Notifier;
}

const maxUnsettled = 100_000;
const maxWindow = 1000; // of one recipient; each refusal halves it

/** Counts a message's TTL from the call of send. */
class TTL {
  #ms: number;
  #began = { wall: Date.now(), monotonic: performance.now() }; // one may be set back, and the other may stop during a sleep
  #over = false;
  #waits = false; // send has returned

  constructor(ms: number) {
    this.#ms = ms;
  }

  /** The whole ms that are left. A tick of the wall clock does not prove that one has passed. */
  get left(): number {
    if (!this.#waits) return this.#ms; // a message that leaves at once is always sent, however short its TTL

    const waited = Math.max(Date.now() - this.#began.wall - 1, Math.floor(performance.now() - this.#began.monotonic));
    return this.#over ? 0 : Math.max(this.#ms - waited, 0);
  }

  error(): RollcallError {
    return new RollcallError('timeout', `send timed out: the message's ttl of ${this.#ms} ms ran out before the cluster confirmed it`);
  }

  /** Settles like sent, but once the TTL is over, it waits only for an attempt that is under way. */
  limit(sent: Promise<Sent>, entry: Entry): Promise<Sent> {
    this.#waits = true;
    let cancel: () => void;
    const lastChance = new Promise<void>((resolve) => (cancel = after(this.#ms, resolve))).then(() => {
      this.#over = true;
      if (!entry.response) throw this.error();
      return entry.response.catch((error: unknown) => {
        throw isOutOfTurn(error) || isTransient(error) || hasCode(error, 'unauthenticated') ? this.error() : error;
      });
    });
    return Promise.race([sent, lastChance]).finally(() => cancel());
  }
}

/** Reports whether a message was refused only because of its `after`. */
function isOutOfTurn(error: unknown): boolean {
  return hasCode(error, 'message_not_found');
}

/**
 * Sends a client's messages in order, without waiting for responses. Each names the one before it in `after`, and the cluster refuses it
 * unless it has that one. All retries have the same id, so the cluster stores a message once.
 */
export class Outbox {
  /** Must be notified when the rooms may have been restored. */
  readonly changed = new Notifier();

  #session: Session;
  #restored: () => boolean;
  #queues = new Map<string, Queue>(); // by recipient
  #unsettled = 0;

  constructor(session: Session, restored: () => boolean) {
    this.#session = session;
    this.#restored = restored;
  }

  async send(from: string | undefined, to: Recipient, body: unknown, { ttl, strict }: SendOptions = {}): Promise<Sent> {
    const { owner, room, id } = to as Partial<Record<'owner' | 'room' | 'id', string>>;
    if ([owner, room, id].filter((name) => name !== undefined).length !== 1) {
      throw new TypeError('send takes one recipient: {owner}, {room} or {id}');
    }
    const json = JSON.stringify(body) as string | undefined; // a copy, in case the caller changes body before a retry
    if (json === undefined) throw new TypeError('the body of a message must be a JSON value');
    if (this.#unsettled >= maxUnsettled) throw new RollcallError('overloaded', `${maxUnsettled} messages are waiting to be sent: await some of them first`);
    const recipient = { owner, service: room, to: id };
    const request = { op: 'send', id: uuid(), ...recipient, from, body: JSON.parse(json) as unknown, ttl_ms: ttl, strict: strict || undefined };
    const entry = { request, bodyLength: json.length, ttl: ttl && ttl > 0 && Number.isInteger(ttl) ? new TTL(ttl) : undefined }; // the node refuses other values
    const { recipients, skipped } = await this.#session.limit('send', (signal) => this.#enqueue(JSON.stringify(recipient), { ...entry, signal }));
    return recipients === undefined ? { id: request.id } : { id: request.id, recipients, skipped: skipped ?? 0 };
  }

  /** Waits for the unsettled messages, for as long as each call of wait sees their number fall. */
  async flush(wait: (tasks: unknown[]) => Promise<unknown>): Promise<void> {
    for (let before = Infinity; this.#unsettled > 0 && this.#unsettled < before; ) {
      before = this.#unsettled;
      await wait([...this.#queues.values()].map(({ last }) => last));
    }
  }

  #enqueue(recipient: string, entry: Entry): Promise<Sent> {
    const { signal } = entry;
    const queue = this.#queues.get(recipient) ?? this.#newQueue();
    this.#queues.set(recipient, queue);
    this.#unsettled++;
    queue.entries.push(entry);
    this.#transmit(queue);
    const sent = Promise.resolve(queue.last).then(() => this.#session.retry((socket) => this.#attempt(queue, socket, signal), { signal }));
    queue.last = Promise.allSettled([sent]).then(() => {
      this.#unsettled--;
      queue.entries.shift();
      void queue.responses.shift();
      queue.window = Math.min(queue.window + 1, maxWindow);
      if (queue.entries.length === 0) this.#queues.delete(recipient);
    });
    return entry.ttl?.limit(sent, entry) ?? sent;
  }

  #newQueue(): Queue {
    const resume = () => {
      this.#transmit(queue);
      queue.resumed.notify();
    };
    const queue: Queue = { entries: [], responses: [], socket: this.#session.socket, window: maxWindow, resume, resumed: new Notifier() };
    return queue;
  }

  #transmit({ entries, responses, socket, window, resume }: Queue): void {
    if (!socket || (socket.usable() && !this.#restored())) return;
    while (responses.length < Math.min(window, entries.length)) {
      for (const bound of [socket.uplink, socket.window]) if (bound.full) return bound.whenFree(resume);

      const entry = entries[responses.length] as Entry;
      const { request, signal, ttl } = entry;
      const previous = entries[responses.length - 1]?.tail;
      const left = ttl?.left;
      const expired = left === 0 ? ttl?.error() : signal.reason as Error;
      const response = expired ? Promise.reject(expired) : socket.call<Sent>({ ...request, ttl_ms: left ?? request.ttl_ms, after: previous });
      if (!expired) socket.uplink.track(entry.bodyLength, socket.window.count(1 + entry.bodyLength / 1024, response), socket.roundTrip);
      entry.response = response;
      entry.tail = expired ? previous : request.id;
      response.catch(() => undefined); // it is read when its request is the first
      responses.push(response);
    }
  }

  /** Makes one attempt for the first request. If that has to be sent again, so do all behind it. */
  async #attempt(queue: Queue, socket: Socket, signal: Signal): Promise<Sent> {
    if (queue.socket !== socket) queue.responses = [];
    while (queue.responses.length === 0 && !this.#restored() && !socket.reason) await this.changed.wait();
    signal.throwIfAborted();
    queue.socket = socket;
    this.#transmit(queue);
    if (queue.responses.length === 0) return queue.resumed.wait().then(() => this.#attempt(queue, socket, signal));

    return (queue.responses[0] as Promise<Sent>).catch((error: unknown) => {
      const outOfTurn = isOutOfTurn(error);
      if (!outOfTurn && !isTransient(error)) throw error;
      queue.socket = undefined;
      queue.window = hasCode(error, 'rate_limited') ? 1 : Math.ceil(queue.window / 2); // refused requests count against the rate too
      if (outOfTurn) return this.#attempt(queue, socket, signal);
      throw error;
    });
  }
}
