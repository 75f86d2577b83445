// The words of the overview: its headline and lead, the state of a service, and what a
// screen reader is told.

import { now } from './api.js';
import { shortName, shortSentence, verdictWords } from './incident-words.js';
import { isAlarming, kindLine } from './kinds.js';
import { href, withParams } from './router.js';
import { currentTrouble, store, tense, unknownSince } from './store.js';
import { countKind, thingLink } from './things.js';
import { announce, html, nothing } from './ui.js';
import {
  capitalize, countWords, endCause, formatCount, formatDuration, formatMinute, formatMoment, formatNumber, formatRoughly, isDead, joinWords,
  shortHoldReason,
} from './words.js';

/** @import { Counts, NamespaceHealth, Namespaces, Overview, ServiceHealth, Status } from './health.js' */
/** @import { Instance } from './browse.js' */
/** @import { Incidents } from './incident.js' */
/** @import { Reading } from './parts.js' */
/** @import { KindCount, Thing } from './thing.js' */
/** @import { Certificate } from './wire.js' */

/** @type {Record<Status, string>} The worst status first. */
export const STATUS_NAMES = { down: 'down', degraded: 'degraded', stopped: 'stopped', recovered: 'recovered', ok: 'up' };

/** A sentence names this many, and counts the others. */
const MAX_NAMED = 3;
const ANNOUNCE_EVERY_MS = 5000;
/** Staleness is rounded up to one of these, so that the text stands still while all is well. */
const STALENESS_STEPS_MS = [250, 1000, 2000, 5000];

/** @param {{statuses: Overview['statuses']}} summarised */
export const serviceTotal = ({ statuses }) => Object.values(statuses).reduce((sum, count) => sum + count, 0);

/** @param {Counts} counts */
export const liveTotal = ({ alive, draining, critical, held }) => alive + draining + critical + held;

/** @param {Counts} counts */
const liveWords = ({ alive, draining, critical, held }) => countWords({ up: alive, draining, unhealthy: critical, held }, currentTrouble() !== null);

/** @param {number} count */
const be = (count) => tense(count === 1 ? 'is' : 'are');

/** @param {number} count */
const have = (count) => tense(count === 1 ? 'has' : 'have');

/**
 * Returns "a, b and 7 more".
 * @param {unknown[]} links
 * @param {number} total
 * @param {string} address of the whole list
 */
function linkList(links, total, address) {
  const named = links.slice(0, MAX_NAMED);
  const rest = total - named.length;
  const all = rest > 0 ? [...named, html`<a href=${address}>${named.length ? `${formatNumber(rest)} more` : formatCount(rest, 'service')}</a>`] : named;
  return all.map((link, index) => html`${index === 0 ? '' : index === all.length - 1 ? ' and ' : ', '}${link}`);
}

/**
 * Tells whether the status of a service is true as a word. A stopped one may be starting or draining, and one with a notice has not recovered.
 * @param {ServiceHealth} health
 */
export function fitsStatus({ status, thing }) {
  if (status === 'stopped') return thing.state === status;
  return status !== 'recovered' || !thing.notice;
}

/**
 * Returns the headline, the line of kinds and the lead.
 * @param {{first: Overview, kinds: KindCount[]}} shown
 * @param {{silences: number, drains: number}} kept how many are in force
 * @param {string} span such as "within the hour"
 */
export function summary({ first, kinds }, { silences, drains }, span) {
  const { statuses, services, counts, deaths, verdict } = first;
  const past = currentTrouble() !== null;
  const [headline, details] = verdictWords(verdict).map(tense);
  /** @param {Status} status */
  const sentence = (status) => {
    const all = services.filter((health) => health.status === status);
    const named = all.filter(fitsStatus);
    const links = named.map(({ service }) => html`<a href=${href('service', service)} title=${service}>${shortName(service)}</a>`);
    const total = statuses[status] - all.length + named.length;
    return total ? html`${linkList(links, total, withParams({ status, page: '' }))} ${have(total)} ${status}. ` : nothing;
  };
  /** @type {(count: number, noun: string, show: string) => unknown} */
  const inForce = (count, noun, show) =>
    (count ? html`<a href=${href('incidents', '', undefined, { show })}>${formatCount(count, noun)}</a> ${be(count)} in force.` : nothing);
  const staleness = STALENESS_STEPS_MS.find((step) => step >= store.stalenessMs) ?? store.stalenessMs;

  return html`<h1><span data-verdict=${past ? nothing : verdict.level}>${headline}</span>${details}</h1>
    ${kindLine(kinds)}
    <p class="lead summary">
      ${sentence('stopped')}${sentence('recovered')}
      ${deaths ? html`<a href=${href('events', '', undefined, { type: 'died' })}>${formatCount(deaths, 'death')}</a> ${span}.` : nothing}
      ${past ? nothing : silentSentence()}
      ${inForce(silences, 'silence', 'silences')} ${inForce(drains, 'kept drain', 'drains')}
      <span class="totals">${liveTotal(counts) ? `Instances: ${liveWords(counts)}.` : nothing}
        ${past ? 'Who has died since is not known.' : `You read from ${store.nodeId}, at most ${formatDuration(staleness)} behind.`}
        <a href=${href('connect')}>Connect a process</a></span>
    </p>`;
}

function silentSentence() {
  const [id] = store.silent.keys();
  const total = store.silentTotal;
  if (!total || !id) return nothing;
  return html`<a href=${href('lease', id)} title=${id}>${shortName(id)}</a>${total > 1 ? ` and ${formatNumber(total - 1)} more` : ''}
    ${have(total)} been silent for more than half ${total === 1 ? 'its' : 'their'} TTL.`;
}

/** @param {NamespaceHealth[]} namespaces */
const namespaceLinks = (namespaces) =>
  linkList(namespaces.map(({ ns }) => html`<a href=${href('alive', '', ns)}>${ns}</a>`), namespaces.length, href('namespaces'));

/**
 * Tells the visitor of an empty namespace where the leases are.
 * @param {NamespaceHealth[]} others
 */
export function elsewhereSentence(others) {
  if (!others.length) return nothing;
  const named = others.length > MAX_NAMED ? html`<a href=${href('namespaces')}>other namespaces</a>` : namespaceLinks(others);
  return html`There are leases in ${others.length === 1 ? 'the namespace ' : ''}${named}.`;
}

/**
 * Returns what is wrong outside this namespace.
 * @param {Overview} overview
 * @param {Reading<Namespaces>} namespaces
 */
export function warnings({ voters: { total, missing } }, namespaces) {
  if (currentTrouble()) return nothing; // The band says more.
  const spare = total - missing - (Math.floor(total / 2) + 1);
  return html`${missing
    ? html`<p class="warning"><a href=${href('cluster')}>${missing} of ${total} voters ${missing === 1 ? 'does' : 'do'} not respond.</a>
      ${spare > 0 ? `The cluster can lose ${spare} more.` : spare === 0 ? 'If one more fails, the cluster stops.' : ''}</p>`
    : nothing}
    ${troubleElsewhere(namespaces)}`;
}

/**
 * Names the other namespaces that are in trouble.
 * @param {Reading<Namespaces>} namespaces
 */
export function troubleElsewhere(namespaces) {
  const hurt = namespaces.value?.namespaces.filter(({ ns, kinds }) => ns !== store.ns && kinds.some(isAlarming)) ?? [];
  /** @param {KindCount} count */
  const troubled = ({ kind, trouble, silenced }) => countKind(trouble - silenced, kind);
  /** @param {NamespaceHealth} other */
  const elsewhere = ({ ns, kinds }) => html`<a href=${href('alive', '', ns)}>${ns}</a> (${joinWords(kinds.filter(isAlarming).map(troubled))})`;
  return html`${hurt.length
    ? html`<p class="warning">There is trouble in ${hurt.length === 1 ? 'the namespace' : 'the namespaces'}
      ${hurt.slice(0, MAX_NAMED).map((other, index) => html`${index ? ', ' : ''}${elsewhere(other)}`)}${hurt.length > MAX_NAMED
        ? html` and <a href=${href('namespaces')}>others</a>` : nothing}.</p>`
    : nothing}
    ${namespaces.error?.status ? html`<p class="soft caveat">The other namespaces could not be read. Trying again.</p>` : nothing}`;
}

/** @param {Thing[]} things each has a notice */
export const noticeLines = (things) => things.map((thing) =>
  html`<p class="thing-notice">${capitalize(thing.kind)} ${thingLink(thing)}: ${thing.notice}</p>`);

/** @param {Incidents} open of the default namespace */
export const receiverWarnings = ({ incidents }) => incidents.filter(({ thing, silenced }) => thing.kind === 'receiver' && !silenced).map((incident) =>
  html`<p class="warning">Alerts may not arrive: <a href=${href('incidents', String(incident.id), 'default')}>${shortSentence(incident)}.</a></p>`);

/**
 * Returns "down for 12 min" or "recovered at 10:16:00".
 * @param {ServiceHealth} health
 */
export function statusWords({ status, status_since: recoveredAt, thing: { state, since } }) {
  if (status === 'recovered' && state === 'up') return recoveredAt ? `${status} at ${formatMoment(recoveredAt)}` : status;
  if (state === 'stopped') return since ? `${state} at ${formatMoment(since)}` : state;

  const words = currentTrouble() ? `was ${state}` : state;
  if (!since) return words;
  const ms = (unknownSince() ?? now()) - Date.parse(since);
  return `${words} since ${formatMoment(since)}${ms < 60_000 ? '' : ` (${formatRoughly(ms)})`}`;
}

/**
 * Names the instances that a service lacks. The node counts the dead together with those that are expected and never came.
 * @param {number} lacking
 * @param {number} deaths within the span
 * @param {Instance[]} lines in a large namespace only some
 */
function lackWords(lacking, deaths, lines) {
  if (!lacking) return '';

  const dead = lines.filter(isDead).length;
  if (!dead) return `${formatNumber(lacking)} missing`;
  return `${formatNumber(lacking)} ${Math.max(dead, deaths) >= lacking ? 'dead' : 'dead or missing'}`;
}

/** @type {Record<string, string>} What a service has recovered from, by the cause of its incident. */
const LOSSES = { died: 'a death', critical: 'a failed check', missing: 'a shortage', crash_loop: 'repeated restarts', held: 'a hold' };

/**
 * Names what a service has recovered from. That may have happened before the span.
 * @param {ServiceHealth} health
 */
function lossWords({ deaths, recovered_from: cause = '', last_death: death }) {
  if (deaths) return formatCount(deaths, 'death');
  if (cause === 'died' && death) return `the death of ${shortName(death.id)} at ${formatMoment(death.at, now())}`;
  return LOSSES[cause] ?? 'trouble';
}

/**
 * Returns "watched by 2 agents, of which 1 sees it fail". A watcher that is held or draining reports nothing.
 * @param {Counts} counts
 */
function watcherWords({ alive, critical }) {
  if (!alive && !critical) return 'watched by no agent';

  const watched = `watched by ${formatCount(alive + critical, 'agent')}`;
  if (!alive || !critical) return watched;
  return `${watched}, of which ${currentTrouble() ? `${formatNumber(critical)} saw` : formatCount(critical, 'sees', 'see')} it fail`;
}

/**
 * Returns the counts of a service, with what it went through, or the reason and the end of its hold.
 * @param {ServiceHealth} health
 * @param {Instance[]} lines
 */
export function serviceWords(health, lines = []) {
  const { service, status, counts, deaths, thing, down_ms: downMs } = health;
  const none = `none ${be(1)} ${status === 'stopped' && !liveTotal(counts) ? 'left' : 'up'}`;
  const instances = [counts.alive ? '' : none, liveWords(counts), lackWords(counts.missing, deaths, lines)].filter(Boolean).join(', ');
  const words = thing.watched ? watcherWords(counts) : instances;
  if (status === 'recovered') return `${words}, after ${lossWords(health)}${downMs ? `; unavailable for ${formatRoughly(downMs)}` : ''}`;
  if (!counts.held || thing.watched || currentTrouble()) return words;
  const holds = store.cluster?.protection.holds?.filter(({ ns }) => ns === store.ns) ?? [];
  const hold = holds.find((entry) => entry.service === service) ?? holds.find((entry) => !entry.service);
  const reason = hold?.reason ?? lines.find(({ state }) => state === 'held')?.held_reason;
  const end = hold ? `; the hold ends at ${formatMinute(store.clusterReadAt + hold.ends_ms)} at the latest` : '';
  return reason ? `${words}: ${shortHoldReason(reason)}${end}` : words;
}

/** @param {Certificate} certificate */
const deathWords = (certificate) => endCause(certificate).replace(/^evicted/, 'was evicted');

/** Returns a function that tells a screen reader of the deaths that are new in an overview, several together. */
export function deathAnnouncer() {
  /** @type {{revision: number, deaths: number} | null} */
  let told = null;
  let quietUntil = 0;
  return (/** @type {Overview} */ { services, deaths }) => {
    const all = services.flatMap(({ last_death: death }) => death ?? []);
    const before = told;
    const fresh = all.filter(({ revision }) => before && revision > before.revision);
    if (fresh.length && performance.now() < quietUntil) return;
    told = { revision: Math.max(0, ...all.map(({ revision }) => revision)), deaths };
    if (!before || !fresh.length) return;
    const named = fresh.slice(0, MAX_NAMED).map((death) => `${death.id} ${deathWords(death)}`);
    const others = Math.max(fresh.length, deaths - before.deaths) - named.length;
    announce(`${joinWords(others ? [...named, `${formatNumber(others)} more died`] : named)}.`);
    quietUntil = performance.now() + ANNOUNCE_EVERY_MS;
  };
}
