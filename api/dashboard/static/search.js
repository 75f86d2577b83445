// The search box of the header, and the view of its results.

import { now, request } from './api.js';
import { parseMinute } from './events-time.js';
import { Reading, stateIcon, viewHead, waitingView } from './parts.js';
import { currentRoute, href } from './router.js';
import { hostAndPort } from './snippets.js';
import { currentTrouble } from './store.js';
import { pollView } from './sync.js';
import { reasonWords, thingHref, thingList } from './things.js';
import { html, nothing, redrawAndFocus, repeat } from './ui.js';
import { withoutIsolates } from './visible.js';
import { formatCount, formatNumber, isLive, quote, stateName } from './words.js';

/** @import { Route } from './router.js' */
/** @import { Thing, Things } from './thing.js' */
/** @typedef {{things: Thing[], matches: Match[], total: number, complete: boolean}} Found total counts both lists */
/**
 * @typedef {object} Match
 * @property {string} kind what matched: id, service, owner, address, tag, mailbox or lock
 * @property {string} text its whole value
 * @property {boolean} exact
 * @property {string} ns
 * @property {string} [id]
 * @property {string} [service]
 * @property {string} [state]
 * @property {string} [address]
 * @property {number} [port]
 * @property {boolean} [pinged]
 */

const MAX_MATCHES = 100;
/** A search reads every lease, so it is repeated less often than other requests. */
const REPEAT_MS = 10_000;

/** @type {Record<string, string[]>} The kinds of things whose names each kind of match finds. */
const THING_KINDS = { id: ['instance', 'job', 'device', 'machine'], service: ['service', 'room'], owner: ['person', 'device'], lock: ['lock'] };

/** The query that was just entered. Only then does an exact match open by itself, not after Back or a reload. */
let entered = '';

/** @param {Route} route */
const queryOf = (route) => (route.view === 'search' ? route.params.get('q')?.trim() ?? '' : '');

const findInput = () => /** @type {HTMLInputElement | null} */ (document.querySelector('#find'));

export function openFind() {
  redrawAndFocus('#find');
  findInput()?.select();
}

/** Drops text that was not entered, of which lit-html does not know. */
function resetFind() {
  const input = findInput();
  if (input) input.value = queryOf(currentRoute());
}

addEventListener('hashchange', resetFind);

/** @param {Route} route */
export function findBox(route) {
  return html`<form class="find" role="search" @submit=${submitQuery}>
    <input id="find" aria-label="Find" placeholder="Find a name, IP or tag" aria-keyshortcuts="/" maxlength="256" .value=${queryOf(route)}
      enterkeyhint="search" autocomplete="off" autocapitalize="off" spellcheck="false" @keydown=${handleKey}>
    <kbd aria-hidden="true">/</kbd>
  </form>`;
}

/** @param {KeyboardEvent} event */
function handleKey(event) {
  if (event.key === 'Escape') {
    resetFind();
    redrawAndFocus('main');
  }
  if (event.key !== 'ArrowDown') return;
  event.preventDefault();
  redrawAndFocus('.matches a');
}

/** @param {SubmitEvent} event */
function submitQuery(event) {
  event.preventDefault();
  entered = withoutIsolates(findInput()?.value ?? '').trim();
  if (!entered) return;
  const address = href('search', '', undefined, { q: entered });
  if (address === location.hash) dispatchEvent(new HashChangeEvent('hashchange'));
  else location.hash = address;
}

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openSearch(route, signal) {
  const q = queryOf(route);
  const isTime = /\d:\d/.test(q) && parseMinute(q, now()) > 0; // Without a colon, 10.20 is part of an address.
  let opensExact = q === entered && !isTime;
  entered = '';
  if (!q) return () => viewHead('Find', 'Enter a name, an id, an address, a tag or a time such as 03:10.');
  /** @type {Reading<Found>} */
  const found = new Reading();
  pollView(signal, 'matches', async (turn) => {
    const page = await found.update(find(route.ns, q, turn));
    const target = opensExact && page && onlyExact(page, q);
    opensExact = false;
    if (target) location.replace(target);
    return found.failure;
  }, REPEAT_MS);
  return () => {
    const { value: page, error } = found;
    const events = isTime ? html`<p class="view-actions actions">
      <a class="button primary" href=${href('events', '', route.ns, { at: q })}>Show the events at ${q}</a></p>` : nothing;
    if (!page) return [waitingView(`Looking for ${quote(q)}`, error), events];
    if (page.total === 0 && events !== nothing) return [viewHead(`What happened at ${q}?`, 'No name or address has this text.'), events];
    return [
      resultsHead(q, page), events,
      thingList(page.things, { columns: { Details: reasonWords, Namespace: ({ ns }) => ns }, withKinds: true }),
      page.things.length && page.matches.length ? html`<h2 class="more-matches">Leases and mailboxes</h2>` : nothing,
      page.matches.length ? matchTable(page.matches, q) : nothing,
    ];
  };
}

/**
 * Returns the things with a text in their names, and then the other matches.
 * @param {string} ns
 * @param {string} q
 * @param {AbortSignal} signal
 * @returns {Promise<Found>}
 */
async function find(ns, q, signal) {
  const query = { ns, everywhere: true, limit: MAX_MATCHES };
  /** @type {[Things, Things, {matches: Match[], total: number}]} */
  const [named, partial, leases] = await Promise.all([
    request('v1/things', { query: { ...query, name: q }, signal }),
    request('v1/things', { query: { ...query, q }, signal }),
    request('v1/search', { query: { ...query, q }, signal }),
  ]);

  const things = [...new Map([...named.things, ...partial.things].map((thing) => [`${thing.ns} ${thing.kind} ${thing.name}`, thing])).values()];
  const matches = leases.matches.filter((match) => !things.some((thing) => standsFor(thing, match)));
  const total = things.length + matches.length + leases.total - leases.matches.length;
  return { things, matches, total, complete: !partial.next_cursor && leases.total <= leases.matches.length };
}

/**
 * Tells whether the row of a thing makes a match needless.
 * @param {Thing} thing
 * @param {Match} match
 */
function standsFor(thing, { kind, text, ns }) {
  return thing.ns === ns && (thing.id ?? thing.name) === text && (THING_KINDS[kind]?.includes(thing.kind) ?? false);
}

/**
 * Returns the address of the one thing that has the text as its name. Without such things, it is that of the exact
 * matches, if all lead to one place. An id and its own mailbox count as one.
 * @param {Found} found
 * @param {string} q
 */
function onlyExact({ things, matches }, q) {
  const exact = matches.filter((match) => match.exact);
  const places = exact.filter(({ kind, ns, text }) => kind !== 'mailbox' || !exact.some((other) => other.id === text && other.ns === ns));
  const named = things.filter((thing) => isNamed(thing, q));

  const addresses = new Set(named.length ? named.map(thingHref) : places.map(matchHref));
  return addresses.size === 1 ? [...addresses][0] : undefined;
}

/** @type {(thing: Thing, q: string) => boolean} */
const isNamed = ({ name, id }, q) => name.toLowerCase() === q.toLowerCase() || id === q;

/** @param {Match} match */
function matchHref({ kind, text, ns, id }) {
  if (id) return href('lease', id, ns);
  return href(kind === 'mailbox' ? 'mail' : kind === 'lock' ? 'locks' : 'service', text, ns);
}

/**
 * @param {string} q
 * @param {Found} found
 */
function resultsHead(q, { things, matches, total, complete }) {
  if (total === 0) {
    if (currentTrouble()) return viewHead(`No match for ${quote(q)} is known`, 'It may have registered since the page was last up to date.');
    return viewHead(`Nothing matches ${quote(q)}`, 'No name, id, address or tag has this text, in any namespace that you may read.');
  }
  const exact = things.some((thing) => isNamed(thing, q)) || matches.some((match) => match.exact) ? 'Exact matches come first.' : 'None is exact.';
  const more = complete ? '' : ` These are the first ${formatNumber(things.length + matches.length)}: enter more of the text to see fewer.`;
  return viewHead(`${formatCount(total, 'match', 'matches')} for ${quote(q)}`, exact + more);
}

/**
 * @param {Match[]} matches
 * @param {string} q
 */
function matchTable(matches, q) {
  /** @param {Match} match */
  const row = (match) => {
    const { kind, text, exact, ns, id, service, state } = match;
    const named = !id || kind === 'id';
    return html`<tr>
      <th scope="row"><a href=${matchHref(match)}>${named ? highlight(text, q) : id}</a></th>
      <td data-label="Matched">${exact ? html`<b>exact ${kind}</b>` : kind} ${named ? nothing : highlight(text, q)}</td>
      <td data-label="State">${state ? stateCell(state, match.pinged) : nothing}</td>
      <td data-label="Service">${id && service ? html`<a href=${href('service', service, ns)}>${service}</a>` : nothing}</td>
      <td data-label="Address">${hostAndPort(match) || nothing}</td>
      <td data-label="Namespace">${ns}</td>
    </tr>`;
  };
  return html`<table class="matches" aria-label="Matches">
    <thead><tr>${['Name', 'Matched', 'State', 'Service', 'Address', 'Namespace'].map((name) => html`<th scope="col">${name}</th>`)}</tr></thead>
    <tbody>${repeat(matches, (/** @type {Match} */ { kind, ns, id, text }) => `${kind} ${ns} ${id} ${text}`, row)}</tbody>
  </table>`;
}

/** @param {string} state */
function stateCell(state, pinged = false) {
  return isLive({ state }) && currentTrouble() ? html`${stateIcon('unknown')} was ${stateName(state)}` : html`${stateIcon(state)} ${stateName(state, pinged)}`;
}

/**
 * @param {string} text
 * @param {string} q
 */
function highlight(text, q) {
  const from = text.toLowerCase().indexOf(q.toLowerCase());
  if (from < 0) return text;
  return html`${text.slice(0, from)}<mark>${text.slice(from, from + q.length)}</mark>${text.slice(from + q.length)}`;
}
