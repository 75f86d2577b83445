// What the page knows of the node and of one namespace. Views read it; sync.js keeps it
// up to date.

import { UNKNOWN_MS, now } from './api.js';
import { isLive } from './roster.js';
import { redrawAndFocus } from './ui.js';
import { HOUR_MS, MINUTE_MS } from './words.js';

/** @import { ApiError } from './api.js' */
/** @import { Instance, Roster } from './roster.js' */
/** @import { Access, Cluster, LeaseEvent, NodeInfo, Service } from './wire.js' */
/** @typedef {{error: ApiError, since: number}} Failure */

export const SPANS_MS = [5 * MINUTE_MS, HOUR_MS, 6 * HOUR_MS, 24 * HOUR_MS];

/** An election takes less than this, and is not reported as a lost quorum. */
const NO_QUORUM_MS = 2000;
/** A view or a broken stream that is older than this is reported. */
const BEHIND_MS = 5000;
/** A tab that is shown again passes for current this long while it waits for an answer. */
const ANSWER_WITHIN_MS = 1000;

/** Returns the part of the store that is void after a change of namespace or token. */
export function emptyState() {
  return {
    access: /** @type {Access | null} */ (null),
    /** Is null until the past has been read up to the present. */
    roster: /** @type {Roster | null} */ (null),
    /** The leases that are silent for over half their TTL. */
    silent: /** @type {Map<string, {epoch: number, expiresAt: number}>} */ (new Map()),
    silentTotal: 0,
    flapping: /** @type {Set<string>} */ (new Set()),
    /** The node's counts; read only while the roster is truncated. */
    services: /** @type {Service[] | null} */ (null),
    /** Is read only during a hold or without a quorum, if the token may. */
    cluster: /** @type {Cluster | null} */ (null),
    clusterReadAt: 0,
    statusFailure: /** @type {Failure | null} */ (null),
    streamFailure: /** @type {Failure | null} */ (null),
    /** When the status request that has no answer yet was sent, by performance.now. */
    statusAskedAt: Infinity,
    /** A revision that the node has and the stream has not brought. overdueAt is by performance.now. */
    awaited: /** @type {{revision: number, since: number, overdueAt: number, overdue: boolean} | null} */ (null),
  };
}

export const store = {
  ...emptyState(),
  ns: '',
  node: /** @type {NodeInfo | null} */ (null),
  nodeId: '',
  leader: '',
  stalenessMs: 0,
  /** The last time at which the node's view is known to have been current, or 0. */
  currentAt: 0,
  spanMs: HOUR_MS,
  /** Until the user chooses a span, it follows the length of the known past. */
  spanChosen: false,
  /** The text in "Find an id". */
  find: '',
  /** Is set while the page asks for a token. */
  prompt: /** @type {{refusal: string} | null} */ (null),
};

/** @type {Set<(event: LeaseEvent) => void>} */
const listeners = new Set();

/**
 * Calls a listener for each event of the page's one stream, until the signal aborts.
 * @param {AbortSignal} signal
 * @param {(event: LeaseEvent) => void} listener
 */
export function onEvent(signal, listener) {
  if (signal.aborted) return;
  listeners.add(listener);
  signal.addEventListener('abort', () => listeners.delete(listener));
}

/** @param {LeaseEvent} event */
export function publishEvent(event) {
  for (const listener of listeners) listener(event);
}

/**
 * Tells whether the token has a permission, and its bindings include an id.
 * @param {string} permission
 * @param {string} [id]
 */
export function may(permission, id) {
  if (!store.access?.permissions.includes(permission)) return false;
  const bindings = store.access.token?.ids;
  if (!id || !bindings?.length) return true;
  return bindings.some((bound) => (bound.endsWith('*') ? id.startsWith(bound.slice(0, -1)) : id === bound));
}

export function askForToken() {
  showPrompt('');
}

/** @param {string} refusal what was wrong with the last token */
export function showPrompt(refusal) {
  store.prompt = { refusal };
  redrawAndFocus('#token');
}

/** Returns the node's name, to begin a sentence with. */
export const nodeName = () => store.nodeId || 'The node';

/** Returns the reason why the page does not show the present, or null if it does. */
export function currentTrouble() {
  const error = store.statusFailure?.error;
  if (error?.code === 'too_stale') return 'catching-up';
  if (error) return error.code && error.nodeId ? 'refused' : 'no-answer';
  if (!store.leader && store.stalenessMs > NO_QUORUM_MS) return 'no-quorum';
  if (store.stalenessMs === UNKNOWN_MS) return 'catching-up';
  if (store.stalenessMs > BEHIND_MS) return 'behind';
  if (store.streamFailure && now() - store.streamFailure.since > BEHIND_MS) return 'no-stream';
  if (store.awaited?.overdue) return 'stuck-stream';
  const unanswered = performance.now() - store.statusAskedAt > ANSWER_WITHIN_MS;
  if (unanswered && store.currentAt && now() - store.currentAt > BEHIND_MS) return 'no-answer';
  return null;
}

/** Returns the time of the first status request that failed or still waits. */
export const unansweredSince = () => store.statusFailure?.since ?? now() - Math.max(0, performance.now() - store.statusAskedAt);

/** Returns the time after which nothing is known, or null if the page shows the present. */
export function unknownSince() {
  if (!currentTrouble()) return null;
  const stuckSince = store.awaited?.overdue ? store.awaited.since : Infinity;
  return Math.min(store.currentAt || now() - store.spanMs, store.streamFailure?.since ?? Infinity, stuckSince);
}

/**
 * Returns the part of its TTL that a silent instance has left, or null if it is not silent.
 * @param {Instance} instance
 */
export function partOfTTLLeft(instance) {
  const silence = store.silent.get(instance.id);
  if (silence?.epoch !== instance.epoch || (instance.state !== 'alive' && instance.state !== 'draining')) return null;
  return Math.min(1, Math.max(0, (silence.expiresAt - now()) / instance.ttlMs));
}

/**
 * Returns the state that the page shows: that of the instance, "silent" or "unknown".
 * @param {Instance} instance
 */
export function shownState(instance) {
  if (isLive(instance) && currentTrouble()) return 'unknown';
  return partOfTTLLeft(instance) === null ? instance.state : 'silent';
}

/**
 * Returns the shown state of an id, if the page knows the id.
 * @param {string} id
 */
export function stateOf(id) {
  const instance = store.roster?.instances.get(id);
  return instance && shownState(instance);
}
