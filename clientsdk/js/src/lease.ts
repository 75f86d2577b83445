import { Desired, type Spec } from './desired.js';
import type { Listener } from './emitter.js';
import { hide } from './fields.js';
import { Inbox, type Router } from './inbox.js';
import { type LeaseEvents, LeaseRecord } from './record.js';
import { defaultTTL } from './releases.js';
import type { Session } from './session.js';

/** A lease that the client renews, and registers again when it is lost. */
export class Lease extends LeaseRecord {
  /** @internal */
  readonly inbox: Inbox;

  /** @internal Only a device has a route. */
  constructor(session: Session, spec: Spec, { route, waitsForQuota }: { route?: Router; waitsForQuota?: boolean } = {}) {
    super(session, new Desired(spec), { waitsForQuota });
    this.inbox = new Inbox(session, route ?? (() => (this.hasListeners('message') ? this.listeners('message') : undefined)));
    hide<Lease>(this, 'inbox', 'registered', 'refusal', 'failure');

    const subscriptions = [
      session.on('change', () => this.sessionChanged()),
      session.on('wake', () => this.check()),
      session.on('push', (push) => {
        if (push.op === 'lost') this.lose(push.epoch, push.certificate ?? undefined, push.certificate?.cause === 'replaced');
        else if (push.op === 'message' && push.to === this.id) this.inbox.receive(push.message, this.id, this.epoch);
      }),
    ];
    this.on('closed', () => this.inbox.close());
    // A device ends with its session, and has the TTL of that.
    if (!route) this.#unsubscribeAtEnd([...subscriptions, session.releases.expect(Number(spec.ttl_ms) || defaultTTL)]);
    this.sessionChanged();
  }

  #unsubscribeAtEnd(subscriptions: (() => void)[]): void {
    this.on('closed', () => this.stop().then(() => subscriptions.forEach((unsubscribe) => unsubscribe())));
  }

  override on<Name extends keyof LeaseEvents>(name: Name, listener: Listener<LeaseEvents[Name]>): () => void {
    if (name === 'message') this.inbox.deliver();
    return super.on(name, listener);
  }
}
