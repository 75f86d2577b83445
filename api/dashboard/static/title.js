// The tab's title and icon. They show the trouble of the namespace in every view, and also
// while the tab is hidden, which is when people rely on them.

import { asApiError, poll, request, requestWithHeaders } from './api.js';
import { verdictWords } from './incident-words.js';
import { currentRoute } from './router.js';
import { currentTrouble, store, troubleOfAge, troubleOfError } from './store.js';
import { announce } from './ui.js';
import { markControls } from './visible.js';

/** @import { Query } from './api.js' */
/** @import { Overview } from './health.js' */
/** @import { Incidents } from './incident.js' */
/** @import { View } from './router.js' */
/** @import { Trouble } from './store.js' */

export const INCIDENTS_PER_PAGE = 50;

const VISIBLE_EVERY_MS = 5000;
const HIDDEN_EVERY_MS = 30_000;

/** @type {Record<View, string>} */
export const VIEW_NAMES = {
  alive: 'Services', incidents: 'Incidents', jobs: 'Jobs', service: 'No service', lease: 'Instance', events: 'Events', locks: 'Locks', owners: 'Presence',
  machines: 'Machines', instances: 'Instances', devices: 'Devices', rooms: 'Rooms', availability: 'Availability',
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
 * Reads the first services of the overview and the gravest open incidents. The title shows the same
 * responses as the view that asked for them.
 * @param {Query} query of the overview
 * @param {AbortSignal} signal
 * @returns {Promise<{overview: Overview, open: Incidents}>}
 */
export async function readHealth(query, signal) {
  try {
    const [{ body, headers }, open] = await Promise.all([
      requestWithHeaders('v1/overview', { query: { ns: store.ns, things: true, ...query }, signal }),
      request('v1/incidents', { query: { ns: store.ns, limit: INCIDENTS_PER_PAGE }, signal }),
    ]);
    const trouble = troubleOfAge(headers.get('Rollcall-Leader') ?? '', Number(headers.get('Rollcall-Staleness-Ms')));
    const summary = { overview: body, open };
    store.health = { summary, trouble, readAt: performance.now() };
    return summary;
  } catch (error) {
    if (!signal.aborted) store.health = { summary: null, trouble: troubleOfError(asApiError(error)), readAt: performance.now() };
    throw error;
  } finally {
    showTitle();
  }
}

/**
 * Keeps the title up to date until the signal aborts. The views that call readHealth spare these requests.
 * @param {AbortSignal} signal
 */
export function watchHealth(signal) {
  /** @param {number} everyMs */
  const refresh = (everyMs) => async (/** @type {AbortSignal} */ turn) => {
    const viewReads = !document.hidden && ['alive', 'incidents'].includes(currentRoute().view);
    if (viewReads || (store.health && performance.now() - store.health.readAt < everyMs / 2)) return;
    const before = store.health && healthAlarm()[0];
    await readHealth({ limit: 1 }, turn);
    const [words] = healthAlarm();
    if (before !== null && before !== words && !document.hidden) announce(`${words || 'No incident needs attention'}.`);
  };
  poll(signal, VISIBLE_EVERY_MS, refresh(VISIBLE_EVERY_MS));
  poll(signal, HIDDEN_EVERY_MS, refresh(HIDDEN_EVERY_MS), { whileHidden: true });
}

/** @returns {[words: string, icon: keyof typeof ICONS]} */
function healthAlarm() {
  const verdict = store.health?.summary?.overview.verdict;
  if (verdict?.level !== 'critical' && verdict?.level !== 'warning') return ['', 'calm'];
  return [verdictWords(verdict).join(''), verdict.level === 'critical' ? 'down' : 'degraded'];
}

/** @returns {[words: string, icon: keyof typeof ICONS]} */
function alarm() {
  if (store.prompt) return ['Token needed', 'unknown'];
  // A hidden tab does not follow the node's state, and knows only what its last summary said.
  const trouble = (document.hidden ? null : currentTrouble()) ?? store.health?.trouble;
  return trouble ? [TROUBLE_WORDS[trouble], 'unknown'] : healthAlarm();
}

export function showTitle() {
  const { view, id, ns } = currentRoute();
  const [words, icon] = alarm();
  const place = store.prompt ? [] : [view === 'incidents' && id ? `Incident ${id}` : id || VIEW_NAMES[view], ns === 'default' ? '' : ns];
  const title = markControls([words, ...place, 'rollcall'].filter(Boolean).join(' · '));
  if (document.title !== title) document.title = title;
  const link = document.querySelector('link[rel=icon]');
  if (link?.getAttribute('href') !== ICONS[icon]) link?.setAttribute('href', ICONS[icon]);
}
