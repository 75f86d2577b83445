import { type Client, connect, type ConnectOptions, type Registration, RollcallError } from '@rollcall/client';
import { hide } from '../fields.js';
import { defaultTimeout } from '../time.js';
import { reportCrashes } from './crash.js';
import { Credentials } from './credentials.js';
import { type Endpoint, parseEndpoints, targetsOf, type WS } from './endpoint.js';
import { Requests, type RequestOptions, type Response } from './request.js';
import { serve, type ServeOptions, type ServerSource } from './serve.js';

export { Failure, GiveUp, RollcallError } from '@rollcall/client';
export { signTicket } from './ticket.js';
export type { RequestOptions, Response } from './request.js';
export type { ServeOptions } from './serve.js';
export type { TicketClaims } from './ticket.js';

/** An option overrides its environment variable. */
export interface NodeOptions extends Pick<ConnectOptions, 'ns' | 'token' | 'timeout' | 'onRetry' | 'owner' | 'id' | 'meta' | 'ttl' | 'grace' | 'status'> {
  /** The nodes, each as HOST, HOST:PORT or a URL; ROLLCALL_ADDR by default. */
  addr?: string | string[];
  /** The path of a file with the token; ROLLCALL_TOKEN_FILE by default. */
  tokenFile?: string;
  /** The path of a file with CA certificates; ROLLCALL_CACERT by default. */
  cacert?: string;
}

export interface NodeClient extends Client {
  /** Sends a request to the HTTP API, with failover. It never repeats a request that could take effect twice. */
  request<T = unknown>(method: string, path: string, options?: RequestOptions): Promise<Response<T>>;
  /** Listens and registers. At SIGTERM or SIGINT it drains, finishes the requests, leaves and resolves; the program must then exit. A failed start counts as a death, and rejects. */
  serve(registration: Registration, server: ServerSource, options?: ServeOptions): Promise<void>;
}

const optionNames = ['addr', 'ns', 'token', 'tokenFile', 'cacert', 'timeout', 'onRetry', 'owner', 'id', 'meta', 'ttl', 'grace', 'status'];

/** Returns a client with the settings of the rollcall command. It connects in the background, so it rejects only for a mistake in the settings. */
export async function connectFromEnv(options: NodeOptions = {}): Promise<NodeClient> {
  const unknown = Object.keys(options).find((key) => !optionNames.includes(key));
  if (unknown) throw new TypeError(`connectFromEnv has no option ${unknown}: it takes an object with ${optionNames.join(', ')}`);
  const { env } = process;
  const { addr = env.ROLLCALL_ADDR, cacert = env.ROLLCALL_CACERT, timeout = defaultTimeout } = options;
  const ns = options.ns || env.ROLLCALL_NS || undefined;
  const { token, tokenFile } = (options.token ?? options.tokenFile) === undefined ? { token: env.ROLLCALL_TOKEN, tokenFile: env.ROLLCALL_TOKEN_FILE } : options;
  const credentials = new Credentials(token?.trim(), tokenFile, cacert);
  const endpoints = parseEndpoints(String(addr ?? ''), credentials.current());
  const WebSocket = await importWS();
  const dial = (index: number) => {
    const trust = credentials.current();
    return { WebSocket: (endpoints[index] as Endpoint).bind(WebSocket, trust), token: trust.token };
  };
  const client = await connect(endpoints.map(({ url }) => url), { ...options, ns, WebSocket, background: true, dialer: { dial, reloads: credentials.reloads } });
  const requests = new Requests(endpoints, credentials, ns, timeout);
  client.on('state', () => client.closed && requests.close(client.closed));
  reportCrashes(client, { ns, targets: () => targetsOf(endpoints, credentials.current(), client.socket?.url) });

  const extended = Object.assign(client, { request: requests.send.bind(requests), serve: serve.bind(undefined, client) });
  hide(extended, 'request', 'serve');
  return extended;
}

/** The WebSocket of Node.js 22 is no substitute, because it cannot verify a pin. */
async function importWS(): Promise<WS> {
  try {
    // Next.js breaks `ws` by bundling it, so the installed package comes first. A program that ships without its packages has the bundled one.
    // @ts-expect-error: the package has no types
    const ws = (await import(/* webpackIgnore: true */ 'ws').catch(() => import('ws'))) as { default: WS };
    if (typeof ws.default !== 'function') throw new TypeError('the bundler has replaced ws with an empty module');
    return ws.default;
  } catch (cause) {
    throw new RollcallError('no_websocket', 'connectFromEnv needs the package ws: run npm install ws', { cause });
  }
}
