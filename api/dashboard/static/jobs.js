// The view Jobs: the list, and the page of one job with its runs.

import { asApiError, now, request } from './api.js';
import { formButton, mayAct } from './incident-actions.js';
import { shortName } from './incident-words.js';
import { limitSentences, scheduleWords } from './job-words.js';
import { fact } from './lease-facts.js';
import { monthLink, outageStrip } from './outages.js';
import { stateIcon } from './parts.js';
import { href } from './router.js';
import { credentialsNote, cronLine, curlCommand, nodeAddress, rollcallCommand, shellQuote, snippet } from './snippets.js';
import { currentTrouble, store } from './store.js';
import { openThingList, readThings } from './thing-list.js';
import { openThingPage } from './thing-page.js';
import { reasonWords, timeWords } from './things.js';
import { html, nothing, repeat } from './ui.js';
import { formatDuration, formatMoment, quote } from './words.js';

/** @import { Job, Jobs, Run } from './job.js' */
/** @import { Route } from './router.js' */
/** @import { Description, Thing } from './thing.js' */
/** @import { Columns } from './things.js' */

/** Keeps the ids in a request's URL well below the 8 KiB that proxies accept. */
const MAX_IDS_LENGTH = 4000;

/** @type {Record<string, string>} The shape for each result of a run. */
const SHAPES = { failed: 'failed', hung: 'critical', missed: 'expired', running: 'draining', ok: 'alive', stopped: 'left', log: 'left' };
const ALARMING = ['failed', 'hung', 'missed'];

const ACTIONS = {
  Pause: { method: 'POST', path: '/pause', effect: 'Its incident ends, and it raises no alert until it is resumed. The job itself is not stopped, and its runs are still recorded.' },
  Resume: { method: 'POST', path: '/resume', effect: 'A missed, failed or hung run raises an alert again. If the job is still in trouble, its incident opens at once.' },
  Retire: { method: 'DELETE', path: '', effect: 'Its lease and its incident end, and its runs and its expectation are deleted for good. Stop the job first: another ping can bring it back.' },
};

/** @param {string} id */
const jobPath = (id) => `v1/jobs/${encodeURIComponent(id)}`;

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openJobs(route, signal) {
  const { id, ns, params } = route;
  if (id) return openThingPage(route, signal, { kind: 'job', read: (_, turn) => readJob(id, ns, turn), body: jobBody });

  /** @type {Map<string, Job>} */
  let jobs = new Map();
  /** @type {typeof readThings} */
  const read = async (query, turn) => {
    const page = await readThings(query, turn);
    jobs = await readJobs(page.things, ns, turn);
    return page;
  };

  /** @type {(cell: (job: Job) => unknown) => Columns[string]} */
  const ofJob = (cell) => ({ name }) => {
    const job = jobs.get(name);
    return job && cell(job);
  };
  const columns = {
    Schedule: ofJob(scheduleWords),
    'Last success': ofJob(lastSuccess),
    'Last run took': ofJob((job) => durationWords(job.last_run)),
    'Next due': ofJob((job) => timeWords(job.due_at, true)),
    Details: (/** @type {Thing} */ job) => (job.state === 'running' && job.since ? `since ${formatMoment(job.since, now())}` : reasonWords(job)),
  };

  const service = params.get('service');
  const lead = service ? html`See <a href=${href('jobs')}>all jobs</a>.` : 'A job appears here with its first ping, or when it is declared.';
  return openThingList(route, signal, { kind: 'job', title: 'Jobs', lead, service, columns, read, empty: firstJobSnippets });
}

/**
 * Reads the schedules and last runs of some jobs.
 * @param {Thing[]} things
 * @param {string} ns
 * @param {AbortSignal} signal
 */
async function readJobs(things, ns, signal) {
  /** @type {string[]} */
  const batches = [];
  for (const { name } of things) {
    const longer = `${batches.at(-1)},${name}`;
    if (batches.length && String(new URLSearchParams({ id: longer })).length <= MAX_IDS_LENGTH) batches[batches.length - 1] = longer;
    else batches.push(name);
  }

  /** @type {Jobs[]} */
  const pages = await Promise.all(batches.map((id) => request('v1/jobs', { query: { ns, id }, signal })));
  return new Map(pages.flatMap(({ jobs }) => jobs).map((job) => [job.id, job]));
}

/**
 * Returns a job with its runs, or null if only its incident is left.
 * @param {string} id
 * @param {string} ns
 * @param {AbortSignal} signal
 * @returns {Promise<Job | null>}
 */
async function readJob(id, ns, signal) {
  try {
    return await request(jobPath(id), { query: { ns }, signal });
  } catch (error) {
    if (asApiError(error).notFound) return null;
    throw error;
  }
}

function firstJobSnippets() {
  return html`<div class="snippets">
      ${snippet('Around a command', 'Reports the exit code, and says when the next run is due.', rollcallCommand("ping backup \\\n  --schedule '0 3 * * *' -- ./backup.sh"))}
      ${snippet('Before its first run', 'A declared job is missed even if it never starts.', rollcallCommand("expect job backup \\\n  --schedule '0 3 * * *'"))}
      ${snippet('With curl, from a crontab', 'The job is late when no ping comes for 25 hours.', cronLine('0 3 * * * ./backup.sh', 'v1/leases/backup/ping', { ttl: '25h' }))}
    </div>
    ${credentialsNote()}`;
}

/** @param {Run['result']} result */
const resultLabel = (result) => html`${stateIcon(SHAPES[result])} <span class=${ALARMING.includes(result) ? 'end' : ''}>${result}</span>`;

/** @param {Run} [run] */
const durationWords = (run) => (run?.duration_ms ? formatDuration(run.duration_ms) : '');

/** @param {Job} job */
const lastSuccess = (job) => timeWords(job.succeeded_at) || 'none known';

/**
 * @param {Description} thing
 * @param {Job | null} job
 */
function jobBody(thing, job) {
  const { name, history } = thing;
  const buttons = job && mayAct() && [actionButton(name, job.state === 'paused' ? 'Resume' : 'Pause'), actionButton(name, 'Retire')];
  return html`${buttons ? html`<div class="actions view-actions">${buttons}</div>` : nothing}
    ${outageStrip(history, monthLink(thing))}${job ? runsAndFacts(job) : nothing}${pingSnippets(name)}`;
}

/** @param {string} id */
function pingSnippets(id) {
  const word = shellQuote(id);
  const path = encodeURIComponent(id);
  const curl = snippet('With curl', 'Reports a success. Add exit=1 to the query to report a failure.', curlCommand('-fsS -m 10 --retry 3 -X POST', `v1/leases/${path}/ping`));
  const keyed = html`For tools that can only fetch a URL. The command prints a key${store.access?.mode === 'open' ? '' : ', and takes an admin token'}.
    The tool then fetches <code>${nodeAddress()}/ping/KEY/${path}</code>.`;

  // The commands would take an id that begins with a hyphen for a flag.
  const snippets = id.startsWith('-') ? curl : [
    snippet('Around its command', 'Runs the command and reports its exit code. The schedule stays as it is.', rollcallCommand(`ping ${word} -- ./job.sh`), 'primary'),
    curl,
    snippet('With a ping key', keyed, rollcallCommand(`ping-key create ${word}`)),
  ];
  return html`<section class="pings" aria-label="How to ping it"><h2>How to ping it</h2><div class="snippets">${snippets}</div>${credentialsNote()}</section>`;
}

/** @param {Job} job */
function runsAndFacts(job) {
  const { id, service, tags, retry_until: retryUntil, runs = [] } = job;
  return html`<div class="lease-columns">
      <section><h2>Runs</h2>
        ${runs.length ? html`<ol class="runs">${repeat(runs, (run) => `${run.id} ${run.started_at} ${run.ended_at}`, runItem)}</ol>` : html`<p class="soft">No run is recorded.</p>`}
      </section>
      <section><h2>${currentTrouble() ? 'Last known' : 'Now'}</h2>
        <dl class="facts">
          ${fact('Last success', lastSuccess(job))}
          ${fact('Schedule', scheduleWords(job))}${fact('Limits', limitSentences(job).trim())}
          ${fact('Running since', timeWords(job.running_since))}${fact('Next due', timeWords(job.due_at, true))}
          ${fact('Retry', retryUntil && `A failed run is reported unless a retry starts by ${formatMoment(retryUntil, now())} and succeeds.`)}
          ${fact('Service', service && html`<a href=${href('jobs', '', undefined, { service })}>${service}</a>`)}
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
    <b>${resultLabel(result)}</b>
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
  }));
}
