// The words about jobs that other views need too. They are not in jobs.js, which is loaded on demand.

import { html } from './ui.js';
import { formatDuration } from './words.js';

/** @import { Timing } from './job.js' */

/** @param {Timing} timing */
export const scheduleWords = ({ schedule, tz, ttl_ms: ttl }) =>
  (schedule ? html`<code>${schedule}</code> ${tz || 'UTC'}` : ttl ? `at least every ${formatDuration(ttl)}` : '');

/** @param {Timing} timing */
export const limitSentences = ({ grace_ms: grace, max_duration_ms: longest }) =>
  `${grace ? `May be ${formatDuration(grace)} late.` : ''} ${longest ? `May run for ${formatDuration(longest)}.` : ''}`;
