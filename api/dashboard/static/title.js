// The tab's title and icon. They show the trouble of the namespace in every view, and also
// while the tab is hidden, which is when people rely on them.

import { asApiError, poll, requestWithHeaders } from './api.js';
import { currentRoute } from './router.js';
import { spanStart } from './span.js';
import { currentTrouble, store, troubleOfAge, troubleOfError } from './store.js';
import { announce } from './ui.js';
import { markControls } from './visible.js';
import { countWords, formatCount } from './words.js';

/** @import { Query } from './api.js' */
/** @import { Overview } from './health.js' */
/** @import { View } from './router.js' */
/** @import { Trouble } from './store.js' */

const VISIBLE_EVERY_MS = 5000;
const HIDDEN_EVERY_MS = 30_000;

/** @type {Record<View, string>} */
export const VIEW_NAMES = {
  alive: 'Alive', service: 'No service', lease: 'Instance', events: 'Events', locks: 'Locks',
  namespaces: 'Namespaces', search: 'Find', mail: 'Mail', cluster: 'Cluster', connect: 'Connect',
};

/** @type {Record<Trouble, string>} */
const TROUBLE_WORDS = {
  'no-answer': 'No response',
  'no-quorum': 'No quorum',
  'old-view': 'Not up to date',
  'catching-up': 'Not up to date',
  behind: 'Not up to date',
  refused: 'Refused',
};

/** @param {string} shape */
const iconOf = (shape) => `data:image/svg+xml,${encodeURIComponent(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16">${shape}</svg>`)}`;

/** The icons are no files, since a node that does not respond could not send them. */
const ICONS = {
  calm: iconOf('<circle cx="8" cy="8" r="6" fill="none" stroke="#5874b3" stroke-width="3"/>'),
  down: iconOf('<path d="M0 0h16v16H0z" fill="#c62828"/><path d="M4 4l8 8m0-8l-8 8" stroke="#fff" stroke-width="2.4"/>'),
  degraded: iconOf('<path d="M8 0l8 15H0z" fill="#e09b1a"/><path d="M8 5v5m0 1.4v2" stroke="#14203a" stroke-width="2"/>'),
  unknown: iconOf('<circle cx="8" cy="8" r="6" fill="none" stroke="#d9453a" stroke-width="3" stroke-dasharray="3.8 2.5"/>'),
};

/**
 * Reads the first services of the overview, and keeps what the title needs.
 * @param {Query} query
 * @param {AbortSignal} signal
 * @returns {Promise<Overview>}
 */
export async function readHealth(query, signal) {
  try {
    const { body, headers } = await requestWithHeaders('v1/overview', { query: { ns: store.ns, ...query }, signal });
    const trouble = troubleOfAge(headers.get('Rollcall-Leader') ?? '', Number(headers.get('Rollcall-Staleness-Ms')));
    store.health = { overview: body, trouble, readAt: performance.now() };
    return body;
  } catch (error) {
    if (!signal.aborted) store.health = { overview: null, trouble: troubleOfError(asApiError(error)), readAt: performance.now() };
    throw error;
  } finally {
    showTitle();
  }
}

/**
 * Keeps the title up to date until the signal aborts. The overview's own requests spare these.
 * @param {AbortSignal} signal
 */
export function watchHealth(signal) {
  /** @param {number} everyMs */
  const refresh = (everyMs) => async (/** @type {AbortSignal} */ turn) => {
    const visibleOverview = !document.hidden && currentRoute().view === 'alive';
    if (visibleOverview || (store.health && performance.now() - store.health.readAt < everyMs / 2)) return;
    const before = store.health && healthWords();
    await readHealth({ since: new Date(spanStart(currentRoute())).toISOString(), limit: 1 }, turn);
    if (before !== null && before !== healthWords() && !document.hidden) announce(`Services: ${healthWords() || 'none is down or degraded'}.`);
  };
  poll(signal, VISIBLE_EVERY_MS, refresh(VISIBLE_EVERY_MS));
  poll(signal, HIDDEN_EVERY_MS, refresh(HIDDEN_EVERY_MS), { whileHidden: true });
}

/** Returns "3 down, 1 degraded", or nothing if all is well. */
function healthWords() {
  if (!store.health?.overview) return '';
  const { statuses: { down, degraded }, voters } = store.health.overview;
  return [countWords({ down, degraded }), voters.missing ? `${formatCount(voters.missing, 'voter')} missing` : ''].filter(Boolean).join(', ');
}

/** @returns {[words: string, icon: keyof typeof ICONS]} */
function alarm() {
  if (store.prompt) return ['Token needed', 'unknown'];
  // A hidden tab does not follow the node's state, and knows only what its last summary said.
  const trouble = (document.hidden ? null : currentTrouble()) ?? store.health?.trouble;
  if (trouble) return [TROUBLE_WORDS[trouble], 'unknown'];
  const words = healthWords();
  return [words, store.health?.overview?.statuses.down ? 'down' : words ? 'degraded' : 'calm'];
}

export function showTitle() {
  const { view, id, ns } = currentRoute();
  const [words, icon] = alarm();
  const place = store.prompt ? [] : [id || VIEW_NAMES[view], ns === 'default' ? '' : ns];
  const title = markControls([words, ...place, 'rollcall'].filter(Boolean).join(' · '));
  if (document.title !== title) document.title = title;
  const link = document.querySelector('link[rel=icon]');
  if (link?.getAttribute('href') !== ICONS[icon]) link?.setAttribute('href', ICONS[icon]);
}
