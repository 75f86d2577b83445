// One list of events, with a heading for each day. Once read, it does not change.

import { now, request } from './api.js';
import { burstKind, foldBursts } from './events-bursts.js';
import { formatDay } from './events-time.js';
import { VERBS, eventKind, eventName, eventWords, isFlag, isOfInstance } from './events-words.js';
import { stateIcon } from './parts.js';
import { href } from './router.js';
import { fitIds } from './rows.js';
import { hostAndPort } from './snippets.js';
import { contentWidth, html, nothing, redraw } from './ui.js';
import { endCause, formatCount, formatNumber, formatTime, joinWords, startOfDay, zoneName } from './words.js';

/** @import { Query } from './api.js' */
/** @import { Events } from './browse.js' */
/** @import { LeaseEvent } from './wire.js' */

/** A list is read in these steps, until it has enough rows and does not end inside a burst of deaths. */
const READ_LIMITS = [100, 400, 500, 1000];
const ENOUGH_ROWS = 15;
const BURST_STEP = 200;
const NAMED = 3;
/** The width of the id's column in service.css, and what the time and the icon take beside it. */
const ID_WIDTH = 320;
const TIME_WIDTH = 100;

export class EventList {
  /** @type {LeaseEvent[]} */
  events = [];
  /** @type {LeaseEvent[][]} */
  rows = [];
  nextCursor = '';
  keptSince = '';
  /** @type {Map<LeaseEvent[], number>} How many events each unfolded burst shows. */
  #unfolded = new Map();

  /**
   * @param {string} path
   * @param {Query} query
   * @param {AbortSignal} signal
   */
  static async read(path, query, signal) {
    const list = new EventList();
    for (const limit of READ_LIMITS) {
      /** @type {Events} */
      const page = await request(path, { query: { ...query, cursor: list.nextCursor || query.cursor, limit }, signal });
      list.events.push(...page.events.filter((event) => !isFlag(event)));
      list.rows = foldBursts(list.events);
      list.nextCursor = page.next_cursor ?? '';
      list.keptSince = page.kept_since ?? '';
      const cutsDeaths = list.cutBurst && burstKind(list.cutBurst[0]) === 'died';
      if (!list.nextCursor || (list.rows.length >= ENOUGH_ROWS && !cutsDeaths)) break;
    }
    return list;
  }

  /** The burst that may continue on the next page, if there is one. */
  get cutBurst() {
    return this.nextCursor ? this.rows.find((row) => row.length > 1 && row.at(-1) === this.events.at(-1)) : undefined;
  }

  /** @param {boolean} withDays whether each day has a heading */
  render(withDays = true) {
    const shown = this.rows.flatMap((row) => (row.length > 1 ? row.slice(0, this.#unfolded.get(row) ?? 0) : row));
    const labels = fitIds(shown.map(eventName), Math.min(ID_WIDTH, contentWidth() - TIME_WIDTH) - 16);
    /** @type {Map<number, LeaseEvent[][]>} */
    const days = new Map();
    for (const row of this.rows) {
      const day = startOfDay(Date.parse(row[0].at));
      days.set(day, [...(days.get(day) ?? []), row]);
    }
    return [...days].map(([day, rows]) => html`
      ${withDays ? html`<h3 class="event-day">${formatDay(day, now())} <span class="note">${zoneName(rows[0][0].at)}</span></h3>` : nothing}
      <ol class="event-rows">${rows.map((row) => (row.length > 1 ? this.#burst(row, labels) : eventRow(row[0], labels)))}</ol>`);
  }

  /**
   * @param {LeaseEvent[]} events
   * @param {Map<string, string>} labels
   */
  #burst(events, labels) {
    const shown = this.#unfolded.get(events) ?? 0;
    /** @param {number} count */
    const show = (count) => {
      this.#unfolded.set(events, count);
      redraw();
    };
    const [newest] = events;
    const kind = burstKind(newest);
    const ids = new Set(events.map(({ id }) => id)).size;
    const what = `${events === this.cutBurst ? 'At least ' : ''}${formatCount(ids, events.every(isOfInstance) ? 'instance' : 'lease')} ${VERBS[kind] ?? kind}`;
    const first = formatTime(events[events.length - 1].at);
    const services = tally(events.map(({ service }) => service || 'no service')).map(([service]) => service);
    return html`<li class="burst">
      <button type="button" class="event-row" aria-expanded=${shown > 0} @click=${() => show(shown ? 0 : BURST_STEP)}>
        ${timeAndIcon(newest)}
        <b class="fold ${kind === 'died' || kind === 'critical' ? 'end' : ''}">${what}${ids < events.length ? `, ${formatNumber(events.length)} times` : ''}</b>
        <span class="event-service">${someOf(services, 'services')}</span>
        <span class="event-words">${kind === 'died' ? causes(events) : ''}</span>
        <span class="event-address soft">${first === formatTime(newest.at) ? '' : `from ${first} on`}</span>
      </button>
      ${shown ? html`<ol class="event-rows">${events.slice(0, shown).map((event) => eventRow(event, labels))}</ol>` : nothing}
      ${shown && shown < events.length ? html`<div class="actions page-links">
        <button type="button" @click=${() => show(shown + BURST_STEP)}>Show more</button>
        <span class="note">${formatNumber(shown)} of ${formatNumber(events.length)}</span>
      </div>` : nothing}
    </li>`;
  }
}

/**
 * Counts equal texts, the most frequent first.
 * @param {string[]} texts
 */
function tally(texts) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const text of texts) counts.set(text, (counts.get(text) ?? 0) + 1);
  return [...counts].sort((a, b) => b[1] - a[1]);
}

/**
 * @param {string[]} texts
 * @param {string} plural
 */
function someOf(texts, plural) {
  return joinWords(texts.length > NAMED ? [...texts.slice(0, NAMED - 1), `${formatNumber(texts.length - NAMED + 1)} more ${plural}`] : texts);
}

/** @param {LeaseEvent[]} deaths */
function causes(deaths) {
  const counts = tally(deaths.map(({ certificate, type }) => (certificate ? endCause(certificate) : type)));
  return counts.length === 1 ? `all ${counts[0][0]}` : someOf(counts.map(([cause, count]) => `${formatNumber(count)} ${cause}`), 'causes');
}

/** @param {LeaseEvent} event */
function timeAndIcon(event) {
  const kind = eventKind(event);
  return html`<time class="soft" datetime=${event.at}>${formatTime(event.at)}</time>${stateIcon(kind === 'critical' ? kind : (event.lease?.state ?? kind))}`;
}

/**
 * @param {LeaseEvent} event
 * @param {Map<string, string>} labels
 */
function eventRow(event, labels) {
  const { id, service } = event;
  return html`<li class="event-row" data-id=${id} data-kind=${eventKind(event)}>
    ${timeAndIcon(event)}
    <a class="event-id" href=${href('lease', id)} title=${id} aria-label=${eventName(event)}>${labels.get(eventName(event))}</a>
    <span class="event-service">${service ? html`<a href=${href('service', service)}>${service}</a>` : nothing}</span>
    <span class="event-words">${eventWords(event)}</span>
    <code class="event-address">${hostAndPort(event.lease ?? event.certificate ?? {})}</code>
  </li>`;
}
