// The past of one id: its lives as a line, and its events as a list.

import { now } from './api.js';
import { certificateFigure } from './certificate.js';
import { bar, endMark, ring, timeTicks } from './lines.js';
import { stateIcon } from './parts.js';
import { spanStart, spanWords } from './span.js';
import { contentWidth, copyButton, html, nothing, repeat, svg } from './ui.js';
import {
  certificateSentence, copiedSentence, endOf, formatCount, formatDate, formatDuration, formatInFull, formatMinute, formatTime, isDeath, quote,
  shortHoldReason, stateOfLease, zoneName,
} from './words.js';

/** @typedef {import('./wire.js').Lease} Lease */
/** @typedef {import('./wire.js').LeaseEvent} LeaseEvent */

/**
 * Life is one epoch of an id.
 * @typedef {object} Life
 * @property {number} epoch
 * @property {number | null} start null if no event that tells it is kept
 * @property {number | null} end null while it lasts
 * @property {string} cause why it ended, as endOf returns it
 * @property {{from: number, state: string}[]} phases
 */

/**
 * livesOf returns the lives of an id, the oldest first.
 * @param {LeaseEvent[]} events newest first
 * @param {Lease} current which may be older than all kept events
 */
export function livesOf(events, current) {
  /** @type {Map<number, Life>} */
  const lives = new Map();
  const lifeOf = (/** @type {number} */ epoch, /** @type {number | null} */ start, /** @type {number} */ from) => {
    const life = lives.get(epoch) ?? { epoch, start, end: null, cause: '', phases: [{ from, state: 'alive' }] };
    lives.set(epoch, life);
    return life;
  };
  const addPhase = (/** @type {Lease} */ lease, /** @type {string} */ at) => {
    const start = Date.parse(lease.granted_at);
    const { phases } = lifeOf(lease.epoch, start, start);
    const state = stateOfLease(lease);
    if (phases.at(-1)?.state !== state) phases.push({ from: Date.parse(at), state });
  };
  const addEnd = (/** @type {import('./wire.js').Certificate} */ certificate) => {
    const end = Date.parse(certificate.at);
    Object.assign(lifeOf(certificate.epoch, null, end - certificate.last_renewal_age_ms), { end, cause: endOf(certificate) });
  };
  for (const event of [...events].reverse()) {
    if (event.certificate) addEnd(event.certificate);
    if (event.lease) addPhase(event.lease, event.at);
  }
  if (current.certificate) addEnd(current.certificate);
  else if (!lives.has(current.epoch)) addPhase(current, current.granted_at);
  return [...lives.values()];
}

/**
 * lifeLength says how long a life lasted, or returns '' if that is not known.
 * @param {Life | undefined} life
 */
export function lifeLength(life) {
  return life?.start && life.end ? formatDuration(life.end - life.start) : '';
}

/** The vertical middle of the line of lives. */
const LINE_Y = 32;

/**
 * livesLine draws the lives within the chosen span.
 * @param {Life[]} lives
 * @param {import('./router.js').Route} route
 * @param {object} present
 * @param {string | null} present.state null if the id is gone
 * @param {number} present.left the part of the TTL that is left
 * @param {number | null} present.unknownFrom since when the page does not know what happens
 * @param {number} present.keptSince before this time the id may have had other lives
 */
export function livesLine(lives, route, { state, left, unknownFrom, keptSince }) {
  const to = now();
  const from = Math.min(spanStart(route), to - 1);
  const right = Math.max(0, contentWidth() - 22);
  const xOf = (/** @type {number} */ time) => Math.round(Math.max(0, Math.min(1, (time - from) / (to - from))) * right);
  const veil = (/** @type {number} */ x1, /** @type {number} */ x2) =>
    svg`<rect class="fill-veil" x=${x1} width=${x2 - x1} y=${LINE_Y - 7} height="14"/>`;
  const firstKnown = lives[0]?.phases[0]?.from ?? to;
  // An end record does not say when its life began, so the gap before it is no known absence.
  const knownFrom = lives.filter((life) => life.start === null).at(-1)?.phases[0].from ?? Math.min(firstKnown, keptSince);
  const shown = lives.filter((life) => (life.end ?? to) > from);
  const ticks = timeTicks(from, to, Math.min(7, Math.floor(right / 70))).filter((tick) => xOf(tick) > 92 && xOf(tick) < right - 30);
  return html`<svg class="lives" height="76" role="img" aria-label="${formatCount(shown.length, 'life', 'lives')} ${spanWords(route)}">
    ${ticks.map(
      (tick) => svg`<rect class="fill-grid" x=${xOf(tick)} y="20" width="1" height="36"/>
        <text x=${xOf(tick)} y="72" text-anchor="middle">${formatMinute(tick)}</text>`,
    )}
    <text y="72">${zoneName()}</text>
    <text x="100%" y="72" text-anchor="end">now</text>
    ${bar('absent', 0, right, LINE_Y)}
    ${veil(0, xOf(knownFrom))}
    ${shown.map((life) => lifeBar(life, xOf, unknownFrom ?? to))}
    ${unknownFrom === null ? nothing : veil(xOf(unknownFrom), right)}
    ${shown.map(({ cause, end }) =>
      end && isDeath(cause)
        ? svg`<rect class="fill-ground" x=${xOf(end)} y=${LINE_Y - 7} width="16" height="14"/>${enlarged(endMark(cause, 0, 0), xOf(end) + 8)}`
        : nothing,
    )}
    ${state ? enlarged(ring(state, 0, 0, state === 'silent' ? left : 1), right + 11) : nothing}
  </svg>`;
}

/**
 * enlarged puts a shape of the overview's size on the thicker line of lives.
 * @param {unknown} shape
 * @param {number} x
 */
function enlarged(shape, x) {
  return svg`<g transform="translate(${x} ${LINE_Y}) scale(1.35)">${shape}</g>`;
}

/**
 * lifeBar draws one life, with its length above it if there is room.
 * @param {Life} life
 * @param {(time: number) => number} xOf
 * @param {number} knownUntil
 */
function lifeBar(life, xOf, knownUntil) {
  const x1 = xOf(life.phases[0]?.from ?? knownUntil);
  const x2 = Math.max(x1 + 1, xOf(life.end ?? knownUntil) - (life.end ? 2 : 0));
  let label = lifeLength(life);
  if (life.start && !life.end) label = `${formatDuration(Math.max(0, knownUntil - life.start))} so far`;
  if (label && life.cause === 'left') label += ', then it left';
  const phases = life.phases.map((phase, index) => {
    const next = life.phases[index + 1];
    return bar(phase.state, Math.min(x2, xOf(phase.from)), next ? xOf(next.from) : x2, LINE_Y, 14);
  });
  return svg`${phases}<text x=${(x1 + x2) / 2} y="16" text-anchor="middle">${label.length * 7 < x2 - x1 ? label : ''}</text>`;
}

/**
 * eventList lists events. One that ended a life opens to its certificate.
 * @param {LeaseEvent[]} events
 * @param {Life[]} lives
 * @param {object} choice
 * @param {number} choice.opened the revision of the open event, or 0
 * @param {(revision: number) => void} choice.open
 * @param {number} [choice.explained] the epoch whose end the head of the page explains
 */
export function eventList(events, lives, { opened, open, explained }) {
  const item = (/** @type {LeaseEvent} */ event) => {
    const { certificate, revision, at } = event;
    const isOpen = revision === opened;
    const opens = certificate && certificate.epoch !== explained;
    const date = formatDate(at) === formatDate(now()) ? nothing : html`<small>${formatDate(at)}</small>`;
    const cells = html`<time class="soft" datetime=${at} title=${formatInFull(at)}>${formatTime(at)} ${date}</time>
      ${stateIcon(event.lease ? stateOfLease(event.lease) : certificate && endOf(certificate))}
      <span>${eventWords(event, lives, isOpen || !opens)}</span>
      <span class="event-aside">${eventAside(event, lives)}</span>`;
    if (!opens) return html`<li><div class="event">${cells}</div></li>`;
    const closeOnEscape = (/** @type {KeyboardEvent} */ press) => {
      if (press.key !== 'Escape') return;
      /** @type {HTMLElement} */ (press.currentTarget).querySelector('button')?.focus();
      open(0);
    };
    return html`<li class=${isOpen ? 'opened' : ''} @keydown=${closeOnEscape}>
      <button class="event" aria-expanded=${isOpen} @click=${() => open(isOpen ? 0 : revision)}>${cells}</button>
      ${isOpen ? certificateDetails(certificate) : nothing}
    </li>`;
  };
  return html`<ol class="events">${repeat(events, (/** @type {LeaseEvent} */ event) => event.revision, item)}</ol>`;
}

/**
 * certificateDetails explains an end by a sentence and a figure.
 * @param {import('./wire.js').Certificate} certificate
 */
export function certificateDetails(certificate) {
  return html`<div class="end-details">
    <p class="sentence">${certificateSentence(certificate)}</p>
    <div class="end-figure">${certificateFigure(certificate)}</div>
    <div>${copyButton(copiedSentence(certificate), 'Copy sentence', '')}</div>
  </div>`;
}

/**
 * @param {LeaseEvent} event
 * @param {Life[]} lives
 * @param {boolean} brief whether the page explains the end elsewhere
 */
function eventWords({ type, epoch, at, lease, certificate }, lives, brief) {
  if (certificate?.with_parent) return html`<b class=${isDeath(endOf(certificate)) ? 'end' : ''}>ended with its parent</b>`;
  if (certificate?.failed) return html`<b class="end">failed</b>${certificate.reason && !brief ? `: ${quote(certificate.reason)}` : ''}`;
  switch (type) {
    case 'registered': {
      const lastEnd = lives[lives.findIndex((life) => life.epoch === epoch) - 1]?.end;
      return html`<b>registered</b>${lastEnd ? ` again after ${formatDuration(Math.max(0, Date.parse(at) - lastEnd))}` : ''}`;
    }
    case 'expired':
      if (certificate?.pinged) return html`<b class="end">expired</b>: a run was missed, or took too long`;
      if (brief || !certificate) return html`<b class="end">fell silent</b>`;
      return html`<b class="end">fell silent</b>: expired ${formatDuration(certificate.last_renewal_age_ms)} after
        ${certificate.last_seq ? 'its last heartbeat' : 'it registered'}, ${formatDuration(certificate.overdue_ms)} past its TTL`;
    case 'left':
      return certificate?.pinged ? html`<b>paused or retired</b>` : html`<b>left</b> by itself`;
    case 'evicted':
      return html`<b class="end">evicted</b> by an operator`;
    case 'replaced':
      return html`<b>taken over</b> by a newer registration`;
    case 'draining':
    case 'updated': {
      const phases = lives.find((life) => life.epoch === epoch)?.phases ?? [];
      const before = phases[phases.findIndex((phase) => phase.from === Date.parse(at)) - 1]?.state;
      if (lease?.check) return html`<b class="end">unhealthy</b>${lease.check.output ? `: ${quote(lease.check.output)}` : ''}`;
      if (type === 'draining') return html`<b>began to drain</b>`;
      return html`<b>${before && before !== 'held' && lease?.state === 'alive' ? 'back in service' : 'updated'}</b>`;
    }
    case 'held':
      return html`<b class="held">held</b> past its TTL${lease?.held_reason ? `: ${shortHoldReason(lease.held_reason)}` : ''}`;
    case 'released':
      return html`<b>heard again</b>, which ended its hold`;
    default:
      return html`<b>${type}</b>`;
  }
}

/**
 * @param {LeaseEvent} event
 * @param {Life[]} lives
 */
function eventAside({ type, epoch, certificate }, lives) {
  if (type === 'registered') return `epoch ${epoch}`;
  const length = lifeLength(lives.find((life) => life.epoch === certificate?.epoch));
  return length && `lived ${length}`;
}
