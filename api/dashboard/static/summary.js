// The words of the overview: its headline and lead, the state of a service, and what a
// screen reader is told.

import { now } from './api.js';
import { shortenNames } from './names.js';
import { href, withParams } from './router.js';
import { currentTrouble, store, unknownSince } from './store.js';
import { announce, html, nothing } from './ui.js';
import {
  countWords, endCause, formatCount, formatDuration, formatMinute, formatMoment, formatNumber, joinWords, quote, shortHoldReason,
} from './words.js';

/** @import { Counts, NamespaceHealth, Namespaces, Overview, ServiceHealth, Status } from './health.js' */
/** @import { Instance } from './browse.js' */
/** @import { Reading } from './parts.js' */
/** @import { Certificate } from './wire.js' */

/** @type {Record<Status, string>} The worst status first. */
export const STATUS_NAMES = { down: 'down', degraded: 'degraded', stopped: 'stopped', recovered: 'recovered', ok: 'healthy' };

/** A sentence names this many, and counts the others. */
const MAX_NAMED = 3;
/** A longer name would push the verb of the headline off a phone's first line. */
const MAX_HEADLINE_NAME = 24;
/** An id in a sentence is shortened to this length. */
const MAX_ID_LENGTH = 32;
const ANNOUNCE_EVERY_MS = 5000;
/** Staleness is rounded up to one of these, so that the text stands still while all is well. */
const STALENESS_STEPS_MS = [250, 1000, 2000, 5000];

/** @param {string} service */
export const serviceName = (service) => service || 'Without a service';

/** @param {{statuses: Overview['statuses']}} summarised */
export const serviceTotal = ({ statuses }) => Object.values(statuses).reduce((sum, count) => sum + count, 0);

/** @param {Counts} counts */
export const liveTotal = ({ alive, draining, critical, held }) => alive + draining + critical + held;

/** @param {Counts} counts */
const liveWords = ({ alive, draining, critical, held }) => countWords({ alive, draining, critical, held }, currentTrouble() !== null);

/**
 * Returns "is" or "are", in the past tense while the page is stale.
 * @param {number} count
 */
const be = (count) => (currentTrouble() ? ['was', 'were'] : ['is', 'are'])[count === 1 ? 0 : 1];

/** @param {number} count */
const have = (count) => (currentTrouble() ? 'had' : count === 1 ? 'has' : 'have');

/**
 * Returns a duration without the seconds that would keep the text moving.
 * @param {number} ms
 */
const roughly = (ms) => formatDuration(ms < 60_000 ? Math.max(1000, Math.round(ms / 1000) * 1000) : Math.round(ms / 60_000) * 60_000);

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
 * Returns the name of the only service that has a status, if it suits a headline.
 * @param {Overview} overview
 * @param {Status} status
 */
function onlyName({ statuses, services }, status) {
  const name = statuses[status] === 1 ? services.find((health) => health.status === status)?.service : undefined;
  if (name === '' && status !== 'recovered') return 'The group without a service';
  return name && name.length <= MAX_HEADLINE_NAME ? name : '';
}

/** @param {Overview} overview */
function headline(overview) {
  const { statuses: { down, degraded, recovered }, counts } = overview;
  /** @type {(status: Status, count: number) => string} */
  const subject = (status, count) => onlyName(overview, status) || formatCount(count, 'service');
  if (down) return `${subject('down', down)} ${be(down)} down${degraded ? `, ${formatNumber(degraded)}\u00a0${be(degraded)}\u00a0degraded` : ''}`;
  if (degraded) return `${subject('degraded', degraded)} ${be(degraded)} degraded`;
  const living = liveWords(counts) || `Nobody ${be(1)} alive`;
  return recovered ? `${living}; ${subject('recovered', recovered)} ${have(recovered)} recovered` : living;
}

/**
 * Returns the headline and the lead.
 * @param {Overview} overview the first page
 * @param {Instance[] | null} ids all instances, if the page has them
 * @param {string} span such as "within the hour"
 */
export function summary(overview, ids, span) {
  const { statuses, services, counts, deaths } = overview;
  const past = currentTrouble() !== null;
  const inHeadline = /** @type {Status[]} */ (['down', 'degraded', 'recovered']).find((status) => statuses[status]);
  /** @type {(status: Status, predicate: string) => unknown} */
  const sentence = (status, predicate) => {
    if (!statuses[status] || (status === inHeadline && onlyName(overview, status))) return nothing;
    const links = services.filter((health) => health.status === status)
      .map(({ service }, index) => html`<a href=${href('service', service)}>${service || `${index ? 'the' : 'The'} group without a service`}</a>`);
    return html`${linkList(links, statuses[status], withParams({ status, page: '' }))} ${predicate}. `;
  };
  const hurt = statuses.down + statuses.degraded > 0;
  const staleness = STALENESS_STEPS_MS.find((step) => step >= store.stalenessMs) ?? store.stalenessMs;
  return html`<h1 class=${statuses.down && !past ? 'end' : ''}>${headline(overview)}</h1>
    <p class="lead summary">
      ${sentence('down', `${be(statuses.down)} down`)}${sentence('degraded', `${be(statuses.degraded)} degraded`)}
      ${sentence('stopped', `${have(statuses.stopped)} stopped`)}${sentence('recovered', `${have(statuses.recovered)} recovered`)}
      ${deaths ? html`<a href=${href('events', '', undefined, { type: 'died' })}>${formatCount(deaths, 'death')}</a> ${span}.` : nothing}
      ${past ? nothing : silentSentence()} ${flappingSentence(ids ?? services.flatMap(({ instances }) => instances ?? []))}
      <span class="totals">${hurt && liveTotal(counts) ? `In all, ${liveWords(counts)}.` : nothing}
        ${past ? 'Who has died since is not known.' : `You read from ${store.nodeId}, at most ${formatDuration(staleness)} behind.`}</span>
    </p>`;
}

/** @param {string} id */
const idLink = (id) => html`<a href=${href('lease', id)} title=${id}>${shortenNames([id], MAX_ID_LENGTH).get(id)}</a>`;

/**
 * @param {string} id
 * @param {number} total
 */
const firstOf = (id, total) => html`${idLink(id)}${total > 1 ? ` and ${formatNumber(total - 1)} more` : ''}`;

function silentSentence() {
  const [id] = store.silent.keys();
  const total = store.silentTotal;
  return total && id ? html`${firstOf(id, total)} ${have(total)} been silent for more than half ${total === 1 ? 'its' : 'their'} TTL.` : nothing;
}

/** @param {Instance[]} instances */
function flappingSentence(instances) {
  const flapping = instances.filter((instance) => instance.flapping);
  if (!flapping.length) return nothing;
  const present = flapping.length > 1 ? 'come and go' : 'comes and goes';
  return html`${firstOf(flapping[0].id, flapping.length)} ${currentTrouble() ? 'came and went' : present}.`;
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
  const hurt = namespaces.value?.namespaces.filter(({ ns, statuses }) => ns !== store.ns && statuses.down + statuses.degraded > 0) ?? [];
  /** @param {NamespaceHealth} other */
  const elsewhere = ({ ns, statuses: { down, degraded } }) => html`<a href=${href('alive', '', ns)}>${ns}</a> (${countWords({ down, degraded })})`;
  return html`${missing
    ? html`<p class="warning"><a href=${href('cluster')}>${missing} of ${total} voters ${missing === 1 ? 'does' : 'do'} not respond.</a>
      ${spare > 0 ? `The cluster can lose ${spare} more.` : spare === 0 ? 'If one more fails, the cluster stops.' : ''}</p>`
    : nothing}
    ${hurt.length
    ? html`<p class="warning">Services are in trouble in ${hurt.length === 1 ? 'the namespace' : 'the namespaces'}
      ${hurt.slice(0, MAX_NAMED).map((other, index) => html`${index ? ', ' : ''}${elsewhere(other)}`)}${hurt.length > MAX_NAMED
        ? html` and <a href=${href('namespaces')}>others</a>` : nothing}.</p>`
    : nothing}
    ${namespaces.error?.status ? html`<p class="soft caveat">The other namespaces could not be read. Trying again.</p>` : nothing}`;
}

/**
 * Returns "down for 12 min" or "recovered at 10:16:00".
 * @param {ServiceHealth} health
 */
export function statusWords({ status, status_since: since }) {
  if (status !== 'down' && status !== 'degraded') return since ? `${status} at ${formatMoment(since)}` : status;
  const words = currentTrouble() ? `was ${status}` : status;
  if (!since) return words;
  const ms = (unknownSince() ?? now()) - Date.parse(since);
  return `${words} since ${formatMoment(since)}${ms < 60_000 ? '' : ` (${roughly(ms)})`}`;
}

/**
 * Returns the counts of a service, with what it went through, or the reason and the end of its hold.
 * @param {ServiceHealth} health
 * @param {Instance[]} lines
 */
export function serviceWords({ service, status, counts, deaths, down_ms: downMs }, lines = []) {
  const none = `none ${be(1)} ${status === 'stopped' && !liveTotal(counts) ? 'left' : 'alive'}`;
  const words = [counts.alive ? '' : none, liveWords(counts), counts.missing ? `${formatNumber(counts.missing)} missing` : ''].filter(Boolean).join(', ');
  if (status === 'recovered') {
    const loss = deaths ? formatCount(deaths, 'death') : 'a critical check';
    return `${words}, after ${loss}${downMs ? ` and ${roughly(downMs)} with none alive` : ''}`;
  }
  if (!counts.held || currentTrouble()) return words;
  const holds = store.cluster?.protection.holds?.filter(({ ns }) => ns === store.ns) ?? [];
  const hold = holds.find((entry) => entry.service === service) ?? holds.find((entry) => !entry.service);
  const reason = hold?.reason ?? lines.find(({ state }) => state === 'held')?.held_reason;
  const end = hold ? `; the hold ends at ${formatMinute(store.clusterReadAt + hold.ends_ms)} at the latest` : '';
  return reason ? `${words}: ${shortHoldReason(reason)}${end}` : words;
}

/** @param {Certificate} certificate */
const deathWords = (certificate) => endCause(certificate).replace(/^evicted/, 'was evicted');

/**
 * Names the cause of a service's trouble. The notice of a line has the whole explanation.
 * @param {ServiceHealth} health
 */
export function lastDeathWords({ status, counts, deaths, last_death: death, instances }) {
  const critical = instances?.find(({ state }) => state === 'critical');
  const died = death && status !== 'ok' && (deaths || counts.missing);
  if (!died && !critical) return null;
  const output = critical?.check?.output;
  return html`${died ? html`Last death at ${formatMoment(death.at)}: ${idLink(death.id)} ${deathWords(death)}.` : nothing}
    ${critical ? html`${idLink(critical.id)} ${have(1)} a critical check${output ? `: ${quote(output)}` : ''}.` : nothing}`;
}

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
