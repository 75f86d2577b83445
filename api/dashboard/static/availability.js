// The view Availability: all services, machines and jobs in a month or a range of days.

import { request, requestFile } from './api.js';
import { pageLinks, pageOffset } from './paging.js';
import { Handover, Reading, errorSentence, refusalOf, viewHead, waitingView } from './parts.js';
import { ReportRange } from './report-range.js';
import { orderOf, reportTable, sortRows } from './report-table.js';
import { href, withParams } from './router.js';
import { pollView } from './sync.js';
import { nameFilter } from './thing-list.js';
import { pluralOf } from './things.js';
import { html, isPrinting, nothing, redraw, saveFile } from './ui.js';
import { capitalize, chosenZone, formatCount, formatNumber, joinWords, quote } from './words.js';

/** @import { ApiError, Query } from './api.js' */
/** @import { Report, ReportRow } from './report.js' */
/** @import { Route } from './router.js' */

const PATH = 'v1/availability/report';
const KINDS = ['service', 'machine', 'job'];
const PAGE_SIZE = 100;
/** A report costs the node more than other views do, and changes slowly. */
const FRESH_MS = 30_000;

/** @type {Handover<ReportView>} */
const handover = new Handover();

/**
 * The page sorts and filters by name itself, so only another range, kind or scope costs a request.
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openAvailability(route, signal) {
  const range = new ReportRange(route.params);
  if (range.problem) return () => [viewHead('Availability', range.problem), html`<div class="report-bar">${range.picker()}</div>`];

  // The address gets the month and the zone, so that a copy of it shows the same later and elsewhere.
  history.replaceState(null, '', withParams(range.params));

  const kind = KINDS.find((known) => known === route.params.get('kind')) ?? '';
  const query = { ns: route.ns, everywhere: route.params.has('all') || null, kind, ...range.query };
  const view = handover.take(JSON.stringify(query), signal, () => new ReportView(query, route, range));
  view.show(route, range);

  pollView(signal, 'availability report', (turn) => view.read(turn));
  return () => view.render();
}

class ReportView {
  /** @type {Reading<Report>} */
  #report = new Reading();
  /** When the report was read, by performance.now. */
  #readAt = -Infinity;
  /** @type {ReportRow[] | null} The rows that pass the filters, in their order. It is null until they are needed. */
  #selected = null;
  #downloading = false;
  /** @type {ApiError | null} */
  #downloadError = null;

  /**
   * @param {Query} query
   * @param {Route} route
   * @param {ReportRange} range
   */
  constructor(query, route, range) {
    this.query = query;
    this.route = route;
    this.range = range;
  }

  /**
   * Follows an address that needs no other request.
   * @param {Route} route
   * @param {ReportRange} range
   */
  show(route, range) {
    this.route = route;
    this.range = range;
    this.#selected = null;
  }

  /** @param {AbortSignal} signal */
  async read(signal) {
    if (performance.now() - this.#readAt < FRESH_MS) return null;

    if (await this.#report.update(request(PATH, { query: this.query, signal }))) {
      this.#readAt = performance.now();
      this.#selected = null;
    }
    return this.#report.failure;
  }

  get #text() {
    return this.route.params.get('q') ?? '';
  }

  /** @param {ReportRow[]} rows */
  #select(rows) {
    const text = this.#text.toLowerCase();
    const matching = rows.filter((row) => row.name.toLowerCase().includes(text));
    return sortRows(matching, orderOf(this.route.params));
  }

  render() {
    const { value: report, error } = this.#report;
    const title = `Availability ${this.range.words}`;

    // The picker keeps its place in the template, so that an arriving report does not reset the days that are being typed.
    return html`<div class="report-page">
      ${report ? viewHead(title, this.#lead(report)) : waitingView(title, error)}
      <div class="report-bar">${this.range.picker()}</div>
      <div class="report-bar">${kindFilter(this.query.kind)}${scopeFilter(this.route)}${report ? nameFilter(this.#text) : nothing}</div>
      ${report ? this.#body(report) : nothing}
    </div>`;
  }

  /** @param {Report} report */
  #lead({ since, until }) {
    const { range, query } = this;
    const scope = query.everywhere ? 'All namespaces' : `Namespace ${query.ns}`;
    const ownZone = html`<a class="screen-only" href=${withParams({ tz: chosenZone() })}>Use ${chosenZone()}</a>`;

    return html`${scope}, from ${range.minuteOf(since)} to ${range.minuteOf(until)} in the time zone ${range.zone}.
      ${range.zone === chosenZone() ? nothing : ownZone}`;
  }

  /** @param {Report} report */
  #body({ things }) {
    if (!things.length) {
      const kinds = this.query.kind || joinWords(KINDS, 'or');
      return html`<p class="list-empty soft">No ${kinds} is known in this time. <a href=${href('connect')}>Connect a process</a></p>`;
    }

    this.#selected ??= this.#select(things);
    if (!this.#selected.length) return html`<p class="list-empty soft">No name matches. <a href=${withParams({ q: '', page: '' })}>Show all</a></p>`;

    return this.#table(this.#selected);
  }

  /** @param {ReportRow[]} selected */
  #table(selected) {
    const { route, range, query } = this;
    const offset = pageOffset(route, PAGE_SIZE);
    const rows = isPrinting() ? selected : selected.slice(offset, offset + PAGE_SIZE);
    const withRuns = selected.some(({ kind }) => kind === 'job');

    return html`<div class="section-bar"><h2>${outageSentence(selected, query.kind, this.#text)}</h2>${this.#downloads()}</div>
      ${reportTable(rows, { range, order: orderOf(route.params), withRuns, withNamespaces: Boolean(query.everywhere) })}
      ${pageLinks(route, selected.length, PAGE_SIZE)}
      <p class="note report-legend">
        Three kinds of time count neither as available nor as down.
        <b>Silenced:</b> an outage that began during a silence.
        <b>Unknown:</b> there are no records, nobody watched, or the thing did not exist yet.
        <b>Excused:</b> the thing was gone, retired or paused, or had a minimum of 0.
        ${withRuns ? 'Runs are counted by UTC day.' : nothing}
      </p>`;
  }

  #downloads() {
    /** @param {'csv' | 'json'} format */
    const button = (format) => html`<button type="button" aria-disabled=${this.#downloading} @click=${() => this.#download(format)}>Download ${format.toUpperCase()}</button>`;

    return html`<div class="actions downloads screen-only">
      <span class="end" role="alert">${this.#downloadError ? `Nothing was downloaded. ${errorSentence(this.#downloadError)}` : nothing}</span>
      ${this.#text ? html`<span class="note">The files are not filtered by name.</span>` : nothing}
      ${button('csv')}${button('json')}
    </div>`;
  }

  /** @param {'csv' | 'json'} format */
  async #download(format) {
    if (this.#downloading) return;
    this.#downloading = true;
    this.#downloadError = null;
    redraw();

    const query = { ...this.query, format: format === 'csv' ? format : null };
    const saved = requestFile(PATH, { query }).then((file) => saveFile(`availability-${this.range.slug}.${format}`, file));
    this.#downloadError = await refusalOf(saved);

    this.#downloading = false;
    redraw();
  }
}

/**
 * Returns "2 of 6 things had an outage".
 * @param {ReportRow[]} selected
 * @param {Query[string]} kind
 * @param {string} text of the filter by name
 */
function outageSentence(selected, kind, text) {
  const hurt = selected.filter(({ outages }) => outages).length;
  const all = formatCount(selected.length, String(kind || 'thing')) + (text && ` matching ${quote(text)}`);
  return hurt ? `${formatNumber(hurt)} of ${all} had an outage` : `${all}, no outage counted`;
}

/** @param {unknown} chosen */
function kindFilter(chosen) {
  /** @type {(kind: string, words: string) => unknown} */
  const link = (kind, words) => html`<a href=${withParams({ kind, page: '' })} aria-current=${kind === chosen ? 'true' : nothing}>${words}</a>`;

  return html`<div class="spans" role="group" aria-label="Kind">
    ${link('', 'All kinds')}${KINDS.map((kind) => link(kind, capitalize(pluralOf(kind))))}
  </div>`;
}

/** @param {Route} route */
function scopeFilter({ params }) {
  const all = params.has('all');

  return html`<div class="spans" role="group" aria-label="Namespaces">
    <a href=${withParams({ all: '', page: '' })} aria-current=${all ? nothing : 'true'}>This namespace</a>
    <a href=${withParams({ all: 'true', page: '' })} aria-current=${all ? 'true' : nothing}>All namespaces</a>
  </div>`;
}
