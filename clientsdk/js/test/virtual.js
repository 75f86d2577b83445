// Programs and fake nodes in virtual time. A run depends only on SEED.

import { createHash, randomInt } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { setImmediate as settle } from 'node:timers/promises';

export const seed = process.env.SEED ?? process.env.RAPID_SEED ?? randomInt(1e9);

const source = readFileSync(new URL(import.meta.resolve('@rollcall/client')), 'utf8').replace(/^export \{[^}]*\};/m, 'return connect;');
const load = new Function('setTimeout', 'clearTimeout', 'performance', 'Date', 'Math', 'document', 'sessionStorage', 'Error', 'AbortController', source);

/** A node that admits one socket per handshake ms, the oldest and the newest in turn. */
class FakeNode {
  handshake = 1;
  silent = false;
  lockState = 'held';
  /** Returns the fields of the response to a heartbeat, which waited_ms delays. */
  onHeartbeat = () => ({});
  #world;
  #queue = [];
  #turn = 0;
  #busy = false;

  constructor(world, url) {
    this.#world = world;
    this.url = url;
  }

  accept(open) {
    if (!this.silent) this.#queue.push(open);
    if (!this.#busy) this.#admitNext();
  }

  #admitNext() {
    const open = this.#turn++ % 2 ? this.#queue.pop() : this.#queue.shift();
    this.#busy = open !== undefined;
    if (open) this.#world.after(this.handshake, () => (open(), this.#admitNext()));
  }

  respond(frame) {
    const { ttl } = this.#world;
    const grant = { op: 'ok', id: 'lease', epoch: 1, seq: frame.seq ?? 0, ttl_ms: ttl, expires_in_ms: ttl, heartbeat_every_ms: ttl / 3, lock_state: this.lockState };
    if (frame.op === 'join') grant.rooms = frame.rooms.map(({ suffix }) => ({ id: grant.id + suffix, epoch: 1 }));
    return { ...grant, ...(frame.op === 'heartbeat' && this.onHeartbeat(frame)), rid: frame.rid };
  }
}

export class World {
  now = 0;
  ttl = 30_000;
  /** The sockets that were dialed, and the frames that were sent, each with its time `at`. */
  sockets = [];
  frames = [];
  /** How many costly objects the programs have built. */
  built = { timers: 0, errors: 0, controllers: 0 };
  nodes = ['a', 'b', 'c'].map((name) => new FakeNode(this, `ws://${name}.test`));
  #events = []; // the next one is last
  #draws = 0;
  /** No node runs, so each dial is refused. */
  down = false;

  /** Returns the node that a new socket reaches. */
  route = (url) => this.nodes.find((node) => url.startsWith(node.url));

  random = () => createHash('sha256').update(`${seed} ${this.#draws++}`).digest().readUInt32BE() / 2 ** 32;

  after(ms, f) {
    const event = { at: this.now + ms, f };
    let [low, high] = [0, this.#events.length]; // a burst has thousands of timers
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#events[middle].at > event.at) low = middle + 1;
      else high = middle;
    }
    this.#events.splice(low, 0, event);
    return event;
  }

  sleep(ms) {
    return this.run(new Promise((resolve) => this.after(ms, resolve)));
  }

  setDown(down) {
    this.down = down;
    if (down) for (const socket of this.sockets) if (!socket.closed) socket.onclose({ code: 1006, reason: '' });
  }

  /** Runs the timers that a step of now has made overdue, each once. */
  catchUp() {
    for (const event of this.#events) event.at = Math.max(event.at, this.now);
    return this.sleep(1);
  }

  /** Blocks the programs for ms. Like Node.js, they then run their overdue timers before they read their sockets. */
  block(ms) {
    this.now += ms;
    for (const event of this.#events) event.at = Math.max(event.at, this.now);
    this.#events.sort((a, b) => b.at - a.at || Boolean(a.isTimer) - Boolean(b.isTimer));
    return this.sleep(1);
  }

  /** Lets time pass until promise has settled. */
  async run(promise) {
    let settled = false;
    promise.finally(() => (settled = true)).catch(() => {});
    for (await settle(); !settled; await settle()) {
      const { at, f } = this.#events.pop();
      this.now = at;
      f?.();
    }
    return promise;
  }

  /** Returns the function connect of a new copy of the client. With a tab, which is a Map, it runs in a page, reached by this type of navigation. A turn of its event loop takes turn ms. */
  program({ tab, turn = 1, age = 0, navigation = 'navigate' } = {}) {
    const world = this;
    const began = this.now - age;
    const later = (ms, f) => this.after(Math.ceil((this.now + Math.max(1, ms)) / turn) * turn - this.now, f);
    class WebSocket {
      at = world.now;

      constructor(url) {
        world.sockets.push(this);
        this.node = world.route(url);
        if (world.down) later(turn, () => this.close());
        else later(turn, () => this.node.accept(() => later(2 * turn, () => this.closed || this.onopen())));
      }

      on(_, listener) {
        listener({ socket: (this.connection = { bytesRead: 0, localAddress: '10.0.0.9' }) });
      }

      send(text) {
        const frame = JSON.parse(text);
        world.frames.push({ ...frame, at: world.now });
        if (this.node.silent) return;
        const response = this.node.respond(frame);
        later(response.waited_ms ?? 0, () => this.onmessage({ data: JSON.stringify(response) }));
        if (frame.view === 'people') this.showPeople([{ owner: 'ann' }], { snapshot: true }, (this.watch = frame.rid));
      }

      /** Sends an event of the latest watch of a room. */
      showPeople(people, fields, rid = this.watch) {
        later(0, () => this.onmessage({ data: JSON.stringify({ op: 'event', rid, event: { type: 'people', revision: 1, people, ...fields } }) }));
      }

      close() {
        this.closed = true;
        this.closedAt ??= world.now;
        later(0, () => this.onclose({ code: 1006, reason: '' }));
      }
    }
    const counted = (type, name) => new Proxy(type, { construct: (...args) => (this.built[name]++, Reflect.construct(...args)) });
    const connect = load(
      (f, ms) => (this.built.timers++, Object.assign(later(ms, f), { isTimer: true })),
      (event) => (event.f = undefined),
      { now: () => this.now - began, getEntriesByType: () => [{ type: navigation }] },
      { now: () => this.now },
      Object.create(Math, { random: { value: this.random } }),
      tab && { hidden: false },
      tab && { getItem: (key) => tab.get(key) ?? null, setItem: (key, value) => tab.set(key, value) },
      counted(Error, 'errors'),
      counted(AbortController, 'controllers'),
    );
    return (options, urls = this.nodes.map(({ url }) => url)) => connect(urls, { WebSocket, owner: 'ann', ttl: this.ttl, ...options });
  }
}
