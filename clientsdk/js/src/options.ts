import { tolerateBundling } from './bundledws.js';
import { copy } from './copy.js';
import { RollcallError } from './errors.js';
import type { InitialRoom } from './room.js';
import type { Dialer } from './session.js';
import type { WebSocketConstructor } from './socket.js';
import { checkStatus } from './status.js';
import type { GetTicket } from './tickets.js';
import { defaultTimeout } from './time.js';
import type { Meta, Status } from './wire.js';

export interface ConnectOptions {
  /** Returns a ticket from the application's backend, or null if the user is logged out. It is called again before the ticket expires. */
  getTicket?: GetTicket;
  /** A token of the cluster, for programs on servers. */
  token?: string;
  /** The person for whom the client acts. A ticket names its own. */
  owner?: string;
  /** The namespace: the ticket's, or else `default`. */
  ns?: string;
  /** The id of the device, for a token that is bound to ids. The cluster generates one by default. */
  id?: string;
  /** The meta of the device. */
  meta?: Meta;
  /** Rooms to enter in the same round trip. The first `join` of each takes it over, or reports its refusal. */
  rooms?: readonly (string | InitialRoom)[];
  /** How long the device outlives its last heartbeat, in ms; 30,000 by default. */
  ttl?: number;
  /** How long the device outlives a closed page, in ms; 3,000 by default, and more on a slow link. A reload must fit into it. */
  grace?: number;
  /** How long `connect` and other methods keep trying, in ms; 30,000 by default. It may be Infinity. */
  timeout?: number;
  /** A status that the user has just chosen. Without it the person keeps the last choice. */
  status?: Status;
  /** How long a page may go without input until the device is idle, in ms. It is off by default. */
  idleAfter?: number;
  /** Cancels `connect`, which rejects with the signal's reason. It has no effect afterwards. */
  signal?: AbortSignal;
  /** Called with each failure after which a pending `connect` tries again. */
  onRetry?: (error: Error) => void;
  /** For runtimes without a global WebSocket, such as Node.js 20: pass that of the package `ws`. */
  WebSocket?: WebSocketConstructor;
  /** @internal `connect` does not wait for a node. */
  background?: boolean;
  /** @internal */
  dialer?: Dialer;
}

export type Settings = ReturnType<typeof settingsFrom>;

/** Checks the arguments of connect, and fills in the defaults. */
export function settingsFrom(urls: string | URL | (string | URL)[], options: ConnectOptions) {
  const { getTicket, token, owner, ns, id, meta, ttl = 30_000, grace, timeout = defaultTimeout, status, idleAfter = Infinity, signal, onRetry, background, dialer } = options;
  const WebSocket = options.WebSocket ?? (globalThis as { WebSocket?: WebSocketConstructor }).WebSocket;
  if (!WebSocket) throw new RollcallError('no_websocket', "this runtime has no WebSocket: import WebSocket from 'ws', and pass it to connect");
  if (getTicket && token) throw new TypeError('connect takes getTicket or token, not both');
  if (getTicket !== undefined && typeof getTicket !== 'function') throw new TypeError('getTicket must be a function that returns a ticket');
  if (!(Number.isInteger(ttl) && ttl >= 500)) throw new RangeError('ttl is in ms, and must be an integer of at least 500');
  if (!(timeout > 0)) throw new RangeError('timeout is in ms, and must be positive');
  if (!(idleAfter > 0)) throw new RangeError('idleAfter is in ms, and must be positive');
  if (status !== undefined) checkStatus(status);
  const given = options.rooms ?? [];
  if (!Array.isArray(options.rooms ?? []) || given.some((room) => !(typeof room === 'string' ? room : room?.name))) throw new TypeError('rooms takes an array of names, or of objects with a name');
  const rooms = given.map((room): InitialRoom => (typeof room === 'string' ? { name: room } : { ...room, meta: copy(room.meta) }));
  const endpoints = (typeof urls === 'string' ? urls.split(/,\s*(?=\w+:\/\/)/) : [urls].flat()).map(sessionURL);
  if (endpoints.length === 0) throw new TypeError('connect needs the URL of a node');
  return { urls: endpoints, WebSocket: tolerateBundling(WebSocket), getTicket, token, owner, ns, id, meta, rooms, ttl, grace, timeout, status, idleAfter, signal, onRetry, background, dialer };
}

/** Returns the URL of the session endpoint below a node's URL, which may be relative to the page. */
function sessionURL(node: string | URL): string {
  let url: URL | undefined;
  try {
    url = new URL(node, typeof location === 'undefined' ? undefined : location.href);
  } catch {
    // reported below
  }
  if (!url || !(node instanceof URL || typeof node === 'string') || !/^(http|ws)s?:$/.test(url.protocol)) {
    const shown = /[@?]/.test(String(node)) ? 'an address with a user or a query' : String(node); // which may hold a secret
    throw new TypeError(`${shown} is not the URL of a node, such as https://n1.example:7700`);
  }
  return `${url.protocol.replace('http', 'ws')}//${url.host}${url.pathname.replace(/(\/v1\/session)?\/*$/, '')}/v1/session`;
}
