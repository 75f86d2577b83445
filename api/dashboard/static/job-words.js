// The words about jobs that other views need too. They are not in jobs.js, which is loaded on demand.

import { currentTrouble } from './store.js';
import { html } from './ui.js';
import { countWords, formatCount, formatDuration, formatNumber } from './words.js';

/** @import { Jobs, Timing } from './job.js' */

/**
 * Returns "4 of 81 jobs need attention: 3 failed, 1 late", or '' if none does.
 * @param {Jobs} jobs
 */
export function jobAlarm({ total, counts: { failed = 0, hung = 0, late = 0 } }) {
  const count = failed + hung + late;
  const verb = currentTrouble() ? 'needed' : count === 1 ? 'needs' : 'need';
  return count ? `${formatNumber(count)} of ${formatCount(total, 'job')} ${verb} attention: ${countWords({ failed, hung, late }).replace(/(?<=\d) /g, '\u00a0')}` : '';
}

/** @param {Timing} timing */
export const scheduleWords = ({ schedule, tz, ttl_ms: ttl }) =>
  (schedule ? html`<code>${schedule}</code> ${tz || 'UTC'}` : ttl ? `at least every ${formatDuration(ttl)}` : '');

/** @param {Timing} timing */
export const limitSentences = ({ grace_ms: grace, max_duration_ms: longest }) =>
  `${grace ? `May be ${formatDuration(grace)} late.` : ''} ${longest ? `May run for ${formatDuration(longest)}.` : ''}`;
