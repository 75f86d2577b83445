// Reads the time that a person asks about, and names days, both in the chosen zone.

import { HOUR_MS, MINUTE_MS, formatDate, formatMinute, startOfDay } from './words.js';

const DAY_MS = 24 * HOUR_MS;
/** Every zone's offset, and every change of it, is a multiple of this. */
const ZONE_STEP_MS = 15 * MINUTE_MS;

const TIME = /^(?:(\d{4}-\d\d-\d\d)[ T]+)?(\d\d?)[:.]?(\d\d)(?::\d\d(?:[.,]\d+)?)? ?(Z|UTC|(?:UTC)?[+-]\d\d:\d\d)?(?: on (\d{4}-\d\d-\d\d))?[.,:]?$/i;

const dayFormat = new Intl.DateTimeFormat('en-GB', { weekday: 'long', day: 'numeric', month: 'long', year: 'numeric', timeZone: 'UTC' });

/**
 * @param {number} time
 * @param {number} now
 */
export function formatDay(time, now) {
  const [day, today] = [startOfDay(time), startOfDay(now)];
  const name = dayFormat.format(new Date(formatDate(time)));
  if (day === today) return `Today, ${name}`;
  return day === startOfDay(today - 1) ? `Yesterday, ${name}` : name;
}

/**
 * Returns the start of the minute that a text names, or NaN. "03:10" is the most recent 03:10 in the
 * chosen zone. It may have a date and a zone, as RFC 3339, alerts, `rollcall why` and formatInFull write them.
 * @param {string} text
 * @param {number} now
 */
export function parseMinute(text, now) {
  const [, dateBefore, hours, minutes, zone, dateAfter] = TIME.exec(text.trim()) ?? [];
  if (!hours) return NaN;
  const date = dateBefore ?? dateAfter;
  const minute = `${hours.padStart(2, '0')}:${minutes}`;
  if (zone) {
    const time = Date.parse(`${date ?? '1970-01-01'}T${minute}${zone.replace(/UTC|Z/i, '') || 'Z'}`);
    return date ? time : now - ((now - time) % DAY_MS);
  }
  // Trying each candidate is right on the days when the clocks change, too.
  const latest = date ? Date.parse(date) + 2 * DAY_MS : now;
  const first = Math.floor(latest / ZONE_STEP_MS) * ZONE_STEP_MS + ((Number(minutes) * MINUTE_MS) % ZONE_STEP_MS);
  for (let time = first; time > latest - 3 * DAY_MS; time -= ZONE_STEP_MS) {
    if (time <= latest && formatMinute(time) === minute && (!date || formatDate(time) === date)) return time;
  }
  return NaN;
}
