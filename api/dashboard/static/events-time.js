// Reads the time that a person asks about, and names days, both in the chosen zone.

import { HOUR_MS, MINUTE_MS, formatDate, formatMinute, startOfDay } from './words.js';

const DAY_MS = 24 * HOUR_MS;
/** Every zone's offset, and every change of it, is a multiple of this. */
const ZONE_STEP_MS = 15 * MINUTE_MS;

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
 * Returns the start of the minute that a text names, or NaN. "03:10" is the most recent 03:10, and a
 * date may precede it. An RFC 3339 time names its own zone.
 * @param {string} text
 * @param {number} now
 */
export function parseMinute(text, now) {
  if (/^\d{4}-\d\d-\d\dT.*(Z|[+-]\d\d:\d\d)$/.test(text.trim())) return Math.floor(Date.parse(text.trim()) / MINUTE_MS) * MINUTE_MS;
  const [, date, hours, minutes] = /^(?:(\d{4}-\d\d-\d\d)[ T]+)?(\d\d?)[:.]?(\d\d)(?::\d\d)?$/.exec(text.trim()) ?? [];
  const latest = date ? Date.parse(date) + 2 * DAY_MS : now;
  if (!hours || !latest) return NaN;
  // Trying each candidate is right on the days when the clocks change, too.
  const first = Math.floor(latest / ZONE_STEP_MS) * ZONE_STEP_MS + ((Number(minutes) * MINUTE_MS) % ZONE_STEP_MS);
  for (let time = first; time > latest - 3 * DAY_MS; time -= ZONE_STEP_MS) {
    if (time <= latest && formatMinute(time) === `${hours.padStart(2, '0')}:${minutes}` && (!date || formatDate(time) === date)) return time;
  }
  return NaN;
}
