import { extend } from './copy.js';
import type { Listener } from './emitter.js';
import { RollcallError } from './errors.js';
import { stopwatch } from './machine.js';
import { Receipts } from './receipts.js';
import type { Session } from './session.js';
import type { Socket } from './socket.js';
import { after, inNewTask } from './time.js';
import { fromBase64, type Mail } from './wire.js';

export interface Message {
  id: string;
  /** The sender's owner. Only a ticket proves it; a sender with a token may name any. */
  from: string;
  /** Any JSON value, or a Uint8Array if the sender sent bytes. */
  body: unknown;
  sentAt: Date;
  /** The room or service to which it was sent, if any. */
  room?: string;
}

/** Returns the handlers of a message, none to drop it, or undefined if it has to wait for one. `waiting` counts the unhandled messages. */
export type Router = (room: string | undefined, waiting: number, strict: boolean) => Listener<Message>[] | undefined;

type Delivery = Mail & { age: () => number };

const maxRemembered = 10_000; // messages that wait, ids of handled ones, and unconfirmed acks; a mailbox holds as many
const listenerWait = 3000; // for the application to add the listener of a strict message
const maxBusy = 50; // ms of handling, after which heartbeats and acks get a turn

/** Passes the messages of one mailbox to their handlers, one at a time, and acknowledges them. */
export class Inbox {
  /** Hears the room of each message that the inbox drops. */
  onDrop: ((room: string) => void) | undefined;
  /** Says which listener a message lacks, or returns undefined if the application has had no chance to add it. */
  missingListener: (room: string | undefined) => string | undefined = () => "add a listener with lease.on('message')";

  #session: Session;
  #route: Router;
  #receipts: Receipts;
  #waiting = new Map<string, Delivery>(); // in order, including the one that is being handled
  #handled = new Set<string>();
  #handling: Promise<void> | undefined;
  #rewinds = 0; // without a response; the pushes before that may be ahead of a failed message
  #current: string | undefined; // the last message that handlers got
  #blocker: Delivery | undefined; // the strict message that holds back the mailbox
  #reported: string | undefined; // the last blocker that had no listener
  #cancelReport: (() => void) | undefined;
  #busyFor = 0; // ms of handling since the last yield
  #closed = false;

  constructor(session: Session, route: Router) {
    this.#session = session;
    this.#route = route;
    this.#receipts = new Receipts(session);
  }

  receive(mail: Mail, id: string, epoch: number): void {
    this.#receipts.mailbox = { id, epoch };
    if (this.#rewinds > 0) return;
    if (this.#handled.has(mail.id)) return this.#receipts.ack(mail);

    const delivery = extend(mail, { age: stopwatch() });
    this.#waiting.set(mail.id, delivery);
    if (this.#waiting.size > maxRemembered) {
      const oldest = this.#waiting.values().next().value as Delivery;
      if (oldest.ordered) return void this.#rewind();
      this.#drop(oldest);
    }

    // A later message shows that the blocker has ended, for example because its sender has cancelled it.
    if (mail.strict) this.#blocker = delivery;
    else if (mail.offset > (this.#blocker?.offset ?? Infinity)) this.#blocker = undefined;
    this.#watchBlocker();
    this.deliver();
  }

  /** Handles the waiting messages that have a handler. */
  deliver(): void {
    if (this.#waiting.size > 0) this.#handling ??= Promise.resolve().then(() => this.#handleWaiting());
  }

  /** A handler has not finished. */
  get busy(): boolean {
    return this.#handling !== undefined;
  }

  /** Handles no further message, and waits for the current one and for the acks. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#watchBlocker();
    await this.#handling;
    await this.#receipts.sending;
  }

  /** Waits for the current message, and acknowledges it on the socket of a session that has closed. */
  async finish(socket: Socket): Promise<void> {
    await this.#handling;
    if (this.#current && this.#handled.has(this.#current)) await socket.call({ op: 'ack', ...this.#receipts.mailbox, ids: [this.#current] });
  }

  #next(): [Delivery, Listener<Message>[]] | undefined {
    const unheard = new Set<string | undefined>();
    for (const mail of this.#waiting.values()) {
      const handlers = unheard.has(mail.service) ? undefined : this.#route(mail.service, this.#waiting.size, mail === this.#blocker);
      if (handlers) return [mail, handlers];
      unheard.add(mail.service);
    }
    return undefined;
  }

  async #handleWaiting(): Promise<void> {
    for (let next; !this.#closed && (next = this.#next()); ) {
      const [mail, handlers] = next;
      const began = performance.now();
      this.#current = mail.id;
      try {
        await this.#handle(mail, handlers);
      } catch (error) {
        this.#session.report(error);
        this.#receipts.nack(mail, error);
        if (mail.ordered) void this.#rewind();
      }
      this.#waiting.delete(mail.id);
      if (this.#receipts.size >= maxRemembered) await this.#receipts.sending;

      // Awaiting a handler that blocks runs no timer and reads no frame.
      this.#busyFor += performance.now() - began;
      if (this.#busyFor < maxBusy) continue;
      this.#busyFor = 0;
      await new Promise<void>(inNewTask);
    }
    this.#handling = undefined;
    this.#watchBlocker();
  }

  /** Reports once a strict message that stays without a listener, because the application gets no other message meanwhile. */
  #watchBlocker(overdue = false): void {
    const mail = this.#blocker;
    const advice = mail && mail.id !== this.#reported && this.#isUnheard(mail) && this.missingListener(mail.service);
    if (advice && !overdue) {
      this.#cancelReport ??= after(listenerWait, () => this.#watchBlocker(true));
      return;
    }

    this.#cancelReport?.();
    this.#cancelReport = undefined;
    if (!advice) return;

    this.#reported = mail.id;
    const name = `the strict message ${mail.id}${mail.from && ` from ${mail.from}`}${mail.service ? ` to ${mail.service}` : ''}`;
    this.#session.report(new RollcallError('no_listener', `${name} has no listener, and holds back all later messages for ${this.#receipts.mailbox?.id}: ${advice}`));
  }

  #isUnheard(mail: Delivery): boolean {
    const handled = !this.#waiting.has(mail.id) || (this.busy && this.#current === mail.id);
    return !this.#closed && !handled && !hasExpired(mail) && !this.#route(mail.service, this.#waiting.size, true);
  }

  async #handle(mail: Delivery, handlers: Listener<Message>[]): Promise<void> {
    const message = toMessage(mail);
    if (handlers.length === 0) this.#drop(mail);
    for (const handler of handlers) {
      if (hasExpired(mail)) return this.#drop(mail);
      await handler(message);
    }
    this.#handled.add(mail.id);
    if (this.#handled.size > maxRemembered) this.#handled.delete(this.#handled.values().next().value as string);
    this.#receipts.ack(mail);
  }

  #drop({ id, service }: Mail): void {
    this.#waiting.delete(id);
    if (service) this.onDrop?.(service);
  }

  /** Forgets the waiting messages. Once the cluster has the acks and nacks so far, the node pushes those again that are still pending. */
  async #rewind(): Promise<void> {
    this.#waiting.clear();
    this.#rewinds++;
    await this.#receipts.sending;

    try {
      await this.#session.request({ op: 'rewind', id: this.#receipts.mailbox?.id }, { accept: () => this.#rewinds-- });
    } catch (error) {
      if (!this.#session.closed) this.#session.report(error);
    }
  }
}

function hasExpired({ age, expires_in_ms = Infinity }: Delivery): boolean {
  return age() >= expires_in_ms;
}

function toMessage({ id, from, body, body_b64, enqueued_at, service }: Mail): Message {
  if (body_b64 !== undefined) body = fromBase64(body_b64);
  return { id, from, body, sentAt: new Date(enqueued_at), ...(service ? { room: service } : {}) };
}
