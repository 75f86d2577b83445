// Clients with a network that tests can break, and a backend that signs tickets.

import assert from 'node:assert/strict';
import { generateKeyPairSync, sign } from 'node:crypto';
import { connect } from '@rollcall/client';
import WebSocket from 'ws';
import { eventually } from './nodes.js';

/** A flag for nodes whose leases must stay alive without a TTL of their own, also on a busy machine. */
export const longTTL = '--default-ttl=2m';

/** The sockets of one client. */
export class Network {
  sockets = [];
  /** The frames that the client has sent. */
  sent = [];
  /** While it is true, no socket connects and no frame passes. */
  down = false;
  /** The next response to a request with this op is lost, and its socket breaks. */
  loseResponseTo;
  /** The field refuse of new sockets. */
  refuse;
  /** What the client is told about the life of its tickets, instead of the truth. */
  ticketLife;

  constructor(faults) {
    Object.assign(this, faults);
    const network = this;
    this.WebSocket = class extends WebSocket {
      /** Nothing passes any more, and neither side is told. */
      dead = network.down;
      /** Requests with this op do not reach the node, and get this problem instead: {op, code, id?}. */
      refuse = network.refuse;
      createdAt = Date.now();
      #doomed;

      constructor(url, protocol) {
        super(url, protocol);
        network.sockets.push(this);
      }

      send(text) {
        if ((this.dead ||= network.down)) return;
        const frame = JSON.parse(text);
        network.sent.push(frame);
        if (frame.op === network.loseResponseTo) [this.#doomed, network.loseResponseTo] = [frame.rid, undefined];
        if (frame.op !== this.refuse?.op || frame.id !== (this.refuse.id ?? frame.id)) return super.send(text);
        const { code } = this.refuse; // a test may end the refusals before the response
        setImmediate(() => this.emit('message', JSON.stringify({ op: 'error', rid: frame.rid, code })));
      }

      emit(name, ...args) {
        if (name !== 'message') return super.emit(name, ...args);
        const frame = JSON.parse(args[0]);
        if (frame.rid === (this.#doomed ?? NaN)) this.cut();
        if (frame.id_prefix && network.ticketLife) frame.expires_in_ms = network.ticketLife;
        return (this.dead ||= network.down) || super.emit(name, JSON.stringify(frame), false);
      }

      cut() {
        this.dead = true;
        this.terminate();
      }
    };
  }

  /** The socket in use. A later one may have lost the race. */
  get socket() {
    return this.sockets.findLast((socket) => socket.readyState === WebSocket.OPEN) ?? this.sockets.at(-1);
  }

  frames(op) {
    return this.sent.filter((frame) => frame.op === op);
  }
}

/** Connects a client that is closed after the test. It records its states and errors. */
export async function client(t, urls, { network = new Network(), ...options } = {}) {
  const me = await connect(urls, { WebSocket: network.WebSocket, ...options });
  t.after(() => me.close());
  return Object.assign(me, { network, states: record(me, 'state'), errors: record(me, 'error') });
}

/** Returns a list that grows with each event. */
export function record(emitter, name, describe = (value) => value) {
  const values = [];
  emitter.on(name, (value) => void values.push(describe(value)));
  return values;
}

/** Records each view of a room, such as "ann+typing bob". */
export function views(room) {
  return record(room, 'change', () => room.people.map((person) => [person.owner, ...person.flags].join('+')).join(' '));
}

/** Waits until read returns the wanted value. */
export function becomes(read, want) {
  return eventually(async () => assert.deepEqual(await read(), want));
}

let namespaces = 0;

/** Returns a namespace that no other test uses. */
export function namespace() {
  return `test${++namespaces}`;
}

/** Registers a key for a new namespace, and returns a function that signs tickets with it. */
export async function backend(node) {
  const ns = namespace();
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  await node.request('POST', `/v1/ticket-keys?ns=${ns}`, { public_key: publicKey.export({ type: 'spki', format: 'pem' }) });
  const encode = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');
  const ticket = (sub, { seconds = 600, ...claims } = {}) => {
    const exp = Math.ceil(Date.now() / 1000) + seconds;
    const signed = `${encode({ alg: 'EdDSA', typ: 'JWT' })}.${encode({ aud: `rollcall:${ns}`, sub, exp, ...claims })}`;
    return `${signed}.${sign(null, Buffer.from(signed), privateKey).toString('base64url')}`;
  };
  return { ns, ticket };
}
