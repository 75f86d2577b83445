import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Problem, RollcallError } from '@rollcall/client';
import { backoff, unlessAborted, within } from '../time.js';
import type { Credentials, Trust } from './credentials.js';
import type { Endpoint } from './endpoint.js';

type Value = string | number | boolean;

export interface RequestOptions {
  /** An array repeats its parameter. The client adds its namespace unless there is an `ns`. */
  query?: Record<string, Value | Value[] | undefined>;
  /** It is sent as JSON, unless it is a Uint8Array. */
  body?: unknown;
  headers?: Record<string, string>;
  /** For all attempts together, in ms; it may be Infinity. The default is the client's timeout plus the query's `wait_ms`. */
  timeout?: number;
  signal?: AbortSignal;
}

export interface Response<T = unknown> {
  status: number;
  /** The names are in lower case. */
  headers: Record<string, string | string[] | undefined>;
  /** Decoded JSON, a string for text, a Uint8Array for other types, or undefined if it is empty. */
  body: T;
}

/** A request without its endpoint, and what its attempts have shown. */
interface Call extends ReturnType<typeof prepare> {
  /** The last attempt may have reached its node. */
  sent?: boolean;
  /** The last attempt waits for a connection that other requests are using. */
  queued?: boolean;
  failure?: RollcallError;
}

const maxResponse = 32 << 20;
const maxStaleness = 10_000;
const maxPause = 2000;
const checkEvery = 1000; // whether a node that has not responded is running
const checkSteps = 10; // a check's time passes in steps, so a process that is too busy to read its sockets does not blame the node
const fileAge = 1000;
const namespaced = /^\/v1\/(?!tokens|access|ticket-keys|session|node|cluster(?!\/release$))/;
const idempotent = /^\/v1\/(jobs\/(?!.*\/runs$)|incidents\/|(silences|expectations)$)/;
const renewal = /^\/v1\/(leases\/[^/]+\/heartbeat|heartbeats)$/;
const withoutEffect = ['overloaded', 'rate_limited', 'too_stale'];
const over = new Error('the request is over'); // spares each abort a stack trace

/** Applies the rules of the Go client's Do. */
function prepare(method: string, target: string, ns: string | undefined, { query = {}, body, headers }: RequestOptions) {
  const [, path, search = ''] = /^(\/[^?#]*)(\?[^#]*)?$/.exec(target) ?? [];
  if (!path || /[^!-~]/.test(path)) throw new TypeError('the path must begin with /, and names in it need encodeURIComponent');
  const params = new URLSearchParams(search.replaceAll('+', '%2B')); // in a name, nodes read + as a plus
  for (const [name, values] of Object.entries(query)) for (const value of [values ?? []].flat()) params.append(name, String(value));
  if (ns && !params.has('ns') && namespaced.test(path)) params.set('ns', ns);
  const data = body === undefined || body instanceof Uint8Array ? body : Buffer.from(JSON.stringify(body));
  const reads = (method === 'GET' && namespaced.test(path)) || path === '/v1/lookup';
  if (method === 'PUT') headers = { 'idempotency-key': randomUUID(), ...headers }; // or a retried registration would replace the first
  const wait = Math.max(0, Number(params.get('wait_ms')) || 0);
  const keepsLease = method === 'DELETE' ? path.startsWith('/v1/leases/') : renewal.test(path);
  return {
    method,
    target: params.size > 0 ? `${path}?${String(params).replaceAll('+', '%20')}` : path,
    headers: { accept: 'application/json', 'user-agent': 'rollcall-js', ...(data && { 'content-type': 'application/json', 'content-length': String(data.length) }), ...headers },
    data,
    wait,
    lane: keepsLease ? ('lease' as const) : wait > 0 ? ('poll' as const) : ('short' as const),
    repeatable: reads || ['GET', 'HEAD', 'PUT'].includes(method) || (method === 'DELETE' && !params.has('evict')) || idempotent.test(path),
    wantsFresh: reads && !['max_stale_ms', 'consistency', 'at', 'at_revision'].some((name) => params.has(name)),
  };
}

/** @internal The HTTP requests of a client. They stay with one node until that fails. */
export class Requests {
  #endpoints: Endpoint[];
  #credentials: Credentials;
  #ns: string | undefined;
  #timeout: number;
  #current: number; // the index of an endpoint
  #pending = new Set<AbortController>();
  #checks = new Map<Endpoint, Promise<boolean>>(); // that are under way
  #closed: Error | undefined;

  constructor(endpoints: Endpoint[], credentials: Credentials, ns: string | undefined, timeout: number) {
    this.#endpoints = endpoints;
    this.#credentials = credentials;
    this.#ns = ns;
    this.#timeout = timeout;
    this.#current = Math.floor(Math.random() * endpoints.length);
  }

  async send<T>(method: string, path: string, options: RequestOptions = {}): Promise<Response<T>> {
    if (this.#closed) throw this.#closed;
    options.signal?.throwIfAborted();
    const unknown = Object.keys(options).find((key) => !['query', 'body', 'headers', 'timeout', 'signal'].includes(key));
    if (unknown) throw new TypeError(`request has no option ${unknown}: pass { body } or { query }`);
    const call: Call = prepare(method.toUpperCase(), path, this.#ns, options);
    const { timeout = this.#timeout + call.wait } = options;
    if (!(timeout > 0)) throw new RangeError('timeout is in ms, and must be positive; Infinity means no limit');
    const ended = new AbortController();
    this.#pending.add(ended);
    try {
      const response = unlessAborted(this.#retry(call, ended.signal), ended.signal) as Promise<Response<T>>;
      return await within(timeout, unlessAborted(response, options.signal), () => {
        throw new RollcallError('timeout', `${method} ${path} timed out after ${timeout} ms${call.failure ? `: ${call.failure.message}` : ''}`, { cause: call.failure });
      });
    } finally {
      this.#pending.delete(ended);
      ended.abort(over);
    }
  }

  close(reason: Error): void {
    this.#closed = reason;
    for (const request of this.#pending) request.abort(reason);
    for (const endpoint of this.#endpoints) endpoint.close();
  }

  async #retry(call: Call, signal: AbortSignal): Promise<Response> {
    const nodes = this.#endpoints.length;
    const revision = (response?: Response) => Number(response?.headers['rollcall-revision'] ?? 0);
    let stale: Response | undefined; // the newest response of a node that has lost its leader
    for (let tries = 1, index = this.#current; ; tries++, index = (index + 1) % nodes) {
      const trust = this.#credentials.current(fileAge);
      let response: Response | undefined;
      try {
        response = await this.#attempt(call, index, trust, signal);
        if (response.status >= 300 && response.status !== 304) throw refusal(response);
        const staleness = Number(response.headers['rollcall-staleness-ms'] ?? 0);
        if (!call.wantsFresh || staleness <= maxStaleness) return response;
        if (revision(response) > revision(stale)) stale = response;
        throw new RollcallError('too_stale', 'the node has not heard of a leader');
      } catch (error) {
        if (signal.aborted && !call.queued) this.#avoid(index);
        if (signal.aborted || !(error instanceof RollcallError)) throw error;
        if (error.problem || !call.failure?.problem) call.failure = error;
        const retryable = error.problem ? error.problem.retryable && error.code !== 'quota_exceeded' : error.code !== 'too_large';
        if (retryable) this.#avoid(index);
        if (stale && tries >= nodes) return stale;
        if (error.code === 'unauthenticated' && this.#credentials.current().token !== trust.token) continue;
        const safe = call.repeatable || !call.sent || withoutEffect.includes(error.code);
        if (!retryable || !safe || (error.code === 'untrusted' && tries >= nodes)) throw error;
      }
      const asked = 1000 * Number(response?.headers['retry-after']) || 0;
      if (tries % nodes === 0) await sleep(Math.min(maxPause, Math.max(asked, backoff(tries / nodes - 1, maxPause))), undefined, { signal });
    }
  }

  #avoid(index: number): void {
    if (this.#current === index) this.#current = (index + 1) % this.#endpoints.length;
  }

  /** Waits for a slow node as long as the caller does. It gives up on one that fails a health check which another node passes. */
  async #attempt(call: Call, index: number, trust: Trust, signal: AbortSignal): Promise<Response> {
    const endpoint = this.#endpoints[index] as Endpoint;
    const ended = new AbortController();
    const responds = (node: Endpoint) => this.#responds(node, trust);
    const send = () => {
      call.queued = false;
      return exchange(endpoint, call, trust, ended.signal);
    };
    const supervise = async (): Promise<never> => {
      for (;;) {
        await sleep(checkEvery, undefined, { signal: ended.signal });
        const others = this.#endpoints.filter((node) => node !== endpoint);
        if (others.length === 0 || (await responds(endpoint)) || ended.signal.aborted || !(await Promise.all(others.map(responds))).includes(true)) continue;
        this.#avoid(index);
        if (call.repeatable || !call.sent) throw new RollcallError('disconnected', `${endpoint.url.host} does not respond`);
      }
    };

    [call.sent, call.queued] = [false, true];
    const response = endpoint.lanes[call.lane].run(1, send, ended.signal);
    return unlessAborted(Promise.race([response, supervise()]), signal).finally(() => ended.abort(over));
  }

  /** Reports whether a node passes a health check, which all requests share. */
  #responds(node: Endpoint, trust: Trust): Promise<boolean> {
    const check = this.#checks.get(node) ?? checkHealth(node, trust).finally(() => this.#checks.delete(node));
    this.#checks.set(node, check);
    return check;
  }
}

async function checkHealth(node: Endpoint, trust: Trust): Promise<boolean> {
  const overdue = new AbortController();
  let steps = 0;
  const timer = setInterval(() => ++steps === checkSteps && overdue.abort(), checkEvery / checkSteps);

  const passed = await exchange(node, prepare('GET', '/healthz', undefined, {}), trust, overdue.signal).then(() => true, () => false);
  clearInterval(timer);
  return passed;
}

async function exchange(endpoint: Endpoint, call: Call, trust: Trust, signal: AbortSignal): Promise<Response> {
  const request = endpoint.request(call.method, call.target, call.headers, trust, signal);
  request.on('socket', () => (call.sent = true)).on('error', () => undefined); // a later error also ends the response
  try {
    const [response] = (await once(request.end(call.data), 'response')) as [IncomingMessage];
    const { statusCode: status = 0, headers } = response;
    const chunks: Buffer[] = [];
    let length = 0;
    for await (const chunk of response as AsyncIterable<Buffer>) {
      if ((length += chunk.length) > maxResponse) throw new RollcallError('too_large', `a response has at most ${maxResponse} bytes`);
      chunks.push(chunk);
    }
    return { status, headers, body: length > 0 ? decode(Buffer.concat(chunks), headers['content-type']) : undefined };
  } catch (cause) {
    const doubt = call.sent && !call.repeatable ? '; the request may have taken effect' : '';
    throw new RollcallError(cause instanceof RollcallError ? cause.code : 'disconnected', `${endpoint.url.host}: ${(cause as Error).message}${doubt}`, { cause });
  }
}

function decode(data: Buffer, type = ''): unknown {
  if (/[/+]json\b/.test(type)) return JSON.parse(String(data));
  return type.startsWith('text/') ? String(data) : data;
}

/** Returns the problem of a node, or makes one from the response of a proxy. */
function refusal({ status, body }: Response): RollcallError {
  let problem = body as Problem | undefined;
  if (!problem?.code || !problem.detail) {
    problem = { code: 'http_error', status, retryable: status >= 500 || status === 429, detail: `HTTP ${status} ${typeof body === 'string' ? body.slice(0, 200) : ''}`.trim() };
  }
  return new RollcallError(problem.code, problem.detail, { problem });
}
