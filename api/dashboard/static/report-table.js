// The table of the availability report: its columns, and the order of its rows.

import { withParams } from './router.js';
import { thingHref } from './things.js';
import { html, nothing } from './ui.js';
import { formatAvailability, formatDuration, formatNumber } from './words.js';

/** @import { ReportRange } from './report-range.js' */
/** @import { ReportRow } from './report.js' */

/**
 * @typedef {object} Column
 * @property {string} key names it in the address
 * @property {string} heading
 * @property {(row: ReportRow) => number | undefined} value sorts the rows. Those without one come last
 * @property {(row: ReportRow, range: ReportRange) => unknown} cell
 *
 * @typedef {{key: string, descending: boolean}} Order
 */

const NAME = { key: 'name', heading: 'Name' };

/**
 * @param {string} key
 * @param {string} heading
 * @param {(row: ReportRow) => number} value
 * @returns {Column}
 */
const durationColumn = (key, heading, value) => ({ key, heading, value, cell: (row) => (value(row) ? formatDuration(value(row)) : nothing) });

/** @type {Column[]} */
const TIME_COLUMNS = [
  { key: 'available', heading: 'Available', value: (row) => (row.observed_ms ? 1 - row.down_ms / row.observed_ms : undefined), cell: availableCell },
  { key: 'outages', heading: 'Outages', value: (row) => row.outages, cell: (row) => (row.observed_ms ? formatNumber(row.outages) : nothing) },
  durationColumn('down', 'Down', (row) => row.down_ms),
  durationColumn('longest', 'Longest', (row) => row.longest_ms),
  durationColumn('silenced', 'Silenced', (row) => row.silenced_ms),
  durationColumn('unknown', 'Unknown', (row) => row.unknown_ms),
  durationColumn('excused', 'Excused', (row) => row.excused_ms),
];

/** @type {Column[]} */
const RUN_COLUMNS = [
  { key: 'good', heading: 'Good runs', value: (row) => row.runs?.good, cell: goodRunsCell },
  { key: 'bad', heading: 'Bad runs', value: (row) => row.runs?.bad, cell: badRunsCell },
];

const COLUMNS = [...TIME_COLUMNS, ...RUN_COLUMNS];

/** The other columns begin with their largest value. */
const ASCENDING_FIRST = ['name', 'available'];

const collator = new Intl.Collator('en', { numeric: true });

/** @param {ReportRow} row */
function availableCell({ observed_ms: observedMs, down_ms: downMs }) {
  if (!observedMs) return html`<span class="soft">no time counts</span>`;
  return html`<b class=${downMs ? 'end' : ''}>${formatAvailability(observedMs, downMs)}</b>`;
}

/** @type {Column['cell']} */
function goodRunsCell({ kind, runs }, range) {
  if (!runs) return kind === 'job' ? html`<span class="soft">unknown</span>` : nothing;
  if (!runs.known_since) return formatNumber(runs.good);
  return html`${formatNumber(runs.good)} <span class="note">unknown before <time>${range.dateOf(runs.known_since)}</time></span>`;
}

/** @param {ReportRow} row */
function badRunsCell({ runs }) {
  return runs ? html`<span class=${runs.bad ? 'end' : ''}>${formatNumber(runs.bad)}</span>` : nothing;
}

/**
 * Reads "sort=down" or "sort=-down". By default, the least available things come first.
 * @param {URLSearchParams} params
 * @returns {Order}
 */
export function orderOf(params) {
  const sort = params.get('sort') ?? '';
  const key = sort.replace(/^-/, '');
  const known = [NAME, ...COLUMNS].some((column) => column.key === key);
  return known ? { key, descending: key !== sort } : { key: 'available', descending: false };
}

/** @type {(a: ReportRow, b: ReportRow) => number} */
const byName = (a, b) => collator.compare(a.name, b.name) || collator.compare(a.ns, b.ns) || collator.compare(a.kind, b.kind);

/**
 * @param {ReportRow[]} rows
 * @param {Order} order
 */
export function sortRows(rows, { key, descending }) {
  const sign = descending ? -1 : 1;
  const column = COLUMNS.find((known) => known.key === key);
  if (!column) return rows.toSorted((a, b) => sign * byName(a, b));

  /** @param {ReportRow} row */
  const rank = (row) => {
    const value = column.value(row);
    return value === undefined ? Number.MAX_VALUE : sign * value;
  };
  return rows.toSorted((a, b) => rank(a) - rank(b) || byName(a, b));
}

/**
 * Returns a heading that sorts by its column, or reverses the order if the rows are sorted by it.
 * @param {{key: string, heading: string}} column
 * @param {Order} order
 */
function sortHeading({ key, heading }, order) {
  const isCurrent = key === order.key;
  const direction = order.descending ? 'descending' : 'ascending';
  const descendsNext = isCurrent ? !order.descending : !ASCENDING_FIRST.includes(key);

  return html`<th scope="col" aria-sort=${isCurrent ? direction : nothing}>
    <a href=${withParams({ sort: descendsNext ? `-${key}` : key, page: '' })}>${heading}</a>
  </th>`;
}

/**
 * @param {ReportRow[]} rows
 * @param {{range: ReportRange, order: Order, withRuns: boolean, withNamespaces: boolean}} options
 */
export function reportTable(rows, { range, order, withRuns, withNamespaces }) {
  const columns = withRuns ? COLUMNS : TIME_COLUMNS;

  /** @param {ReportRow} row */
  const line = (row) => html`<tr data-kind=${row.kind} data-name=${row.name}>
    <th scope="row">
      <a href=${thingHref(row)}><b>${row.name}</b></a>
      <span class="note">${row.watched ? 'watched ' : ''}${row.kind}${withNamespaces ? ` in ${row.ns}` : ''}</span>
    </th>
    ${columns.map(({ heading, cell }) => html`<td data-label=${heading}>${cell(row, range)}</td>`)}
  </tr>`;

  return html`<table class="report" aria-label="Availability">
    <thead><tr>${[NAME, ...columns].map((column) => sortHeading(column, order))}</tr></thead>
    <tbody>${rows.map(line)}</tbody>
  </table>`;
}
