// What the page knows of the node and of one namespace. Views read it; sync.js keeps it
// up to date.

import { UNKNOWN_MS, now } from './api.js';
import { redrawAndFocus } from './ui.js';
import { HOUR_MS, isLive, pastTense } from './words.js';

/** @import { ApiError } from './api.js' */
/** @import { Access, Cluster, NodeInfo } from './wire.js' */
/** @import { Overview } from './health.js' */
/** @import { Incidents } from './incident.js' */
/** @typedef {{error: ApiError, since: number}} Failure */
/** @typedef {'no-answer' | 'refused' | 'no-quorum' | 'catching-up' | 'behind' | 'old-view'} Trouble */

/** "Today" has 25 hours when the clocks go back. */
const LONGEST_SPAN_MS = 25 * HOUR_MS;

/** An election takes less than this, and is not reported as a lost quorum. */
const NO_QUORUM_MS = 2000;
/** A view that is older than this is reported. */
const BEHIND_MS = 5000;
/** A view whose next response is this late is reported. */
const LATE_VIEW_MS = 6000;
/** A tab that is shown again passes for current this long while it waits for an answer. */
const ANSWER_WITHIN_MS = 1000;

/** Returns the part of the store that is void after a change of namespace or token. */
export function emptyState() {
  return {
    access: /** @type {Access | null} */ (null),
    /** What a proxy has blocked, and the page leaves out: "drains", and the labels of buttons. */
    blocked: /** @type {Set<string> | null} */ (null),
    /** The leases that are silent for over half their TTL. */
    silent: /** @type {Map<string, {epoch: number, expiresAt: number}>} */ (new Map()),
    silentTotal: 0,
    /** The newest summary of the namespace, for the tab's title. readAt is by performance.now. */
    health: /** @type {{summary: {overview: Overview, open: Incidents} | null, trouble: Trouble | null, readAt: number} | null} */ (null),
    /** Is read only during a hold or without a quorum, if the token may. */
    cluster: /** @type {Cluster | null} */ (null),
    clusterReadAt: 0,
    statusFailure: /** @type {Failure | null} */ (null),
    /** When the status request that has no answer yet was sent, by performance.now. */
    statusAskedAt: Infinity,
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
  /** What pollView knows of the open view: its last response, its request that waits (by performance.now), and why one failed. */
  view: /** @type {{what: string, everyMs: number, readAt: number, askedAt: number, error: ApiError | null} | null} */ (null),
  /** Is set while the page asks for a token. */
  prompt: /** @type {{refusal: string} | null} */ (null),
};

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

/**
 * @param {ApiError} error
 * @returns {Trouble}
 */
export function troubleOfError(error) {
  if (error.code === 'too_stale') return 'catching-up';
  return error.code && error.nodeId ? 'refused' : 'no-answer';
}

/**
 * @param {string} leader
 * @param {number} stalenessMs
 * @returns {Trouble | null}
 */
export function troubleOfAge(leader, stalenessMs) {
  if (!leader && stalenessMs > NO_QUORUM_MS) return 'no-quorum';
  if (stalenessMs === UNKNOWN_MS) return 'catching-up';
  return stalenessMs > BEHIND_MS ? 'behind' : null;
}

/** @param {number} askedAt by performance.now */
const waits = (askedAt) => performance.now() - askedAt > ANSWER_WITHIN_MS;

/** Tells whether the open view could not be read again. */
function viewIsOld() {
  const { view } = store;
  if (!view) return false;
  const age = Math.max(view.readAt && now() - view.readAt, performance.now() - view.askedAt);
  return view.error !== null || (waits(view.askedAt) && age > view.everyMs + LATE_VIEW_MS);
}

/**
 * Returns the reason why the page does not show the present, or null if it does.
 * @returns {Trouble | null}
 */
export function currentTrouble() {
  if (store.statusFailure) return troubleOfError(store.statusFailure.error);
  const trouble = troubleOfAge(store.leader, store.stalenessMs);
  if (trouble) return trouble;
  if (waits(store.statusAskedAt) && store.currentAt && now() - store.currentAt > BEHIND_MS) return 'no-answer';
  return viewIsOld() ? 'old-view' : null;
}

/** Returns the time of the first status request that failed or still waits. */
export const unansweredSince = () => store.statusFailure?.since ?? now() - Math.max(0, performance.now() - store.statusAskedAt);

/** Returns the time after which nothing is known, or null if the page shows the present. */
export function unknownSince() {
  if (!currentTrouble()) return null;
  return Math.min(store.currentAt || now() - LONGEST_SPAN_MS, (viewIsOld() && store.view?.readAt) || Infinity);
}

/**
 * Returns the part of its TTL that a silent instance has left, or null if it is not silent.
 * @param {{id: string, epoch: number, state: string, ttl_ms: number}} instance
 */
export function partOfTTLLeft({ id, epoch, state, ttl_ms }) {
  const silence = store.silent.get(id);
  if (silence?.epoch !== epoch || (state !== 'alive' && state !== 'draining')) return null;
  return Math.min(1, Math.max(0, (silence.expiresAt - now()) / ttl_ms));
}

/**
 * Returns the state that the page shows: that of the instance, "silent" or "unknown".
 * @param {{id: string, epoch: number, state: string}} instance
 */
export function shownState({ id, epoch, state }) {
  if (isLive({ state }) && currentTrouble()) return 'unknown';
  return partOfTTLLeft({ id, epoch, state, ttl_ms: 1 }) === null ? state : 'silent';
}

/** @param {string} words are put into the past tense unless the page shows the present */
export const tense = (words) => (currentTrouble() ? pastTense(words) : words);
