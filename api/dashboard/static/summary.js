// The words of the overview: its headline and lead, the state of a service, and what a
// screen reader is told.

import { now } from './api.js';
import { incidentAlarm, shortName, shortSentence } from './incident-words.js';
import { href, withParams } from './router.js';
import { currentTrouble, store, unknownSince } from './store.js';
import { announce, html, nothing } from './ui.js';
import {
  countWords, endCause, formatCount, formatDuration, formatMinute, formatMoment, formatNumber, formatRoughly, joinWords, shortHoldReason,
} from './words.js';

/** @import { Counts, NamespaceHealth, Namespaces, Overview, ServiceHealth, Status } from './health.js' */
/** @import { Instance } from './browse.js' */
/** @import { Incidents } from './incident.js' */
/** @import { Reading } from './parts.js' */
/** @import { Certificate } from './wire.js' */

/** @type {Record<Status, string>} The worst status first. */
export const STATUS_NAMES = { down: 'down', degraded: 'degraded', stopped: 'stopped', recovered: 'recovered', ok: 'healthy' };

/** A sentence names this many, and counts the others. */
const MAX_NAMED = 3;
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
 * Returns the headline, which comes from the incidents, and the lead.
 * @param {Overview} overview the first page
 * @param {Incidents} open the first page
 * @param {number} silences how many are in force
 * @param {string} span such as "within the hour"
 */
export function summary({ statuses, services, counts, deaths }, open, silences, span) {
  const past = currentTrouble() !== null;
  const alarm = incidentAlarm(open, past);
  /** @param {Status} status */
  const sentence = (status) => {
    const links = services.filter((health) => health.status === status && health.service)
      .map(({ service }) => html`<a href=${href('service', service)} title=${service}>${shortName(service)}</a>`);
    const total = statuses[status] - Number(services.some((health) => health.status === status && !health.service));
    return total ? html`${linkList(links, total, withParams({ status, page: '' }))} ${have(total)} ${status}. ` : nothing;
  };
  const living = liveWords(counts) || `Nobody ${be(1)} alive`;
  const staleness = STALENESS_STEPS_MS.find((step) => step >= store.stalenessMs) ?? store.stalenessMs;
  return html`${alarm
    ? html`<h1><span class=${alarm.down && !past ? 'end' : ''}>${alarm.sentence}</span>${alarm.others}</h1>`
    : html`<h1>${living}${open.total ? `; ${formatCount(open.total, 'incident')} ${be(open.total)} silenced` : ''}</h1>`}
    <p class="lead summary">
      ${sentence('stopped')}${sentence('recovered')}
      ${deaths ? html`<a href=${href('events', '', undefined, { type: 'died' })}>${formatCount(deaths, 'death')}</a> ${span}.` : nothing}
      ${past ? nothing : silentSentence()}
      ${silences ? html`<a href=${href('incidents', '', undefined, { show: 'silences' })}>${formatCount(silences, 'silence')}</a> ${be(silences)} in force.` : nothing}
      <span class="totals">${alarm && liveTotal(counts) ? `In all, ${living}.` : nothing}
        ${past ? 'Who has died since is not known.' : `You read from ${store.nodeId}, at most ${formatDuration(staleness)} behind.`}</span>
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

/** @param {Incidents} open of the default namespace */
export const receiverWarnings = ({ incidents }) => incidents.filter(({ source, silenced }) => source === 'receiver' && !silenced).map((incident) =>
  html`<p class="warning">Alerts may not arrive: <a href=${href('incidents', String(incident.id), 'default')}>${shortSentence(incident, currentTrouble() !== null)}.</a></p>`);

/**
 * Returns "down for 12 min" or "recovered at 10:16:00".
 * @param {ServiceHealth} health
 */
export function statusWords({ status, status_since: since }) {
  if (status !== 'down' && status !== 'degraded') return since ? `${status} at ${formatMoment(since)}` : status;
  const words = currentTrouble() ? `was ${status}` : status;
  if (!since) return words;
  const ms = (unknownSince() ?? now()) - Date.parse(since);
  return `${words} since ${formatMoment(since)}${ms < 60_000 ? '' : ` (${formatRoughly(ms)})`}`;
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
    return `${words}, after ${loss}${downMs ? ` and ${formatRoughly(downMs)} with none alive` : ''}`;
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
