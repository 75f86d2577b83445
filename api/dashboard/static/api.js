// The client of the node's HTTP API. It keeps the token, in this module's memory only,
// and follows the node's clock.

import { redraw } from './ui.js';

/**
 * @typedef {Record<string, string | number | boolean | null | undefined>} Query
 *
 * @typedef {object} Options
 * @property {Query} [query] empty values are left out
 * @property {string} [method]
 * @property {unknown} [body]
 * @property {string} [etag] of a body that the caller has. If that is current, the body of the response is null
 * @property {AbortSignal} [signal]
 * @property {number} [timeoutMs]
 * @property {(this: any, key: string, value: any, context?: any) => any} [reviver] is passed to JSON.parse
 */

/** The API's value for a duration that is not known. */
export const UNKNOWN_MS = Number.MAX_SAFE_INTEGER;

const REQUEST_TIMEOUT_MS = 15_000;
const NOT_MODIFIED = 304;

/** @type {Record<string, string>} Proxies pass these second paths of a route. See apipath.Alias. */
const ALIASES = {
  'v1/things': 'v1/overview/things',
  'v1/describe': 'v1/overview/describe',
  'v1/receivers': 'v1/overview/receivers',
};

let token = '';
let clockOffsetMs = 0;
/** @type {(error: ApiError) => void} */
let handleUnauthenticated = () => {};

/** A refusal, or with status 0 a request that got no usable answer. */
export class ApiError extends Error {
  /**
   * @param {number} status
   * @param {import('./wire.js').Problem} problem
   */
  constructor(status, problem = {}, nodeId = '') {
    super(problem.detail ?? (status ? `the response has status ${status}` : 'the node does not respond'));
    this.status = status;
    this.code = problem.code ?? '';
    this.problem = problem;
    this.nodeId = nodeId;
    /** A proxy's 404 has no code, and says nothing about what the node knows. */
    this.notFound = status === 404 && this.code !== '';
    /** A proxy does not expose the path, or does not allow the method. */
    this.blocked = (status === 403 || status === 404) && this.code === '';
  }
}

/**
 * Returns a caught ApiError. Any other error is a bug, and is thrown again.
 * @param {unknown} error
 */
export function asApiError(error) {
  if (error instanceof ApiError) return error;
  throw error;
}

/** @returns {never} */
function throwNoAnswer() {
  throw new ApiError(0);
}

/** @param {string} value */
export function setToken(value) {
  token = value;
}

/** @param {(error: ApiError) => void} handler is called for each 401 */
export function onUnauthenticated(handler) {
  handleUnauthenticated = handler;
}

/** Returns the time on the node's clock, by which events are dated. */
export const now = () => Date.now() + clockOffsetMs;

/**
 * Corrects the offset by as little as the Date header demands. The header has whole
 * seconds, and may have been made a second before it was sent.
 * @param {Headers} headers
 * @param {number} sentAt
 */
function adjustClock(headers, sentAt) {
  const date = Date.parse(headers.get('Date') ?? '');
  if (date) clockOffsetMs = Math.min(Math.max(clockOffsetMs, date - Date.now()), date + 2000 - sentAt);
}

/**
 * @param {string} path
 * @param {Options} options
 */
async function sendRequest(path, { query = {}, method = 'GET', body, etag, signal }) {
  const url = new URL(path, location.origin + location.pathname);
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined && value !== null && value !== '') url.searchParams.set(name, String(value));
  }
  const headers = new Headers({ Accept: 'application/json' });
  if (token) headers.set('Authorization', `Bearer ${token}`);
  if (body !== undefined) headers.set('Content-Type', 'application/json');
  if (etag) headers.set('If-None-Match', etag);
  const sentAt = Date.now();
  const response = await fetch(url, { method, headers, signal, body: JSON.stringify(body), cache: 'no-store', redirect: 'error' })
    .catch(throwNoAnswer);
  if (response.ok || response.status === NOT_MODIFIED) {
    adjustClock(response.headers, sentAt);
    return response;
  }
  const problem = await response.json().catch(() => null); // A proxy's error page is not JSON.
  const error = new ApiError(response.status, problem ?? {}, response.headers.get('Rollcall-Node') ?? '');
  if (error.status === 401 && !signal?.aborted) handleUnauthenticated(error);
  throw error;
}

/**
 * Returns a signal that aborts with its parent, after a time, or at end. Unlike
 * AbortSignal.timeout it leaves no timer behind.
 * @param {AbortSignal | undefined} parent
 * @param {number} ms
 */
function startDeadline(parent, ms) {
  const controller = new AbortController();
  const timer = setTimeout(end, ms);
  function end() {
    clearTimeout(timer);
    parent?.removeEventListener('abort', end);
    controller.abort();
  }
  parent?.addEventListener('abort', end);
  if (parent?.aborted) end();
  return { signal: controller.signal, end };
}

/**
 * @param {string} path relative to the page, such as "v1/alive"
 * @param {Options} options
 * @returns {Promise<{body: any, headers: Headers}>}
 */
export async function requestWithHeaders(path, options = {}) {
  const deadline = startDeadline(options.signal, options.timeoutMs ?? REQUEST_TIMEOUT_MS);
  try {
    const response = await sendRequest(path, { ...options, signal: deadline.signal });
    const parse = (/** @type {string} */ text) => (response.status === NOT_MODIFIED ? null : JSON.parse(text, options.reviver));
    const body = await response.text().then(parse).catch(throwNoAnswer);
    if (options.signal?.aborted) throwNoAnswer();
    return { body, headers: response.headers };
  } finally {
    deadline.end();
  }
}

/**
 * Returns the body of the response as it is, or throws an ApiError. A plain link would lack the token.
 * @param {string} path
 * @param {Options} options
 */
export async function requestFile(path, options = {}) {
  const deadline = startDeadline(options.signal, options.timeoutMs ?? REQUEST_TIMEOUT_MS);
  try {
    const response = await sendRequest(path, { ...options, signal: deadline.signal });
    return await response.blob().catch(throwNoAnswer);
  } finally {
    deadline.end();
  }
}

/**
 * Returns the body of the answer, or throws an ApiError. It prefers the alias of a path, unless a proxy
 * refuses that.
 * @param {string} path
 * @param {Options} options
 */
export async function request(path, options = {}) {
  try {
    if (ALIASES[path]) return (await requestWithHeaders(ALIASES[path], options)).body;
  } catch (error) {
    if (!asApiError(error).blocked) throw error;
  }
  return (await requestWithHeaders(path, options)).body;
}

/**
 * Runs a task at once, and again a while after each run, until the signal aborts. It pauses
 * while the tab is hidden; the task's own signal aborts then too. A task that fails with
 * an ApiError is simply repeated, since the band reports a node in trouble.
 * @param {AbortSignal} signal
 * @param {number} everyMs
 * @param {(signal: AbortSignal) => Promise<unknown>} task
 * @param {{whileHidden?: boolean}} options whileHidden runs the task only while the tab is hidden instead
 */
export function poll(signal, everyMs, task, { whileHidden = false } = {}) {
  let running = new AbortController();
  let timer = 0;
  /** @param {AbortSignal} turn */
  async function runTask(turn) {
    try {
      await task(turn);
    } catch (error) {
      if (!(error instanceof ApiError)) reportError(error);
    }
    if (turn.aborted) return;
    redraw();
    timer = window.setTimeout(() => runTask(turn), everyMs);
  }
  function startOrStop() {
    running.abort();
    clearTimeout(timer);
    if (document.hidden !== whileHidden || signal.aborted) return;
    running = new AbortController();
    runTask(running.signal);
  }
  document.addEventListener('visibilitychange', startOrStop, { signal });
  signal.addEventListener('abort', startOrStop);
  startOrStop();
}
