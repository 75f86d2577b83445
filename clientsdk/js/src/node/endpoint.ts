import { createHash, X509Certificate } from 'node:crypto';
import { type EventEmitter, once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import net from 'node:net';
import tls from 'node:tls';
import { RollcallError } from '@rollcall/client';
import { Window } from '../window.js';
import type { Target } from './blocking.js';
import { tokenLike, type Trust } from './credentials.js';

/** The class of the package `ws`. */
export type WS = new (url: string, protocol: string, options?: object) => EventEmitter;

const maxIdleTime = 30_000;
const handshakeLinger = 2000; // for how long an abandoned TLS handshake may wait for the node
const exitLinger = 250; // for how long it may keep the program from exiting
const maxConnections = 32; // of each lane; the TLS handshakes of more would block the event loop, which renews the leases

/** Reads a list as the rollcall command reads ROLLCALL_ADDR. */
export function parseEndpoints(list: string, trust: Trust): Endpoint[] {
  // This comes first, because the other errors quote the address, and a comma may split a password.
  if (tokenLike.test(list) || /[@?]/.test(list)) throw new TypeError('an address must not contain a token, a password or a query');

  const texts = (list || `${trust.pin ? 'https' : 'http'}://127.0.0.1:7700`).split(',').map((text) => text.trim()).filter(Boolean);
  if (texts.length === 0) throw new TypeError('the list of addresses is empty: name the nodes, or leave out addr and ROLLCALL_ADDR');
  return texts.map((text) => new Endpoint(parseAddress(text, trust), trust));
}

/** Returns the endpoints that may get the token, beginning with the host of a URL. A pinned CA that one of them has shown is valid for all. */
export function targetsOf(endpoints: Endpoint[], trust: Trust, preferred: string | undefined): Target[] {
  const pinned = endpoints.map((endpoint) => endpoint.authorityFor(trust)).find(Boolean) ?? '';
  const ca = pinned + trust.authorities || undefined;

  const host = preferred && new URL(preferred).host;
  const isPreferred = ({ url }: Endpoint) => Number(url.host === host);
  const allowed = endpoints.filter((endpoint) => endpoint.mayGet(trust));
  return allowed.sort((a, b) => isPreferred(b) - isPreferred(a)).map(({ url }) => ({ url: url.href, token: trust.token, ca }));
}

function parseAddress(text: string, { pin, authorities }: Trust): URL {
  let full = net.isIPv6(text) ? `[${text}]` : text;
  if (!text.includes('://')) {
    const port = authorities && !pin ? 443 : 7700; // a CA without a pin is that of a proxy
    full = `${pin || authorities ? 'https' : 'http'}://${full.replace(/^(\[.*\]|[^:/]+)(?=\/|$)/, `$1:${port}`)}`;
  }
  const url = /^https?:\/\/[^/?#][^?#]*$/i.test(full) && URL.canParse(full) ? new URL(full) : undefined;
  if (!url || url.port === '0') throw new TypeError(`${text} is not the address of a node: want HOST, HOST:PORT or an http or https URL`);
  return url;
}

/** One address of the cluster. A request gets a connection only after the node has been verified. */
export class Endpoint {
  readonly url: URL;
  /** Each request in flight has a connection. Those that keep or release a lease do not wait behind the others, and a long poll would block them all. */
  readonly lanes = { lease: new Window(maxConnections), short: new Window(maxConnections), poll: new Window(Infinity) };
  #protocol: typeof http | typeof https;
  #address: { host: string; port: number };
  #verified: { trust: Trust; pinned: string; context: tls.SecureContext } | undefined;
  #pool: { trust: Trust; agent: http.Agent } | undefined;

  constructor(url: URL, trust: Trust) {
    this.url = url;
    this.#protocol = url.protocol === 'https:' ? https : http;
    this.#address = { host: url.hostname.replace(/[[\]]/g, ''), port: Number(url.port) || (this.#protocol === https ? 443 : 80) };
    this.#refusePlainText(trust);
  }

  /** Returns a class for one WebSocket to this endpoint. */
  bind(WebSocket: WS, trust: Trust): WS {
    const closed = new AbortController();
    const options = { agent: this.#agent(trust), dialSignal: closed.signal };
    return class extends WebSocket {
      constructor(url: string, protocol: string) {
        super(url, protocol, options);
        this.once('close', () => closed.abort());
      }
    };
  }

  request(method: string, target: string, headers: Record<string, string>, trust: Trust, signal: AbortSignal): http.ClientRequest {
    if (this.#pool?.trust !== trust) this.#pool = { trust, agent: this.#agent(trust, { keepAlive: true, timeout: maxIdleTime }) };
    if (trust.token) headers = { authorization: `Bearer ${trust.token}`, ...headers };
    const options = { method, path: this.url.pathname.replace(/\/+$/, '') + target, headers, agent: this.#pool.agent, signal, dialSignal: signal };
    return this.#protocol.request(this.url, options);
  }

  /** Returns the PEM of the CA that the token names, if this node has been verified with it. */
  authorityFor({ pin }: Trust): string | undefined {
    return this.#verified?.trust.pin === pin ? this.#verified?.pinned : undefined;
  }

  /** A token that names a CA travels in plain text only within this machine. */
  mayGet({ pin }: Trust): boolean {
    return !pin || this.#protocol === https || /^(localhost|::1|127(\.\d+){3})$/.test(this.#address.host);
  }

  close(): void {
    this.#pool?.agent.destroy();
  }

  /** An agent does not see the signal of a request, so that comes as dialSignal. */
  #agent(trust: Trust, options?: http.AgentOptions): http.Agent {
    const createConnection = ({ dialSignal }: { dialSignal: AbortSignal }, done: (error: unknown, socket?: net.Socket) => void) =>
      void this.#connect(trust, dialSignal).then((socket) => done(null, socket.setNoDelay()), done);
    return Object.assign(new this.#protocol.Agent(options), { createConnection });
  }

  #refusePlainText(trust: Trust): void {
    if (this.mayGet(trust)) return;
    throw new RollcallError('untrusted', `the token is not sent in plain text to another machine: write https://${this.url.host}`);
  }

  async #connect(trust: Trust, signal: AbortSignal): Promise<net.Socket> {
    this.#refusePlainText(trust);
    if (this.#protocol === http) return opened(net.connect(this.#address), 'connect', signal);
    if (this.#verified?.trust === trust) {
      const socket = await this.#handshake(this.#verified.context, signal).catch(() => undefined); // the node's chain may have changed
      if (socket) return socket;
    }
    // A CA is public, so finding it in the chain proves nothing. The second handshake verifies the node against it.
    const pinned = trust.pin ? takeAuthority(await this.#handshake('unverified', signal), trust.pin) : '';
    // While the secret is being replaced, the pinned CA is not self-signed.
    const context = tls.createSecureContext({ ca: pinned + trust.authorities || undefined, allowPartialTrustChain: true });
    const socket = await this.#handshake(context, signal);
    this.#verified = { trust, pinned, context };
    return socket;
  }

  async #handshake(context: tls.SecureContext | 'unverified', signal: AbortSignal): Promise<tls.TLSSocket> {
    const { host, port } = this.#address;
    const checks = context === 'unverified' ? { rejectUnauthorized: false } : { rejectUnauthorized: true, secureContext: context };
    const socket = tls.connect({ host, port, servername: net.isIP(host) ? undefined : host, ...checks });
    return opened(socket, 'secureConnect', signal).catch((cause: NodeJS.ErrnoException) => {
      if (cause.code === 'ERR_SSL_WRONG_VERSION_NUMBER') throw new RollcallError('untrusted', 'the node does not speak HTTPS: start it with --secret-file, or use http:// and no token', { cause });
      if (!socket.authorizationError) throw cause;
      const advice = cause.code === 'ERR_TLS_CERT_ALTNAME_INVALID' ? `add ${host} to the node's --allowed-hosts` : 'set ROLLCALL_TOKEN to a token of this cluster, or ROLLCALL_CACERT to a file with its CA';
      throw new RollcallError('untrusted', `the certificate of the node is not trusted (${cause.code}): ${advice}`, { cause });
    });
  }
}

async function opened<S extends net.Socket>(socket: S, event: string, signal: AbortSignal): Promise<S> {
  try {
    await once(socket, event, { signal });
    return socket;
  } catch (error) {
    const isAbandonedHandshake = signal.aborted && socket instanceof tls.TLSSocket && !socket.connecting;
    if (isAbandonedHandshake) closeAfterHandshake(socket);
    else socket.destroy();

    throw error instanceof AggregateError ? error.errors[0] : error; // the error for a host with several addresses has no message
  }
}

/** A node warns of a handshake that breaks off, because that is how Node.js rejects a certificate. */
function closeAfterHandshake(socket: tls.TLSSocket): void {
  socket.on('error', () => undefined);
  socket.once('secureConnect', () => socket.destroySoon());
  socket.setTimeout(handshakeLinger, () => socket.destroy());
  setTimeout(() => socket.unref(), exitLinger).unref();
}

/** Closes a socket, and returns the PEM of the CA in its chain that has the pinned key, or ''. */
function takeAuthority(socket: tls.TLSSocket, pin: bigint): string {
  const chain = new Set([socket.getPeerCertificate(true)]);

  // The last message of the handshake is not written yet, and without it the node would warn of a failure.
  socket.on('error', () => undefined).destroySoon();

  for (const { issuerCertificate } of chain) {
    if (!issuerCertificate) break;
    chain.add(issuerCertificate);
    const authority = new X509Certificate(issuerCertificate.raw);
    const digest = createHash('sha256').update(authority.publicKey.export({ type: 'spki', format: 'der' })).digest('hex');
    if (authority.ca && BigInt(`0x${digest.slice(0, 40)}`) === pin) return authority.toString();
  }
  return '';
}
