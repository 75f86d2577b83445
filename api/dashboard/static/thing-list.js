// The list of the things of one kind: those in trouble first, with filters and pages.

import { request } from './api.js';
import { cursorLinks, pageNumber } from './paging.js';
import { Reading, viewHead, waitingView } from './parts.js';
import { withParams } from './router.js';
import { currentTrouble } from './store.js';
import { pollView } from './sync.js';
import { countKind, pluralOf, stateLook, thingList } from './things.js';
import { html, nothing } from './ui.js';
import { withoutIsolates } from './visible.js';
import { formatCount, formatNumber } from './words.js';

/** @import { Query } from './api.js' */
/** @import { Route } from './router.js' */
/** @import { KindCount, Things } from './thing.js' */
/** @import { Columns } from './things.js' */

/**
 * @typedef {object} List
 * @property {string} kind
 * @property {string} title
 * @property {unknown} lead says what the things of this kind are
 * @property {(kinds: KindCount[]) => unknown} [empty] says how to get the first one
 * @property {(kinds: KindCount[]) => unknown} [above]
 * @property {Columns} [columns]
 * @property {string | null} [service] lists only the things that belong to it
 * @property {(query: Query, signal: AbortSignal) => Promise<Things>} [read] instead of readThings
 */

const PAGE_SIZE = 50;

/** @type {NonNullable<List['read']>} */
export const readThings = (query, signal) => request('v1/things', { query, signal });

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 * @param {List} list
 */
export function openThingList(route, signal, list) {
  const { ns, params } = route;
  const { kind, title, columns, service, read = readThings } = list;
  const state = params.get('state') ?? '';
  const text = params.get('q') ?? params.get('prefix') ?? ''; // Links to the list of owners have prefix.
  const cursor = params.get('cursor');

  /** @type {Reading<Things>} */
  const reading = new Reading();
  const query = { ns, kind, state, service, q: text, cursor, limit: PAGE_SIZE };

  /** @param {AbortSignal} turn */
  async function readPage(turn) {
    if (!params.has('page')) return read(query, turn);

    // Links to the list of jobs may have the number of a page. The address gets that page's cursor instead.
    const found = { ...query, cursor: cursor ?? (await cursorOfPage(query, pageNumber(route), turn)) };
    const page = await read(found, turn);
    if (!turn.aborted) location.replace(withParams({ page: '', cursor: found.cursor }));
    return page;
  }
  pollView(signal, `list of ${pluralOf(kind)}`, (turn) => reading.update(readPage(turn)).then(() => reading.failure));

  return () => {
    const { value, error } = reading;
    const above = list.above?.(value?.kinds ?? []);
    if (!value) return [above, waitingView(title, error), error?.status === 400 ? resetLink(kind) : nothing];

    const counts = value.kinds.find((count) => count.kind === kind);
    if (!counts?.total) {
      return [above, viewHead(currentTrouble() ? `No ${kind} was known` : `No ${pluralOf(kind)}`, list.lead), list.empty?.(value.kinds)];
    }

    const none = value.next_cursor ? 'Nothing matches so far. The next page searches on.' : `No ${kind} matches.`;
    const head = service ? viewHead(`${title} of ${service}`, list.lead) : [viewHead(headline(counts), list.lead), filters(counts, state, text)]; // The counts are of all services.
    return html`${above}${head}
      ${value.things.length ? thingList(value.things, { label: title, columns }) : html`<p class="list-empty soft">${none}</p>`}
      ${cursorLinks(cursor, value.next_cursor)}`;
  };
}

/**
 * Returns the cursor of a page, or of the last one if the list is shorter.
 * @param {Query} query
 * @param {number} number
 * @param {AbortSignal} signal
 */
async function cursorOfPage(query, number, signal) {
  let cursor = '';
  for (let page = 1; page < number; page++) {
    const { next_cursor: next } = await readThings({ ...query, cursor }, signal);
    if (!next) break;
    cursor = next;
  }
  return cursor;
}

/** @param {string} kind */
const resetLink = (kind) =>
  html`<div class="actions view-actions"><a class="button" href=${withParams({ state: '', service: '', q: '', prefix: '', cursor: '' })}>All ${pluralOf(kind)}</a></div>`;

/**
 * Returns "6 jobs", or "2 of 6 jobs need attention: 1 failed, 1 late".
 * @param {KindCount} counts
 */
function headline({ kind, total, trouble, silenced, states }) {
  const all = countKind(total, kind);
  const loud = trouble - silenced;
  const past = currentTrouble() !== null;
  if (!loud) {
    const quiet = silenced ? `; ${past ? formatCount(silenced, 'was', 'were') : formatCount(silenced, 'is', 'are')} silenced` : '';
    return `${all}${past ? ` ${total === 1 ? 'was' : 'were'} known` : ''}${quiet}`;
  }

  // A bad state is no trouble if it is dismissed or within a grace period, so the states are named only if they add up.
  const bad = states.filter(({ state }) => stateLook({ kind, name: '', state }).colour);
  const addsUp = bad.reduce((sum, { count }) => sum + count, 0) === loud;
  const named = addsUp ? `: ${bad.map(({ state, count }) => `${formatNumber(count)}\u00a0${state}`).join(', ')}` : '';
  const verb = past ? 'needed' : loud === 1 ? 'needs' : 'need';
  return html`<span class=${past ? '' : 'end'}>${formatNumber(loud)} of ${all} ${verb} attention${named}</span>`;
}

/**
 * @param {KindCount} counts
 * @param {string} chosen state
 * @param {string} text
 */
function filters({ total, states }, chosen, text) {
  const choices = [{ state: '', count: total }, ...states];
  if (!choices.some(({ state }) => state === chosen)) choices.push({ state: chosen, count: 0 });

  /** @param {{state: string, count: number}} choice */
  const link = ({ state, count }) => {
    const words = state ? `${currentTrouble() ? formatCount(count, 'was', 'were') : formatNumber(count)} ${state}` : `All ${formatNumber(count)}`;
    return html`<a href=${withParams({ state, cursor: '' })} aria-current=${state === chosen ? 'true' : nothing}>${words}</a>`;
  };

  return html`<div class="actions thing-filters">
    <div class="spans" role="group" aria-label="State">${choices.map(link)}</div>
    ${nameFilter(text)}
  </div>`;
}

/**
 * Returns the input for the parameter "q" of the address.
 * @param {string} text
 */
export function nameFilter(text) {
  /** @param {{target: HTMLInputElement}} change */
  const narrow = ({ target }) => (location.hash = withParams({ q: withoutIsolates(target.value).trim(), prefix: '', cursor: '', page: '' }));

  return html`<input aria-label="Filter by name" placeholder="Filter by name" .value=${text} @change=${narrow} />`;
}
