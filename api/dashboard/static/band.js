// The band above every view while the page does not show the present. It says what is
// shown, why, and what to do.

import { now } from './api.js';
import { href } from './router.js';
import { askForToken, currentTrouble, nodeName, store, unansweredSince } from './store.js';
import { announce, html, nothing } from './ui.js';
import { formatDuration, formatTime, joinWords } from './words.js';

/** @typedef {{headline: string, notes: [title: unknown, text: unknown][]}} Report */

const doctor = html`<code>rollcall doctor</code> says what is wrong.`;

/** @type {Record<import('./store.js').Trouble, () => Report>} */
const REPORTS = {
  'no-quorum': reportNoQuorum,
  refused: reportRefusal,
  'no-answer': () => ({
    headline: `${nodeName()} has not responded since ${formatTime(unansweredSince())}. Trying again.`,
    notes: [
      ['The cluster may be healthy.', 'This page reads from one node, and resumes by itself when that node is back.'],
      ['Open the address of another node.', html`Each one has this page. ${doctor}`],
    ],
  }),
  'catching-up': () => ({
    headline: `${nodeName()} has not caught up with a leader yet.`,
    notes: [
      ['It cannot know who is alive.', 'This page resumes by itself as soon as it does.'],
      ['Start the other nodes.', html`If they do run, ${doctor}`],
    ],
  }),
  behind: reportBehind,
  'old-view': reportOldView,
};

/** @type {string | null} */
let announcedTrouble = null;

/** @param {number} ms */
const formatSeconds = (ms) => formatDuration(Math.round(ms / 1000) * 1000);

export function troubleBand() {
  const trouble = currentTrouble();
  const report = trouble && REPORTS[trouble]();
  // The band is no live region, since its numbers change every second.
  if (trouble !== announcedTrouble) announce(report?.headline ?? 'The page is up to date again.');
  announcedTrouble = trouble;
  if (!report) return nothing;
  return html`<section class="band" aria-label="State of the node">
    <p class="band-headline">${report.headline}</p>
    ${report.notes.map(([title, text]) => html`<p><b>${title}</b> ${text}</p>`)}
  </section>`;
}

/** @returns {Report} */
function reportOldView() {
  const { what = '', readAt = 0, error = null } = store.view ?? {};
  return {
    headline: `${nodeName()} sends no ${what}${readAt ? ` since ${formatTime(readAt)}` : ''}. Trying again.`,
    notes: [
      ['Services may be down.', error?.status ? `The last request failed: ${error.message}.` : 'The last request got no response.'],
      ['Open the address of another node.', html`A proxy must pass all routes that the dashboard reads. ${doctor}`],
    ],
  };
}

/** @returns {Report} */
function reportBehind() {
  const age = formatSeconds(store.stalenessMs);
  const [state, other] = store.leader === store.nodeId
    ? [`leads, but its view is ${age} old`, 'another node']
    : [`is ${age} behind ${store.leader}`, store.leader];
  return {
    headline: `${nodeName()} ${state}. What you see may have changed.`,
    notes: [[`Open the address of ${other}.`, html`If this lasts, ${doctor}`]],
  };
}

/** @returns {Report} */
function reportNoQuorum() {
  const voters = store.cluster?.nodes.filter(({ role }) => role === 'voter' || role === 'leader') ?? [];
  const missing = voters.filter(({ id, gossip }) => id !== store.nodeId && gossip !== 'alive').map(({ id }) => id);
  const majority = Math.floor(voters.length / 2) + 1;
  const needed = voters.length > 1 ? `${majority} of ${voters.length} are needed.` : 'A majority of the nodes is needed.';
  const oneIsEnough = voters.length - missing.length + 1 >= majority;
  const shown = store.currentAt
    ? `You see ${formatTime(store.currentAt)},\nnot now: ${formatSeconds(now() - store.currentAt)} ago.`
    : `You see what ${store.nodeId} knew before it started.`;
  return {
    headline: `No quorum. ${shown}`,
    notes: [
      [`${nodeName()} ${missingWords(missing)}.`, `${needed} Until then no lease expires; heartbeats are refused, and their senders try again.`],
      [
        `Start ${joinWords(missing, oneIsEnough ? 'or' : 'and') || 'the missing nodes'} again.`,
        html`Everything resumes where it stopped. If they do run, ${doctor}`,
      ],
    ],
  };
}

/** @param {string[]} missing */
function missingWords(missing) {
  if (missing.length === 0) return 'knows no leader';
  return missing.length === 1 ? `does not hear ${missing[0]}` : `hears neither ${joinWords(missing, 'nor')}`;
}

/** @returns {Report} */
function reportRefusal() {
  const error = store.statusFailure?.error;
  const allowed = store.access?.token?.namespaces;
  if (error?.status === 403 && allowed && !allowed.includes(store.ns)) {
    return {
      headline: 'This token may not read this namespace.',
      notes: [[
        `It may read ${joinWords(allowed)}.`,
        html`<a href=${href('alive', '', allowed[0])}>Open ${allowed[0]}</a>, or <button type="button" class="link" @click=${askForToken}>use another token</button>.`,
      ]],
    };
  }
  return { headline: `${nodeName()} refuses the requests. Trying again.`, notes: [['It says:', error?.message]] };
}
