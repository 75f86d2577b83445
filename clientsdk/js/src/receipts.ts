import { hasCode, isGone, isTransient } from './errors.js';
import { describe, fitReason, givesUp } from './reason.js';
import type { Session } from './session.js';
import type { Socket } from './socket.js';
import type { Mail, Request } from './wire.js';

const maxIDs = 1000; // of the requests in flight
const maxRequests = 32;

/** The id of a message, and its ack or nack. */
type Receipt = [string, Request];

/** Sends the acks and nacks of one mailbox in order, and retries them until the session closes. */
export class Receipts {
  /** The lease that got the latest push. */
  mailbox: { id: string; epoch: number } | undefined;
  /** Resolves when all acks and nacks have a definite response, or the session has closed. */
  sending: Promise<void> | undefined;

  #session: Session;
  #unconfirmed = new Map<string, Request>(); // by message

  constructor(session: Session) {
    this.#session = session;
  }

  /** The number of acks and nacks without a definite response. */
  get size(): number {
    return this.#unconfirmed.size;
  }

  ack({ id }: Mail): void {
    this.#add(id, { op: 'ack' });
  }

  nack({ id, attempts }: Mail, thrown: unknown): void {
    const give_up = givesUp in Object(thrown) || undefined;
    this.#add(id, { op: 'nack', attempt: attempts + 1, reason: fitReason(describe(thrown)), give_up });
  }

  #add(id: string, request: Request): void {
    this.#unconfirmed.set(id, request);
    this.sending ??= this.#sendAll();
  }

  async #sendAll(): Promise<void> {
    // The requests of a round need not wait for each other, because they take effect in frame order.
    const round = (socket: Socket) => Promise.all(this.#oldestGroups().map((group) => this.#send(socket, group)));
    do {
      await this.#session.retry(round).catch(() => this.#unconfirmed.clear()); // the session has closed
    } while (this.#unconfirmed.size > 0);
    this.sending = undefined;
  }

  /** Returns the receipts of the next round, with a group for each request. Consecutive acks share one. */
  #oldestGroups(): Receipt[][] {
    const groups: Receipt[][] = [];
    let acks: Receipt[] | undefined;
    let count = 0;
    for (const receipt of this.#unconfirmed) {
      if (count++ === maxIDs || groups.length === maxRequests) break;

      const isAck = receipt[1].op === 'ack';
      if (isAck && acks) acks.push(receipt);
      else groups.push([receipt]);
      acks = isAck ? groups.at(-1) : undefined;
    }
    return groups;
  }

  async #send(socket: Socket, group: Receipt[]): Promise<void> {
    try {
      await socket.call({ ...(group[0] as Receipt)[1], ...this.mailbox, ids: group.map(([id]) => id) });
    } catch (error) {
      if (isTransient(error) || hasCode(error, 'unauthenticated')) throw error;
      // The next lease gets the message again if it is still pending.
      if (!isGone(error) && !hasCode(error, 'message_not_found')) this.#session.report(error);
    }

    // A message that has come again meanwhile has a newer receipt.
    for (const [id, request] of group) if (this.#unconfirmed.get(id) === request) this.#unconfirmed.delete(id);
  }
}
