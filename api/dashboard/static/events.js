// The events of a namespace by time: the newest ones, those of a range, or those around one minute.

import { now, request } from './api.js';
import { burstKind } from './events-bursts.js';
import { EventList } from './events-list.js';
import { formatDay, parseMinute } from './events-time.js';
import { NO_SERVICE, isFlag } from './events-words.js';
import { pageLink } from './paging.js';
import { Reading, errorSentence, refusalOf, viewHead } from './parts.js';
import { href, withParams } from './router.js';
import { currentTrouble } from './store.js';
import { pollView } from './sync.js';
import { html, nothing, redraw, redrawAndFocus } from './ui.js';
import { MINUTE_MS, capitalize, formatCount, formatDate, formatMinute, formatMoment, formatNumber, zoneName, zoneOffsetMs } from './words.js';

/** @import { Events } from './browse.js' */
/** @import { Route } from './router.js' */
/** @typedef {{main: EventList, minute?: EventList, after?: EventList}} Lists with a minute, main has what came before it */

const MAX_NEWS = 100;
const AFTER_MS = 15 * MINUTE_MS;

/** @param {number} time */
const iso = (time) => new Date(time).toISOString();

/** @param {number} time */
const minuteInUTC = (time) => `${iso(time).slice(0, 16).replace('T', ' ')} UTC`;

const UTC = /UTC/i;

/** A watched URL fails without a death, so a minute shows both unless the address says otherwise. */
const FAILURES = 'died,critical';
/** @type {Record<string, string>} What the events of a filter are called. */
const NOUNS = { [FAILURES]: 'failure', died: 'death', critical: 'failed check' };

/** @param {string} type */
const nounOf = (type) => (Object.hasOwn(NOUNS, type) ? NOUNS[type] : 'event');

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openEvents(route, signal) {
  const view = new EventsView(route, signal);
  pollView(signal, 'events', (turn) => view.read(turn));
  return () => view.render();
}

class EventsView {
  /** @type {Reading<Lists>} */
  lists = new Reading();
  /** @type {import('./wire.js').LeaseEvent[]} What has happened since the lists were read. It waits, so that rows do not move. */
  news = [];
  /** The revision of the newest event that the news have seen, even if it was a flag's. */
  #seen = 0;
  /** What was typed as a time and is none. */
  badTime = '';

  /**
   * @param {Route} route
   * @param {AbortSignal} signal
   */
  constructor({ ns, params }, signal) {
    this.signal = signal;
    this.at = parseMinute(params.get('at') ?? '', now());
    if (!this.at) this.badTime = params.get('at') ?? '';
    this.namesZone = UTC.test(params.get('at') ?? '');
    this.type = params.get('type') || (this.at ? FAILURES : 'all');
    this.service = params.get('service') ?? '';
    // An empty service has a meaning, and request would leave it out of the query.
    this.path = this.service === NO_SERVICE ? 'v1/events?service=' : 'v1/events';
    this.filter = { ns, type: this.type === 'all' ? '' : this.type, service: this.service === NO_SERVICE ? '' : this.service };
    this.range = this.at ? { until: iso(this.at - 1) } : { since: params.get('since'), until: params.get('until') };
    this.cursor = params.get('cursor');
  }

  /** @param {AbortSignal} signal */
  async read(signal) {
    const { value, error } = this.lists;
    if (value) return refusalOf(this.#readNews(value, signal));
    if (error?.status !== 400) await this.lists.update(this.#readLists(signal));
    return this.lists.failure;
  }

  /**
   * Asks for one event, and for more only if that one is new.
   * @param {Lists} lists
   * @param {AbortSignal} signal
   */
  async #readNews({ main, minute, after }, signal) {
    if (this.cursor || this.#unseen.length >= MAX_NEWS) return;
    const newest = after?.events[0] ?? minute?.events[0] ?? main.events[0];
    const range = this.at ? { until: iso(this.at + MINUTE_MS + AFTER_MS - 1) } : this.range;
    /** @type {(limit: number) => Promise<Events>} */
    const read = (limit) => request(this.path, { query: { ...this.filter, ...range, ...(newest && { since: newest.at }), limit }, signal });
    const [latest] = (await read(1)).events;
    if (!latest || latest.revision <= Math.max(this.#seen, newest?.revision ?? 0)) return;

    const fresh = (await read(MAX_NEWS)).events.filter((event) => event.revision > ((this.news[0] ?? newest)?.revision ?? 0) && !isFlag(event));
    if (newest) this.news = [...fresh, ...this.#unseen].slice(0, MAX_NEWS);
    else if (fresh.length && !(await this.lists.update(this.#readLists(signal)))) return; // Nobody is reading an empty list.
    this.#seen = latest.revision;
  }

  /** The news that the lists lack. A poll may have been under way while they were read again. */
  get #unseen() {
    const shown = Math.max(0, ...Object.values(this.lists.value ?? {}).map((list) => list?.events[0]?.revision ?? 0));
    return this.news.filter(({ revision }) => revision > shown);
  }

  /**
   * @param {AbortSignal} signal
   * @returns {Promise<Lists>}
   */
  async #readLists(signal) {
    /** @param {import('./api.js').Query} range */
    const read = (range) => EventList.read(this.path, { ...this.filter, ...range }, signal);
    const next = this.at + MINUTE_MS;
    const [main, minute, after] = await Promise.all([
      read({ ...this.range, cursor: this.cursor }),
      ...(this.at ? [read({ since: iso(this.at), until: iso(next - 1) }), read({ since: iso(next), until: iso(next + AFTER_MS - 1) })] : []),
    ]);
    return { main, minute, after };
  }

  async #showNews() {
    if (await this.lists.update(this.#readLists(this.signal))) this.news = [];
    redrawAndFocus('main');
    scrollTo(0, 0);
  }

  render() {
    const { value: lists, error } = this.lists;
    return html`<div class="events-page">
      ${viewHead(this.#headline(), this.#lead())} ${this.#filters()}
      <div class="event-news">${this.#newsButton()}</div>
      ${error ? html`<p class="view-warning end">${errorSentence(error)} <a href=${href('events')}>Show the newest events</a></p>` : nothing}
      ${lists ? this.#body(lists) : error ? nothing : html`<p class="list-empty soft">Loading…</p>`}
    </div>`;
  }

  get #noun() {
    return nounOf(this.type);
  }

  #headline() {
    const where = this.service === NO_SERVICE ? ' without a service' : this.service && ` in ${this.service}`;
    const minute = this.lists.value?.minute;
    if (!minute) return `${capitalize(this.#noun)}s${where}`;

    const count = minute.events.length;
    const kinds = [...new Set(minute.events.map(burstKind))];
    const noun = this.type === FAILURES && kinds.length === 1 ? nounOf(kinds[0]) : this.#noun;
    const none = `No ${currentTrouble() ? 'known ' : this.#isKept(this.at) ? '' : 'kept '}${this.#noun}`;
    return `${count ? `${minute.nextCursor ? 'Over ' : ''}${formatCount(count, noun)}` : none}${where} at ${formatMinute(this.at)}`;
  }

  /** @param {number} time */
  #isKept(time) {
    const keptSince = this.lists.value?.main.keptSince;
    return !keptSince || Date.parse(keptSince) <= time;
  }

  #lead() {
    const newest = html`<a href=${withParams({ at: '', since: '', until: '', cursor: '' })}>Show the newest</a>`;
    if (this.at) return html`${formatDay(this.at, now())}, ${zoneName(this.at)}. ${this.#nearest()} ${this.#sameInUTC()} ${newest}`;
    const [since, until] = [this.range.since, this.range.until].map((time) => Date.parse(time ?? ''));
    if (!since && !until) return this.cursor ? html`An older page. ${newest}` : 'The newest first. Enter a time, such as 03:10, to see what failed then.';
    if (!this.lists.value) return newest; // The node has not accepted the times yet.
    return html`${since ? `From ${formatMoment(since, now())} to` : 'Until'} ${until ? `${formatMoment(until, now())} ${zoneName(until)}` : 'now'}. ${newest}`;
  }

  /** Names the nearest event, if the minute has none. */
  #nearest() {
    const { main, minute, after } = this.lists.value ?? {};
    if (minute?.events.length) return '';
    /** @param {string} time */
    const distance = (time) => Math.abs(Date.parse(time) - this.at - MINUTE_MS / 2);
    const times = [main?.events[0], after?.events.at(-1)].flatMap((event) => event?.at ?? []).sort((a, b) => distance(a) - distance(b));
    return times.length && distance(times[0]) < AFTER_MS && !after?.nextCursor ? `The nearest was at ${formatMoment(times[0], this.at)}.` : '';
  }

  /** Offers an empty local minute in UTC, the zone of alerts and commands. */
  #sameInUTC() {
    if (this.namesZone || !zoneOffsetMs(this.at) || this.lists.value?.minute?.events.length !== 0) return nothing;
    const name = `${formatMinute(this.at)} UTC`;
    return html`Did you mean <a href=${withParams({ at: minuteInUTC(parseMinute(this.#datePrefix + name, now())) })}>${name}</a>?`;
  }

  /** The date of the minute, unless the time of day alone means that minute. */
  get #datePrefix() {
    return parseMinute(formatMinute(this.at), now()) === this.at ? '' : `${formatDate(this.at)} `;
  }

  #filters() {
    const types = { all: 'All events', [FAILURES]: 'Failures', died: 'Deaths', critical: 'Failed checks' };
    const time = this.at ? this.#datePrefix + formatMinute(this.at) : this.badTime;
    return html`<div class="section-bar">
      <div class="spans" role="group" aria-label="Kind of event">
        ${Object.entries(types).map(([type, name]) => html`
          <a href=${withParams({ type, cursor: '' })} aria-current=${type === this.type ? 'true' : nothing}>${name}</a>`)}
      </div>
      <form class="list-filter" @submit=${(/** @type {SubmitEvent} */ event) => this.#submit(event)}>
        <label>Time <input name="at" placeholder="hh:mm" autocomplete="off" aria-describedby="time-help" aria-invalid=${Boolean(this.badTime)} .value=${time} /></label>
        <label>Service <input name="service" placeholder="any" autocomplete="off" autocapitalize="off" .value=${this.service} /></label>
        <button class="primary">Show</button>
      </form>
    </div>
    <p id="time-help" class="end" role="alert">${this.badTime ? `“${this.badTime}” is not a time. Write 03:10, 03:10 UTC or ${formatDate(now())} 03:10.` : ''}</p>`;
  }

  /** @param {SubmitEvent} event */
  #submit(event) {
    event.preventDefault();
    const form = new FormData(/** @type {HTMLFormElement} */ (event.target));
    const [text, service] = ['at', 'service'].map((name) => String(form.get(name)).trim());
    const at = parseMinute(text, now());
    this.badTime = at ? '' : text;
    if (this.badTime) return redraw();
    // The address has the absolute time, so that it means the same tomorrow and in another zone.
    const time = at ? { at: UTC.test(text) ? minuteInUTC(at) : iso(at).replace('.000', ''), since: '', until: '' } : { at: '' };
    location.hash = withParams({ ...time, service, cursor: '' });
    redraw();
  }

  #newsButton() {
    const news = this.#unseen;
    if (!news.length) return nothing;
    const deaths = news.filter((event) => burstKind(event) === 'died').length;
    const count = news.length >= MAX_NEWS ? `${MAX_NEWS} or more new ${this.#noun}s` : formatCount(news.length, `new ${this.#noun}`);
    const among = deaths && this.type !== 'died' ? ` (${formatNumber(deaths)} died)` : '';
    return html`<button type="button" class="primary" @click=${() => this.#showNews()}>Show ${count}${among}</button>`;
  }

  /** @param {Lists} lists */
  #body({ main, minute, after }) {
    const none = html`<p class="list-empty soft">No ${currentTrouble() ? 'known ' : ''}${this.#noun}s.</p>`;
    if (!minute || !after) return html`${main.events.length ? main.render() : none}${this.#foot(main)}`;
    /** @type {(list: EventList, since: number, length: number) => unknown} */
    const rest = (list, since, length) => list.nextCursor
      ? html`<p class="list-empty"><a href=${withParams({ at: '', type: this.type, since: iso(since), until: iso(since + length - 1) })}>Page through all of them</a></p>`
      : nothing;
    const next = this.at + MINUTE_MS;
    return html`<section aria-label="In that minute">${minute.render(false)}${rest(minute, this.at, MINUTE_MS)}</section>
      <section aria-label="After">
        <h2>In the ${AFTER_MS / MINUTE_MS} minutes after</h2>
        ${after.events.length ? after.render(false) : none}${rest(after, next, AFTER_MS)}
      </section>
      <section aria-label="Before"><h2>Before ${formatMinute(this.at)}</h2>${main.events.length ? main.render() : none}${this.#foot(main)}</section>`;
  }

  /** @param {EventList} list */
  #foot({ events, nextCursor, keptSince, cutBurst }) {
    const oldest = Date.parse(events.at(-1)?.at ?? '');
    const reachedSince = nextCursor ? oldest : Date.parse(this.range.since ?? '') || 0;
    const older = { at: '', type: this.type, ...this.range };
    const minute = oldest - (oldest % MINUTE_MS);
    return html`${keptSince && !this.#isKept(reachedSince) ? html`<p class="list-empty soft">
        Events before ${formatMoment(keptSince, now())} are no longer kept. Of that time, the list has only the ends whose end records are kept.
      </p>` : nothing}
      ${nextCursor ? html`<div class="actions page-links">
        ${pageLink('Older', withParams({ ...older, cursor: nextCursor }))}
        ${cutBurst ? pageLink(`Skip to before ${formatMinute(minute)}`, withParams({ ...older, until: iso(minute - 1), cursor: '' })) : nothing}
      </div>` : nothing}`;
  }
}
