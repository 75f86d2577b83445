// The first screen: the things by kind, the open incidents, the services that are or were in trouble, and then the
// others, one row each. A small setup gets one column, and its machines and jobs.

import { poll, request } from './api.js';
import { connectView } from './connect.js';
import { readDrains } from './drains.js';
import { incidentList } from './incident-list.js';
import { axis, columnLayout, fitIds, instanceLines, legend, wideLayout } from './rows.js';
import { pageLinks, pageOffset } from './paging.js';
import { Reading, refusalOf } from './parts.js';
import { href, withParams } from './router.js';
import { keyHelp, selection } from './selection.js';
import { availabilityFigure } from './service-availability.js';
import { decideSmall, instanceTotal, kindSection, readKindRows, thingTotal } from './small-setup.js';
import { fitSpan, knownSince, spanPicker, spanStart, spanWords } from './span.js';
import { currentTrouble, shownState, store } from './store.js';
import { serviceStrip } from './strip.js';
import {
  STATUS_NAMES, deathAnnouncer, elsewhereSentence, fitsStatus, noticeLines, receiverWarnings, serviceTotal, serviceWords, statusWords,
  summary, warnings,
} from './summary.js';
import { pollView } from './sync.js';
import { readThings } from './thing-list.js';
import { noticeSentence, stateLook } from './things.js';
import { INCIDENTS_PER_PAGE, readHealth } from './title.js';
import { html, isPhone, nothing, repeat } from './ui.js';
import { leaseServiceOf } from './watched.js';
import { formatCount, formatMoment, formatNumber, isDead } from './words.js';

/** @import { Namespaces, Overview, ServiceHealth, Status } from './health.js' */
/** @import { Instance, Instances, Window } from './browse.js' */
/** @import { Incidents, Silence } from './incident.js' */
/** @import { Drain } from './drains.js' */
/** @import { KindCount, Thing } from './thing.js' */
/** @import { Route } from './router.js' */
/** @import { Layout } from './rows.js' */
/** @import { KindRows } from './small-setup.js' */

/**
 * @typedef {object} Shown
 * @property {Overview} first gives the words, whichever page is listed
 * @property {Overview} listed
 * @property {Incidents} open
 * @property {KindCount[]} kinds
 * @property {Thing[]} noticed the first things with a notice
 * @property {boolean} small
 * @property {Instance[] | null} ids all instances, unless they are too many
 * @property {KindRows[]} kindRows
 */

const NAMESPACES_EVERY_MS = 10_000;
const SILENCES_EVERY_MS = 5000;
const PAGE_SIZE = 150;
/** For things that have no row on the page. */
const MAX_NOTICES = 3;
/** Further services with only a notice keep the short row of a large setup, and have the reason on their pages. */
const MAX_NOTICE_SECTIONS = 10;
/** A namespace within these limits fits a screen or two with a line for every instance. Listing them reads all its leases. */
const ALL_LINES = { services: 6, ids: 72, things: 1000 };
/** With more lines than this, a small setup leaves out the instances that have left, such as those of earlier deploys. */
const MAX_WIDE_LINES = 24;
/** The room for the count in the row of a healthy service, for each letter and beside them. */
const COUNT_WIDTH = { letter: 8, gaps: 20 };

/** Returns how many lines a service in trouble gets in a large namespace. */
const maxLines = () => (isPhone() ? 2 : 6);

/** Returns how many incidents the overview lists. */
const maxIncidents = () => (isPhone() ? 4 : 6);

const STATUSES = /** @type {Status[]} */ (Object.keys(STATUS_NAMES));
const byId = new Intl.Collator('en', { numeric: true });

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openOverview(route, signal) {
  const view = new OverviewView(route);
  pollView(signal, 'summary of the services', (turn) => refusalOf(view.read(turn)));
  poll(signal, NAMESPACES_EVERY_MS, (turn) => view.namespaces.update(request('v1/namespaces', { query: { ns: route.ns, things: true, limit: 20 }, signal: turn })));
  poll(signal, SILENCES_EVERY_MS, (turn) => view.silences.update(request('v1/silences', { query: { ns: route.ns }, signal: turn })));
  poll(signal, SILENCES_EVERY_MS, (turn) => view.drains.update(readDrains(route.ns, turn)));
  const bound = store.access?.token?.namespaces;
  if (route.ns !== 'default' && (!bound?.length || bound.includes('default'))) {
    poll(signal, NAMESPACES_EVERY_MS, (turn) => view.ofDefault.update(request('v1/incidents', { query: { ns: 'default', limit: INCIDENTS_PER_PAGE }, signal: turn })));
  }
  return () => view.render();
}

class OverviewView {
  /** @type {Reading<Namespaces>} */
  namespaces = new Reading();
  /** @type {Reading<{silences: Silence[]}>} */
  silences = new Reading();
  /** @type {Reading<Drain[]>} */
  drains = new Reading();
  /** @type {Reading<Incidents>} Receivers serve every namespace, but have their incidents in the default one. */
  ofDefault = new Reading();
  /** @type {Shown | null} */
  #shown = null;
  /** Is set when the namespace has few leases, but too many ended ones to list them all. */
  #tooManyIds = false;
  /** @type {Route} The route with the span that is shown. Unless the address names one, a short past gets a short span. */
  #fitted;
  /** The earliest time that the lines have shown. It never grows, so the span does not swing back and forth. */
  #earliest = Infinity;
  #announceDeaths = deathAnnouncer();

  /** @param {Route} route */
  constructor(route) {
    this.route = this.#fitted = route;
    this.status = STATUSES.find((status) => status === route.params.get('status'));
  }

  /**
   * @param {AbortSignal} signal
   * @returns {Promise<void>}
   */
  async read(signal) {
    const { route, status } = this;
    const query = { ns: route.ns, things: true, since: new Date(spanStart(this.#fitted)).toISOString(), limit: PAGE_SIZE };
    const offset = pageOffset(route, PAGE_SIZE);
    const counted = readThings({ ns: route.ns, kind: 'machine,service,lock,device', limit: MAX_NOTICES }, signal); // It counts all kinds.
    const [{ overview: first, open }, { kinds, things }] = await Promise.all([readHealth(query, signal), counted]);
    const asked = spanWords(this.#fitted);
    if (serviceTotal(first)) this.#fitted = fitSpan(route, (this.#earliest = Math.min(this.#earliest, knownSince(first.services, first.window))));
    if (spanWords(this.#fitted) !== asked) return this.read(signal);

    const listed = status || offset ? await request('v1/overview', { query: { ...query, status, offset }, signal }) : first;
    const small = decideSmall(route.ns, first, kinds);
    const [ids, kindRows] = await Promise.all([
      small || fitsAllLines(first, kinds) ? this.#readIds(query, signal) : null,
      small ? readKindRows(route.ns, kinds, signal) : [],
    ]);

    const noticed = things.filter(({ notice }) => notice);
    this.#shown = { first, listed, open, kinds, noticed, small, ids, kindRows };
    this.#announceDeaths(first);
  }

  /**
   * Returns all instances, or null if they are too many.
   * @param {import('./api.js').Query} query
   * @param {AbortSignal} signal
   */
  async #readIds(query, signal) {
    if (this.#tooManyIds) return null;

    /** @type {Instances} */
    const { instances, total } = await request('v1/instances', { query: { ...query, limit: ALL_LINES.ids }, signal });
    this.#tooManyIds = total > instances.length;
    return this.#tooManyIds ? null : instances.sort((a, b) => byId.compare(a.id, b.id));
  }

  render() {
    if (currentTrouble() && (!this.#shown || isEmpty(this.#shown))) return html`<h1>What is up is not known</h1>`;
    if (!this.#shown) return html`<h1 class="soft">Reading what is up…</h1>`;
    const { first, open, listed, small, ids, kindRows } = this.#shown;
    const alerts = [warnings(first, this.namespaces), receiverWarnings(this.ofDefault.value ?? open)];
    const kept = { silences: this.silences.value?.silences.length ?? 0, drains: this.drains.value?.length ?? 0 };
    if (isEmpty(this.#shown) && !kept.drains) return this.#emptyView(alerts);

    const { window } = listed;
    const route = this.#fitted;
    const head = html`${summary(this.#shown, kept, spanWords(route))}${noticeLines(noticedWithoutRow(this.#shown))}${alerts}
      ${incidentList(open.incidents, maxIncidents(), open.total)}`;
    const otherKinds = kindRows.map(kindSection);
    if (!serviceTotal(first)) return html`${head}${otherKinds}`;

    const layout = small ? wideLayout(window) : columnLayout(window);
    const total = this.status ? listed.statuses[this.status] : serviceTotal(listed);
    const filtered = !ids || this.status;
    return html`${head}
      <div class="overview-bar">${spanPicker(route)}${filtered ? statusFilter(first, this.status) : legend()}</div>
      ${window.kept_since ? html`<p class="soft caveat">What happened before ${formatMoment(window.kept_since)} is no longer kept.</p>` : nothing}
      <div class="service-lines">
        ${listed.services.length ? axis(layout) : html`<p class="caveat">No service is ${total ? 'on this page' : STATUS_NAMES[this.status ?? 'ok']}.</p>`}
        ${serviceList(this.#shown, layout)}
      </div>
      ${pageLinks(route, total, PAGE_SIZE)}${filtered ? legend() : nothing}${otherKinds}${keyHelp()}`;
  }

  /** @param {unknown} alerts */
  #emptyView(alerts) {
    const { ns, params } = this.route;
    const others = this.namespaces.value?.namespaces.filter((other) => other.ns !== ns) ?? [];
    const title = others.length ? `Nobody is registered in ${ns}` : 'Nobody is registered yet';
    return html`${connectView(title, undefined, elsewhereSentence(others), alerts)}
      ${params.has('span') ? html`<p class="note caveat">Nobody was alive ${spanWords(this.route)}.</p>${spanPicker(this.route)}` : nothing}`;
  }
}

/** @param {{first: Overview, open: Incidents, kinds: KindCount[]}} shown */
const isEmpty = ({ first, open, kinds }) => !serviceTotal(first) && !open.total && !kinds.length;

/** @param {Shown} shown */
function noticedWithoutRow({ noticed, listed, kindRows }) {
  const rows = [...listed.services.map(({ thing }) => thing), ...kindRows.flatMap(({ things }) => things)];
  return noticed.filter(({ kind, name }) => !rows.some((row) => row.kind === kind && row.name === name));
}

/**
 * @param {Overview} overview
 * @param {KindCount[]} kinds
 */
function fitsAllLines(overview, kinds) {
  return serviceTotal(overview) <= ALL_LINES.services && instanceTotal(overview) <= ALL_LINES.ids && thingTotal(kinds) <= ALL_LINES.things;
}

/**
 * @param {Overview} overview
 * @param {Status | undefined} chosen
 */
function statusFilter(overview, chosen) {
  /** @type {(status: string, name: string, count: number) => unknown} */
  const link = (status, name, count) => html`<a href=${withParams({ status, page: '' })} aria-current=${status === (chosen ?? '') ? 'true' : nothing}
    data-status=${status}>${formatNumber(count)} ${name}</a>`;
  const notRecovered = overview.services.filter((health) => health.status === 'recovered' && !fitsStatus(health)).length;
  /** @param {Status} status */
  const isOffered = (status) => overview.statuses[status] > (status === 'recovered' ? notRecovered : 0);

  // The node counts a service that nobody watches as stopped.
  const hasUnknown = overview.services.some(({ thing }) => thing.state === 'unknown');
  /** @param {Status} status */
  const nameOf = (status) => (status === 'stopped' && hasUnknown ? 'stopped or unknown' : STATUS_NAMES[status]);

  const statuses = STATUSES.filter((status) => isOffered(status) || status === chosen);
  return html`<div class="spans status-filter" role="group" aria-label="Services shown">
    ${link('', serviceTotal(overview) === 1 ? 'service' : 'services', serviceTotal(overview))}
    ${statuses.map((status) => link(status, nameOf(status), overview.statuses[status]))}
  </div>`;
}

/**
 * @param {Shown} shown
 * @param {Layout} layout
 */
function serviceList(shown, layout) {
  const { listed: { services, window }, small, ids } = shown;
  const entries = services.map((health) => ({ health, lines: ids ? linesOf(health, ids, small) : health.instances ?? [] }));

  // Services of one status keep their places, so that lines do not move under the pointer.
  if (ids) entries.sort(({ health: a }, { health: b }) => STATUSES.indexOf(a.status) - STATUSES.indexOf(b.status) || byId.compare(a.service, b.service));

  const noticed = services.filter((health) => isUp(health) && health.thing.notice).slice(0, MAX_NOTICE_SECTIONS);
  const sections = entries.filter(({ health, lines }) => small || !isUp(health) || noticed.includes(health) || (ids && lines.length));
  const healthy = entries.filter((entry) => !sections.includes(entry)).map(({ health }) => health);
  return html`${repeat(sections, ({ health }) => health.service, ({ health, lines }) => serviceSection(health, lines, shown, layout))}
    ${healthy.length ? healthyRows(healthy, window, sections.length > 0) : nothing}`;
}

/** @param {ServiceHealth} health */
const isUp = ({ status, thing }) => status === 'ok' && thing.state === 'up';

/**
 * Picks the lines of a service from all instances. A phone has room only for those that need attention.
 * @param {ServiceHealth} health
 * @param {Instance[]} ids
 * @param {boolean} small
 */
function linesOf({ thing, counts }, ids, small) {
  const service = leaseServiceOf(thing);
  const lines = ids.filter((instance) => instance.service === service && (instance.periods.length || counts.missing || !isDead(instance)));
  if (small && !isPhone() && ids.length > MAX_WIDE_LINES) return lines.filter((line) => line.state !== 'left' || line.id === selection.openId);
  if (!isPhone() || ids.length <= 12) return lines;
  return lines.filter((line) => !['alive', 'left', 'unknown'].includes(shownState(line)) || line.flapping || line.id === selection.openId);
}

/**
 * @param {ServiceHealth} health
 * @param {Instance[]} lines
 * @param {Shown} overview
 * @param {Layout} layout
 */
function serviceSection(health, lines, { listed: { window }, small, ids }, layout) {
  const { service, status, counts, thing } = health;
  const large = !ids; // Then lines has only some of the instances.
  const hurt = status === 'down' || status === 'degraded';
  const shown = large ? lines.slice(0, hurt ? maxLines() : 0) : lines;
  const more = counts.missing + counts.critical + counts.held - shown.length;
  const needsNoStatus = thing.state === 'up' && (status === 'ok' || thing.notice);
  const strip = large || !shown.length ? serviceStrip(health, window, layout.scale.width) : nothing;

  return html`<section class="service" data-service=${service} data-status=${status} ?data-silenced=${thing.silenced}>
    <header>
      <h2><a href=${href('service', service)}>${service}</a></h2>
      <p class="soft">${needsNoStatus ? nothing : html`<b class="status ${stateLook(thing).colour}">${statusWords(health)}</b>`} ${serviceWords(health, lines)}</p>
      ${small ? availabilityFigure(health) : strip}
    </header>
    ${thing.notice ? html`<p class="thing-notice">${noticeSentence(thing)}</p>` : nothing}
    ${small ? strip : nothing}${instanceLines(shown, layout)}
    ${hurt && large && more > 0 && shown.length
      ? html`<p class="note more-lines"><a href=${href('service', service)}>${formatCount(more, 'more needs', 'more need')} attention</a></p>`
      : nothing}
  </section>`;
}

/**
 * Lists services down the columns.
 * @param {ServiceHealth[]} services
 * @param {Window} window
 * @param {boolean} titled
 */
function healthyRows(services, window, titled) {
  const { columns, idWidth, scale } = columnLayout(window);
  const countWidth = COUNT_WIDTH.gaps + COUNT_WIDTH.letter * Math.max(...services.map(({ counts }) => formatNumber(counts.alive).length));
  const labels = fitIds(services.map(({ service }) => service), idWidth - countWidth);
  /** @param {ServiceHealth} health */
  const row = (health) => html`<li><a href=${href('service', health.service)} data-service=${health.service}
      title="${health.service}: ${serviceWords(health)}">
    <span class="visually-hidden">${health.service}, ${serviceWords(health)}</span>
    <span class="healthy-name" aria-hidden="true">${labels.get(health.service)}</span>
    <span class="soft" aria-hidden="true">${formatNumber(health.counts.alive)}</span>${serviceStrip(health, window, scale.width)}
  </a></li>`;
  return html`<section class="healthy">
    <h2 class=${titled ? '' : 'visually-hidden'}>${currentTrouble() ? 'Were up' : 'Up'}</h2>
    <ul class="line-columns" .style=${`--columns: ${columns}; --rows: ${Math.ceil(services.length / columns)}`}>
      ${repeat(services, ({ service }) => service, row)}
    </ul>
  </section>`;
}
