// A network that delays and reorders frames, and a cluster's side of what happens to people.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { backend, Network } from './fixture.js';

/** Delays each frame by delay() ms. Responses overtake each other, as far as the protocol allows. */
export class Link extends Network {
  /** While it is true, each new socket fails at once. */
  unplugged = false;

  constructor(delay = () => 0) {
    super();
    const link = this;
    this.WebSocket = class extends this.WebSocket {
      #queues = new Map(); // the last frame of the requests, of the pushes, and of each rid
      #stalled;

      constructor(url, protocol) {
        super(url, protocol);
        if (link.unplugged) queueMicrotask(() => this.cut());
      }

      /** The node gets no request and no close until the result is called, as if it were frozen. */
      stall() {
        let thaw;
        this.#stalled = new Promise((resolve) => (thaw = resolve));
        this.#enqueue('out', () => {}, [this.#stalled]);
        return thaw;
      }

      /** Tells only the client that the connection has failed. */
      abandon() {
        super.emit('error', new Error('abandoned'));
      }

      send(text) {
        this.#enqueue('out', () => this.readyState === this.OPEN && super.send(text));
      }

      close(code) {
        this.#enqueue('out', () => super.close(code));
      }

      terminate() {
        if (this.#stalled && !this.dead) this.#enqueue('out', () => super.terminate());
        else super.terminate();
      }

      emit(name, ...args) {
        if (name !== 'message' && name !== 'close') return super.emit(name, ...args);
        const rid = name === 'message' && JSON.parse(args[0]).rid;
        const earlier = rid ? [] : [...this.#queues].flatMap(([key, last]) => (key === 'out' ? [] : [last]));
        this.#enqueue(rid || 'push', () => super.emit(name, ...args), earlier);
      }

      #enqueue(key, pass, earlier = []) {
        this.#queues.set(key, Promise.all([this.#queues.get(key), sleep(delay()), ...earlier]).then(pass));
      }
    };
  }

  unplug() {
    this.unplugged = true;
    for (const socket of this.sockets) socket.cut();
  }
}

/** Returns a backend whose tickets allow everything by default, and which can ban people and end devices. */
export async function application(node) {
  const { ns, ticket } = await backend(node);
  return {
    ns,
    ticket: (owner, claims) => ticket(owner, { iat: Math.floor(Date.now() / 1000), join: ['*'], follow: ['*'], send: ['*'], ...claims }),
    ban: (ban, via = node) => via.request('POST', `/v1/bans?ns=${ns}`, ban),
    /** Ends a device as its TTL would, without the wait. */
    end: ({ id }, via = node) => via.request('DELETE', `/v1/leases/${id}?evict=true&ns=${ns}`).catch((error) => assert.match(error.message, /lease_/)),
  };
}
