// The view Jobs: the list, and the page of one job with its runs.

import { now, request } from './api.js';
import { formButton, mayAct } from './incident-actions.js';
import { shortName } from './incident-words.js';
import { jobAlarm, limitSentences, scheduleWords } from './job-words.js';
import { fact } from './lease-facts.js';
import { pageLinks, pageOffset } from './paging.js';
import { Reading, stateIcon, viewHead, waitingView } from './parts.js';
import { href } from './router.js';
import { credentialsNote, cronLine, rollcallCommand, snippet } from './snippets.js';
import { currentTrouble } from './store.js';
import { pollView } from './sync.js';
import { html, nothing, repeat } from './ui.js';
import { MINUTE_MS, countWords, formatCount, formatDuration, formatMoment, formatRoughly, quote } from './words.js';

/** @import { Job, Jobs, Run } from './job.js' */
/** @import { Route } from './router.js' */

const PAGE_SIZE = 50;

/** @type {Record<string, string>} The shape for each state of a job and result of a run. */
const SHAPES = { failed: 'failed', hung: 'critical', late: 'expired', missed: 'expired', running: 'draining', ok: 'alive', paused: 'held', log: 'left' };
const ALARMING = ['failed', 'hung', 'late', 'missed'];

/** @type {Record<string, string>} */
const PREDICATES = { failed: 'has failed', waiting: 'is waiting for a run', ok: 'is on time' };

const ACTIONS = {
  Pause: { method: 'POST', path: '/pause', effect: 'Its incident ends, and it raises no alert until it is resumed. The job itself is not stopped, and its runs are still recorded.' },
  Resume: { method: 'POST', path: '/resume', effect: 'A missed, failed or hung run raises an alert again.' },
  Retire: { method: 'DELETE', path: '', effect: 'Its lease and its incident end, and its runs and its expectation are deleted for good. Stop the job first: another ping can bring it back.' },
};

/** @param {string} id */
const jobPath = (id) => `v1/jobs/${encodeURIComponent(id)}`;

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openJobs(route, signal) {
  if (route.id) return openJob(route, signal);
  const service = route.params.get('service');
  const query = { ns: route.ns, service, offset: pageOffset(route, PAGE_SIZE), limit: PAGE_SIZE };
  /** @type {Reading<Jobs>} */
  const reading = new Reading();
  pollView(signal, 'list of jobs', (turn) => reading.update(request('v1/jobs', { query, signal: turn })).then(() => reading.failure));
  return () => {
    const { value, error } = reading;
    if (!value) return waitingView('Jobs', error);
    const scope = service ? html`Only the service <a href=${href('service', service)}>${service}</a> is shown. See <a href=${href('jobs')}>all jobs</a>.` : nothing;
    if (!value.total) return emptyView(scope);
    const { ok = 0, running = 0, waiting = 0, paused = 0 } = value.counts;
    const others = countWords({ ok, running, waiting, paused }, currentTrouble() !== null);
    const alarm = jobAlarm(value);
    return html`${viewHead(alarmed(alarm || formatCount(value.total, 'job'), alarm !== ''), html`${others && `${others}.`} ${scope}`)}
      <table class="matches jobs" aria-label="Jobs">
        <thead><tr><th>Job</th><th>State</th><th>Schedule</th><th>Last run</th><th>Duration</th><th>Next due</th></tr></thead>
        <tbody>${repeat(value.jobs, ({ id }) => id, jobRow)}</tbody>
      </table>
      ${pageLinks(route, value.total, PAGE_SIZE)}`;
  };
}

/** @param {unknown} scope */
function emptyView(scope) {
  return html`${viewHead(currentTrouble() ? 'No job is known' : 'No jobs', html`A job appears here with its first ping, or when it is declared. ${scope}`)}
    <div class="snippets">
      ${snippet('Around a command', 'Reports the exit code, and says when the next run is due.', rollcallCommand("ping backup \\\n  --schedule '0 3 * * *' -- ./backup.sh"))}
      ${snippet('Before its first run', 'A declared job is missed even if it never starts.', rollcallCommand("expect job backup \\\n  --schedule '0 3 * * *'"))}
      ${snippet('With curl, from a crontab', 'The job is late when no ping comes for 25 hours.', cronLine('0 3 * * * ./backup.sh', 'v1/leases/backup/ping', { ttl: '25h' }))}
    </div>
    ${credentialsNote()}`;
}

/** @type {(words: string, alarm: boolean) => unknown} */
const alarmed = (words, alarm) => html`<span class=${alarm && !currentTrouble() ? 'end' : ''}>${words}</span>`;

/** @param {Job['state'] | Run['result']} state */
const stateLabel = (state) => html`${stateIcon(SHAPES[state])} ${alarmed(state, ALARMING.includes(state))}`;

/** @param {Run} [run] */
const durationWords = (run) => (run?.duration_ms ? formatDuration(run.duration_ms) : '');

/**
 * Returns "03:00:00" with "2 h ago", or for a due time with "in 2 h" or "2 h overdue".
 * @param {string | undefined} time
 */
function timeWords(time, due = false) {
  if (!time) return '';
  const ms = Date.parse(time) - now();
  const distance = Math.abs(ms) < MINUTE_MS ? 'under 1 min' : formatRoughly(Math.abs(ms));
  const relative = !due ? `${distance} ago` : ms > 0 ? `in ${distance}` : `${distance} overdue`;
  return html`${formatMoment(time, now())} ${currentTrouble() ? nothing : html`<span class="note">${relative}</span>`}`;
}

/** @param {Job} job */
function jobRow(job) {
  const { id, state, last_run: last, running_since: since } = job;
  return html`<tr>
    <th scope="row"><a href=${href('jobs', id)}><b>${id}</b></a>
      ${state === 'failed' && last?.reason ? html`<span class="note">${quote(last.reason)}</span>` : nothing}</th>
    <td data-label="State">${currentTrouble() ? html`${stateIcon('unknown')} ${state === 'failed' ? 'had' : 'was'} ${state}` : stateLabel(state)}
      ${since ? html`<span class="note">${state === 'running' ? '' : 'running '}since ${formatMoment(since, now())}</span>` : nothing}</td>
    <td data-label="Schedule">${scheduleWords(job) || nothing}</td>
    <td data-label="Last run">${timeWords(last?.ended_at) || 'none'}</td>
    <td data-label="Duration">${durationWords(last) || nothing}</td>
    <td data-label="Next due">${timeWords(job.due_at, true) || nothing}</td>
  </tr>`;
}

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
function openJob({ id, ns }, signal) {
  /** @type {Reading<Job>} */
  const reading = new Reading();
  pollView(signal, 'news of this job', (turn) => reading.update(request(jobPath(id), { query: { ns }, signal: turn })).then(() => reading.failure), 1000);
  return () => {
    const { value, error } = reading;
    if (!error?.notFound) return value ? jobPage(value) : waitingView(id, error);
    return viewHead(`Job ${id} is not known`, html`It was retired, is no longer kept, or is in another namespace than ${ns}. See <a href=${href('jobs')}>all jobs</a>.`);
  };
}

/** @param {Job} job */
function jobPage(job) {
  const { id, state, service, tags, retry_until: retryUntil, runs = [] } = job;
  const predicate = retryUntil && (state === 'ok' || state === 'waiting') ? 'is waiting for a retry' : PREDICATES[state] ?? `is ${state}`;
  const title = `${id} ${currentTrouble() ? predicate.replace(/^is/, 'was').replace(/^has/, 'had') : predicate}`;
  const alarm = ALARMING.includes(state);
  const lead = alarm ? `It counts as ${state} until a run succeeds.` : state === 'paused' ? 'It raises no alert until it is resumed.' : '';
  return html`<p class="crumbs soft"><a href=${href('jobs')}>Jobs</a></p>
    ${viewHead(alarmed(title, alarm), lead)}
    ${mayAct() ? html`<div class="actions view-actions">${actionButton(id, state === 'paused' ? 'Resume' : 'Pause')}${actionButton(id, 'Retire')}</div>` : nothing}
    <div class="lease-columns">
      <section><h2>Runs</h2>
        ${runs.length ? html`<ol class="runs">${repeat(runs, (run) => `${run.id} ${run.started_at} ${run.ended_at}`, runItem)}</ol>` : html`<p class="soft">No run is recorded.</p>`}
      </section>
      <section><h2>${currentTrouble() ? 'Last known' : 'Now'}</h2>
        <dl class="facts">
          ${fact('Schedule', scheduleWords(job))}${fact('Limits', limitSentences(job).trim())}
          ${fact('Running since', timeWords(job.running_since))}${fact('Next due', timeWords(job.due_at, true))}
          ${fact('Retry', retryUntil && `A failed run is reported unless a retry starts by ${formatMoment(retryUntil, now())} and succeeds.`)}
          ${fact('Service', service && html`<a href=${href('service', service)}>${service}</a>`)}
          ${fact('Tags', tags?.length && tags.map((tag) => html`<span class="lease-tag">${tag}</span> `))}
          ${fact('Declared', job.declared && html`by <a href=${href('incidents', '', undefined, { show: 'expectations' })}>an expectation</a>`)}
          ${fact('Lease', job.last_run && html`<a href=${href('lease', id)}>${id}</a>`)}
        </dl>
      </section>
    </div>`;
}

/** @param {Run} run */
function runItem(run) {
  const { result, started_at: start, reason, host, output } = run;
  const details = [run.duration_ms && `took ${durationWords(run)}`, host && `on ${quote(host)}`].filter(Boolean).join(' ');
  return html`<li>
    <b>${stateLabel(result)}</b>
    <span>${start ? (result === 'missed' ? 'due' : 'started') : 'reported'} at ${timeWords(start ?? run.ended_at)}</span>
    <span class="soft">${details}</span>
    ${reason && result !== 'missed' ? html`<p>${result === 'failed' ? quote(reason) : reason}</p>` : nothing}
    ${output ? html`<div class="run-output" tabindex="0" role="group" aria-label="Output"><pre>${output}</pre></div>` : nothing}
  </li>`;
}

/**
 * @param {string} id
 * @param {keyof typeof ACTIONS} verb
 */
function actionButton(id, verb) {
  const { method, path, effect } = ACTIONS[verb];
  return formButton(`${verb}…`, '', () => ({
    title: `${verb} the job ${shortName(id)}?`,
    verb,
    content: html`<p>${effect}</p>`,
    send: async (_, ns) => {
      await request(jobPath(id) + path, { method, query: { ns } });
      if (verb === 'Retire') location.hash = href('jobs');
    },
    done: `The job was ${verb.toLowerCase()}d.`,
  }), true); // Below rules level 4 the dialog shows the node's refusal.
}
