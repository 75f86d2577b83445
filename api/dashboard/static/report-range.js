// The range of the availability report. The address names a month, or the days "from" and "to", and the zone "tz".
// It has the zone so that a link shows the same figures to a reader elsewhere.

import { now } from './api.js';
import { withParams } from './router.js';
import { html, nothing } from './ui.js';
import { HOUR_MS, MINUTE_MS, chosenZone } from './words.js';

/** @import { Query } from './api.js' */

const DAY_MS = 24 * HOUR_MS;
/** The node keeps outages this long. */
const KEPT_MS = 90 * DAY_MS;
/** Every zone is a whole number of these steps from UTC, and at most MAX_AHEAD_MS ahead of it. */
const ZONE_STEP_MS = 15 * MINUTE_MS;
const MAX_AHEAD_MS = 14 * HOUR_MS;

const monthFormat = new Intl.DateTimeFormat('en-US', { month: 'long', year: 'numeric', timeZone: 'UTC' });

/** @param {string} month such as "2026-12" */
const monthName = (month) => monthFormat.format(Date.parse(month));

/**
 * @param {string} date such as "2026-12-31"
 * @param {number} days
 */
const addDays = (date, days) => new Date(Date.parse(date) + days * DAY_MS).toISOString().slice(0, 10);

/** @param {string} text Date.parse alone would take February 30 for a day in March. */
const isDate = (text) => /^2\d{3}-\d\d-\d\d$/.test(text) && !Number.isNaN(Date.parse(text)) && addDays(text, 0) === text;

/**
 * Returns a format that writes "2026-12-31 23:59" in a zone, or null if the browser does not know the zone.
 * @param {string} timeZone
 */
function clockOf(timeZone) {
  try {
    return new Intl.DateTimeFormat('sv-SE', { timeZone, dateStyle: 'short', timeStyle: 'short' }); // Sweden writes ISO dates.
  } catch {
    return null;
  }
}

export class ReportRange {
  /** @type {Intl.DateTimeFormat} */
  #clock;

  /** @param {URLSearchParams} params */
  constructor(params) {
    const zone = params.get('tz') || chosenZone();
    const clock = clockOf(zone);
    this.zone = clock ? zone : 'UTC';
    this.#clock = clock ?? /** @type {Intl.DateTimeFormat} */ (clockOf('UTC'));

    const today = this.dateOf(now());
    const hasDays = params.has('from') || params.has('to');
    /** Is empty for a range of days. */
    this.month = hasDays ? '' : params.get('month') || today.slice(0, 7);
    this.from = hasDays ? params.get('from') ?? '' : `${this.month}-01`;
    /** The last day of a range of days. */
    this.to = hasDays ? params.get('to') || today : '';

    /** Says what is wrong with the address, or is empty. */
    this.problem = clock || !params.get('tz') ? this.#checkDays() : `This browser knows no time zone ${zone}. Choose a month.`;
  }

  #checkDays() {
    if (this.month) return isDate(this.from) ? '' : 'The address names no valid month. Choose one.';
    if (!isDate(this.from) || !isDate(this.to)) return 'The address names no valid days. Choose the first and the last one.';
    return this.from > this.to ? 'The first day is after the last one. Choose other days.' : '';
  }

  /**
   * Returns "2026-12-31 23:59" in the zone of the range.
   * @param {number | string} time
   */
  minuteOf(time) {
    return this.#clock.format(new Date(time));
  }

  /** @param {number | string} time */
  dateOf(time) {
    return this.minuteOf(time).slice(0, 10);
  }

  /**
   * Returns the first moment of a day. It searches, because some zones skip midnight when the clocks change.
   * @param {string} date
   */
  #startOf(date) {
    let time = Date.parse(date) - MAX_AHEAD_MS;
    while (this.dateOf(time) < date) time += ZONE_STEP_MS;
    return new Date(time).toISOString();
  }

  /** The range as parameters of the address. */
  get params() {
    return { month: this.month, from: this.month ? '' : this.from, to: this.to, tz: this.zone };
  }

  /** @returns {Query} the range as parameters of the request */
  get query() {
    if (this.month) return { month: this.month, tz: this.zone };
    return { since: this.#startOf(this.from), until: this.#startOf(addDays(this.to, 1)) };
  }

  /** "in December 2026", or "from 2026-12-01 to 2026-12-24". */
  get words() {
    if (this.month) return `in ${monthName(this.month)}`;
    return this.from === this.to ? `on ${this.from}` : `from ${this.from} to ${this.to}`;
  }

  /** The range as a part of a file's name. */
  get slug() {
    return this.month || `${this.from}-to-${this.to}`;
  }

  /** Returns the links to the months of which the node keeps a part, and the form for other days. */
  picker() {
    const today = this.dateOf(now());
    const oldest = this.dateOf(now() - KEPT_MS);

    const months = [];
    for (let last = today; last >= oldest; last = addDays(`${last.slice(0, 7)}-01`, -1)) months.push(last.slice(0, 7));

    /** @param {{month?: string, from?: string, to?: string}} chosen */
    const address = (chosen) => withParams({ month: '', from: '', to: '', page: '', tz: this.zone, ...chosen });

    /** @param {SubmitEvent} event */
    const showDays = (event) => {
      event.preventDefault();
      location.hash = address(Object.fromEntries(new FormData(/** @type {HTMLFormElement} */ (event.target))));
    };

    return html`<div class="spans" role="group" aria-label="Month">
        ${months.map((month) => html`<a href=${address({ month })} aria-current=${month === this.month ? 'true' : nothing}>${monthName(month)}</a>`)}
      </div>
      <form class="list-filter" aria-label="Days" @submit=${showDays}>
        <label>From <input type="date" name="from" required max=${today} .value=${isDate(this.from) ? this.from : ''} /></label>
        <label>to <input type="date" name="to" required .value=${this.#lastDay(today)} /></label>
        <button>Show</button>
      </form>`;
  }

  /**
   * Returns the last day of the range so far, or '' if the address is wrong.
   * @param {string} today
   */
  #lastDay(today) {
    if (!this.month) return isDate(this.to) ? this.to : '';
    if (this.problem) return '';

    const nextMonth = addDays(this.from, 31).slice(0, 7);
    const last = addDays(`${nextMonth}-01`, -1);
    return last < today ? last : today;
  }
}
