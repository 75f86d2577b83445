// The words of the overview: its headline, the counts of a service, the state of an
// instance, and what a screen reader is told.

import { serviceName } from './groups.js';
import { MAX_IDS, isLive } from './roster.js';
import { currentTrouble, onEvent, partOfTTLLeft, shownState, store } from './store.js';
import { announce, html, nothing } from './ui.js';
import {
  certificateSentence, countWords, formatDuration, formatMinute, formatMoment, formatNumber, formatTime, joinWords, shortHoldReason, spanWords,
} from './words.js';

/** @import { Counts, Group, Grouping } from './groups.js' */
/** @import { Instance, Roster } from './roster.js' */
/** @typedef {(instance: Instance) => void} Reveal */

const ANNOUNCE_EVERY_MS = 5000;
/** Deaths that come within this time are announced together. */
const ANNOUNCE_AFTER_MS = 500;
const MAX_ANNOUNCED_IDS = 3;
/** Staleness is rounded up to one of these, so that the text stands still while all is well. */
const STALENESS_STEPS_MS = [250, 1000, 2000, 5000];

/** @type {Record<string, string>} */
const END_WORDS = { expired: 'fell silent', left: 'left', evicted: 'was evicted' };

/**
 * Returns the counts of the living: the node's, if the page does not follow all ids.
 * @param {Counts} counts
 * @param {string} [service]
 */
function liveCounts({ alive, draining, held }, service) {
  const services = store.services?.filter((entry) => service === undefined || entry.service === service);
  if (!services || (service !== undefined && store.find)) return { alive, draining, held };
  /** @param {'alive' | 'draining' | 'held'} state */
  const total = (state) => services.reduce((sum, entry) => sum + entry[state], 0);
  return { alive: total('alive'), draining: total('draining'), held: total('held') };
}

/**
 * @param {Roster} roster
 * @param {Grouping} grouping
 * @param {Reveal} reveal
 */
export function summary(roster, { counts, deaths }, reveal) {
  const past = currentTrouble() !== null;
  const partial = roster.truncated;
  const words = countWords(liveCounts(counts), past);
  const withoutCounts = past || partial ? 'Who is alive is not known' : 'Nobody is alive';
  /** @param {Iterable<string>} ids */
  const living = (ids) => [...ids].flatMap((id) => roster.instances.get(id) ?? []).filter(isLive);
  const silent = living(store.silent.keys()).filter((instance) => shownState(instance) === 'silent');
  const staleness = STALENESS_STEPS_MS.find((step) => step >= store.stalenessMs) ?? store.stalenessMs;
  return html`<h1>${words ? (partial ? 'At least ' : '') + words : withoutCounts}</h1>
    <p class="lead summary">
      ${silentSentence(silent, reveal)} ${deathSentence(deaths, past, reveal)} ${flappingSentence(living(store.flapping), past, reveal)}
      ${past ? 'Who has died since is not known.' : `You read from ${store.nodeId}, at most ${formatDuration(staleness)} behind.`}
    </p>
    ${roster.truncated
      ? html`<p class="soft caveat">This page follows at most ${formatNumber(MAX_IDS)} ids, and does not show the deaths of the others.
          To see any id, type it into “Find an id” and press Enter.</p>`
      : nothing}`;
}

/**
 * @param {string} text
 * @param {Instance} instance
 * @param {Reveal} reveal
 */
const mention = (text, instance, reveal) => html`<button type="button" @click=${() => reveal(instance)}>${text}</button>`;

/**
 * @param {Instance[]} silent
 * @param {Reveal} reveal
 */
function silentSentence(silent, reveal) {
  const [first] = silent;
  if (!first) return nothing;
  const count = store.silentTotal > store.silent.size ? store.silentTotal : silent.length;
  if (count === 1) return html`${mention(first.id, first, reveal)} has been silent for more than half its TTL.`;
  const oneService = count === silent.length && first.service && silent.every(({ service }) => service === first.service);
  const who = formatNumber(count) + (oneService ? ` of ${first.service}` : '');
  return html`${mention(who, first, reveal)} have been silent for more than half their TTL.`;
}

/**
 * @param {Instance[]} deaths
 * @param {boolean} past
 * @param {Reveal} reveal
 */
function deathSentence(deaths, past, reveal) {
  if (!deaths.length) return nothing;
  const [singular, plural] = past ? ['was', 'were'] : ['is', 'are'];
  const who = mention(`${formatNumber(deaths.length)} ${past ? 'had died' : 'died'}`, deaths[0], reveal);
  return html`${who} ${spanWords(store.spanMs)} and ${deaths.length === 1 ? singular : plural} still gone.`;
}

/**
 * @param {Instance[]} flapping
 * @param {boolean} past
 * @param {Reveal} reveal
 */
function flappingSentence([first, ...others], past, reveal) {
  if (!first) return nothing;
  const present = others.length ? 'come and go' : 'comes and goes';
  const more = others.length ? ` and ${formatNumber(others.length)} more` : '';
  return html`${mention(first.id, first, reveal)}${more} ${past ? 'came and went' : present}.`;
}

/**
 * Returns the counts of a service, with the reason and the end of its hold.
 * @param {Group} group
 */
export function serviceWords({ service, counts, lines }) {
  const past = currentTrouble() !== null;
  const { alive, draining, held } = liveCounts(counts, service);
  const words = countWords({ alive, draining, gone: counts.gone, held }, past) || `${formatNumber(counts.left)} left`;
  if (!held || past) return words;
  const holds = store.cluster?.protection.holds?.filter(({ ns }) => ns === store.ns) ?? [];
  const hold = holds.find((entry) => entry.service === service) ?? holds.find((entry) => !entry.service);
  const reason = hold?.reason ?? lines.find(({ state }) => state === 'held')?.heldReason;
  const end = hold ? `; the hold ends at ${formatMinute(store.clusterReadAt + hold.ends_ms)} at the latest` : '';
  return reason ? `${words}: ${shortHoldReason(reason)}${end}` : words;
}

/** @param {Group} group */
export function fieldLabel({ service, rings }) {
  return `${serviceName(service)}: ${countWords({ alive: rings.length }, currentTrouble() !== null)}`;
}

/**
 * Returns the state of an instance in a few words, which do not change with time.
 * @param {Instance} instance
 */
export function stateWords(instance) {
  if (!isLive(instance)) return `${END_WORDS[instance.state] ?? instance.state} at ${formatTime(instance.endedAt)}`;
  const state = shownState(instance);
  if (state === 'unknown') return `was ${instance.state}, not known since`;
  return store.flapping.has(instance.id) ? `${state}, comes and goes` : state;
}

/**
 * Returns what follows the id of a living instance in a sentence.
 * @param {Instance} instance
 */
export function livingWords(instance) {
  if (currentTrouble()) return `was ${instance.state}`;
  const left = partOfTTLLeft(instance);
  if (left === null) return `is ${instance.state}`;
  return `has been silent for ${formatDuration((1 - left) * instance.ttlMs)} of ${formatDuration(instance.ttlMs)}`;
}

/**
 * Says why an instance is alive, or why it is not.
 * @param {Instance} instance
 */
export function instanceSentence(instance) {
  const { id, certificate, heldReason, grantedAt, ttlMs } = instance;
  if (!isLive(instance) && certificate) return certificateSentence(certificate);
  const state = `${id} ${livingWords(instance)}.`;
  if (currentTrouble()) return `${state} What has happened since is not known.`;
  if (heldReason) return `${state} Its TTL has passed, but the cluster holds it instead of ending it: ${shortHoldReason(heldReason)}.`;
  return `${state} It registered at ${formatMoment(grantedAt, store.currentAt)} with a TTL of ${formatDuration(ttlMs)}.`;
}

/**
 * Tells a screen reader of deaths, several together, until the signal aborts.
 * @param {AbortSignal} signal
 */
export function announceDeaths(signal) {
  /** @type {string[]} */
  let told = [];
  let untold = 0;
  let timer = 0;
  let quietUntil = 0;
  function speak() {
    if (!document.hidden) announce(`${joinWords(untold ? [...told, `${formatNumber(untold)} more died`] : told)}.`);
    told = [];
    untold = timer = 0;
    quietUntil = performance.now() + ANNOUNCE_EVERY_MS;
  }
  onEvent(signal, ({ type, id }) => {
    if (type !== 'expired' && type !== 'evicted') return;
    if (told.length < MAX_ANNOUNCED_IDS) told.push(`${id} ${END_WORDS[type]}`);
    else untold++;
    timer ||= window.setTimeout(speak, Math.max(ANNOUNCE_AFTER_MS, quietUntil - performance.now()));
  });
  signal.addEventListener('abort', () => clearTimeout(timer));
}
