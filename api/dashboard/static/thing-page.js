// The page of one thing: its state and why, its open incidents, and what its kind adds.

import { now, request } from './api.js';
import { incidentList } from './incident-list.js';
import { cursorLinks } from './paging.js';
import { Reading, viewHead, waitingView } from './parts.js';
import { currentTrouble, tense } from './store.js';
import { pollView } from './sync.js';
import { kindHref, pluralOf, presentState, reasonWords, stateLook, statePredicate, thingLink, thingList } from './things.js';
import { html, nothing } from './ui.js';
import { capitalize, formatMoment, formatRoughly } from './words.js';

/** @import { Route } from './router.js' */
/** @import { Description } from './thing.js' */
/** @import { Columns } from './things.js' */

const PARTS_PER_PAGE = 50;
const SHOWN_INCIDENTS = 5;

/**
 * @template T
 * @param {Route} route
 * @param {AbortSignal} signal
 * @param {object} page
 * @param {string} page.kind
 * @param {(thing: Description, signal: AbortSignal) => Promise<T>} [page.read] reads what the description lacks
 * @param {(thing: Description, more: T) => unknown} page.body
 */
export function openThingPage({ id: name, ns, params }, signal, { kind, read, body }) {
  /** @param {AbortSignal} turn */
  async function describe(turn) {
    /** @type {Description} */
    const thing = await request('v1/describe', { query: { ns, kind, name, cursor: params.get('cursor'), limit: PARTS_PER_PAGE }, signal: turn });
    return { thing, more: /** @type {T} */ (await read?.(thing, turn)) };
  }

  /** @type {Reading<{thing: Description, more: T}>} */
  const reading = new Reading();
  pollView(signal, `news of this ${kind}`, (turn) => reading.update(describe(turn)).then(() => reading.failure));

  return () => {
    const { value, error } = reading;
    const listed = value?.thing.kind ?? kind; // An owner may turn out to be a device.
    const crumbs = html`<p class="crumbs soft"><a href=${kindHref(listed)}>${capitalize(pluralOf(listed))}</a></p>`;

    if (value) return html`<div class="thing-page">${crumbs}${thingHead(value.thing)}${body(value.thing, value.more)}</div>`;
    if (!error?.notFound) return [crumbs, waitingView(name, error), cursorLinks(params.get('cursor'))];
    return [crumbs, viewHead(`${capitalize(kind)} ${name} ${tense('is')} not known`, `It was removed, is no longer kept, or is in another namespace than ${ns}.`)];
  };
}

/** @param {Description} thing */
function thingHead(thing) {
  const { kind, name, label, state, cause, incidents } = thing;
  const reason = reasonWords(thing) || (state === 'paused' ? 'nobody waits for its runs' : '');

  return html`<div class="view-head" data-thing data-kind=${kind} data-name=${name} data-state=${presentState(thing)}>
      <h1 class=${stateLook(thing).colour}>${label && label !== name ? `${label} (${name})` : name} ${statePredicate(state)}</h1>
      <p class="lead">
        ${sinceWords(thing)}${reason ? `: ${reason.replace(/\.$/, '')}` : ''}.
        ${cause ? html`The cause: ${cause.kind} ${thingLink(cause)} ${statePredicate(cause.state ?? 'in trouble')}.` : nothing}
      </p>
    </div>
    ${incidentList(incidents, SHOWN_INCIDENTS)}`;
}

/**
 * Returns "Machine, dead since 03:10:07 (12 min)".
 * @param {Description} thing
 */
function sinceWords({ kind, state, since }) {
  if (!since) return `${capitalize(kind)}, ${state}`;

  const length = currentTrouble() ? '' : ` (${formatRoughly(now() - Date.parse(since))})`;
  return `${capitalize(kind)}, ${state} since ${formatMoment(since, now())}${length}`;
}

/**
 * Lists one page of a thing's parts under a heading.
 * @param {Route} route
 * @param {Description} thing
 * @param {{title: string, none: string, columns?: Columns}} words
 */
export function partsSection({ params }, { parts, next_cursor: next }, { title, none, columns }) {
  return html`<section aria-label=${title}>
    <h2>${title}</h2>
    ${parts.length || next ? thingList(parts, { label: title, columns }) : html`<p class="soft">${none}</p>`}
    ${cursorLinks(params.get('cursor'), next)}
  </section>`;
}
