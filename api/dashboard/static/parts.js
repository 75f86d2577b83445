// Parts that several views share.

import { asApiError } from './api.js';
import { endMark, ring } from './lines.js';
import { askForToken, currentTrouble } from './store.js';
import { html, nothing, svg } from './ui.js';

/** @import { ApiError } from './api.js' */

/**
 * Reading keeps the last answer to a repeated request, and why a newer one failed.
 * @template T
 */
export class Reading {
  /** @type {T | null} */
  value = null;
  /** @type {ApiError | null} */
  error = null;
  #asked = 0;
  #answered = 0;

  /**
   * update waits for an answer and keeps it, unless that of a later request came first.
   * It returns the value if it is new.
   * @param {Promise<T>} answer
   */
  async update(answer) {
    const turn = ++this.#asked;
    let value = null;
    const error = await refusalOf(answer.then((answered) => (value = answered)));
    if (turn < this.#answered) return null;
    this.#answered = turn;
    this.error = error;
    if (!error || error.notFound) this.value = value;
    return error ? null : this.value;
  }

  /** The error, unless it is the node's answer to the question: there is no such thing, or the question is wrong. */
  get failure() {
    const { error, value } = this;
    return error?.notFound || (error?.status === 400 && !value) ? null : error;
  }
}

/**
 * Handover passes a view to its successor when only a filter or the page changes, so that its responses stay in sight.
 * A view that is closed for longer than one turn of the event loop is forgotten.
 * @template T
 */
export class Handover {
  /** @type {{key: string, view: T} | null} */
  #justClosed = null;

  /**
   * take returns the view that was just closed if it has the same key, or else a new one.
   * @param {string} key
   * @param {AbortSignal} signal closes the view
   * @param {() => T} create
   */
  take(key, signal, create) {
    const view = this.#justClosed?.key === key ? this.#justClosed.view : create();

    signal.addEventListener('abort', () => {
      this.#justClosed = { key, view };
      queueMicrotask(() => (this.#justClosed = null));
    });
    return view;
  }
}

/**
 * refusalOf waits for a request and returns its error, or null if it succeeded.
 * @param {Promise<unknown>} answer
 */
export async function refusalOf(answer) {
  try {
    await answer;
    return null;
  } catch (error) {
    return asApiError(error);
  }
}

/**
 * errorSentence says why a request failed.
 * @param {ApiError} error
 */
export function errorSentence(error) {
  if (error.blocked) return 'A proxy refuses the request. Open the address of a node.';
  return error.status === 0 ? 'The node does not respond.' : `The node says: ${error.message.replace(/\.$/, '')}.`;
}

/**
 * viewHead is the headline of a view with its leading sentences.
 * @param {unknown} title
 * @param {unknown} lead
 */
export function viewHead(title, lead) {
  return html`<div class="view-head"><h1>${title}</h1><p class="lead">${lead}</p></div>`;
}

/**
 * waitingView stands in for a view that has no answer yet.
 * @param {string} title
 * @param {ApiError | null} error
 */
export function waitingView(title, error) {
  return viewHead(title, error ? errorSentence(error) + (error.status === 400 ? '' : ' Trying again.') : 'Loading…');
}

/**
 * outdatedNote warns that a view shows an old answer, unless the band of the page does.
 * @param {ApiError | null} error
 */
export function outdatedNote(error) {
  return error && !currentTrouble() ? html`<p class="view-warning end">This may be out of date. ${errorSentence(error)}</p>` : nothing;
}

/**
 * forbiddenView stands in for a view that the token may not read.
 * @param {string} title
 * @param {string} roles the roles that may read it
 */
export function forbiddenView(title, roles) {
  return html`${viewHead(title, `That takes a token of the role ${roles}.`)} ${anotherTokenButton()}`;
}

/** anotherTokenButton opens the token prompt. */
export function anotherTokenButton() {
  return html`<div class="actions view-actions"><button @click=${() => askForToken()}>Use another token</button></div>`;
}

/**
 * stateIcon is the shape of a state, for use beside words that say the same.
 * @param {string | undefined} state of a lease, or "leader"
 */
export function stateIcon(state) {
  return html`<svg class="state-icon" width="18" height="18" aria-hidden="true">${stateShape(state, 9, 9)}</svg>`;
}

/**
 * stateShape draws the shape of a state around a point.
 * @param {string | undefined} state
 * @param {number} x
 * @param {number} y
 */
export function stateShape(state, x, y) {
  switch (state) {
    case 'alive':
    case 'draining':
    case 'critical':
    case 'held':
      return ring(state, x, y);
    case 'silent':
      return ring(state, x, y, 0.3);
    case 'expired':
    case 'failed':
    case 'evicted':
      return endMark(state, x, y);
    case 'left':
      return svg`<path class="stroke-soft" d="M${x - 5} ${y}h8m0 -5v10"/>`;
    case 'leader':
      return svg`${ring('alive', x, y)}<circle class="fill-life" cx=${x} cy=${y} r="2.6"/>`;
    default:
      return ring('unknown', x, y);
  }
}

/** How many samples a strip shows. */
const STRIP_SAMPLES = 90;

/**
 * addSample appends to the samples of a strip, and drops the oldest one that it cannot show.
 * @param {number[]} samples
 * @param {number} sample
 */
export function addSample(samples, sample) {
  if (samples.push(sample) > STRIP_SAMPLES) samples.shift();
}

/**
 * sampleStrip draws durations as columns, the newest on the right, under a rule.
 * @param {number[]} samples
 * @param {{rule: number, ruleLabel: string, alarm: number, description: string}} scale
 *   Samples above alarm are red.
 */
export function sampleStrip(samples, { rule, ruleLabel, alarm, description }) {
  const floor = 52;
  const ruleY = 18;
  const step = 100 / Math.max(STRIP_SAMPLES / 3, samples.length);
  const columns = samples.map((sample, index) => {
    const height = Math.max(2, Math.min(floor, (sample / rule) * (floor - ruleY)));
    const fromRight = samples.length - index;
    const usual = fromRight === 1 ? 'fill-life' : 'fill-past';
    return svg`<rect class=${sample > alarm ? 'fill-end' : usual} x="${100 - fromRight * step}%"
      width="${step * 0.65}%" y=${floor - height} height=${height}/>`;
  });
  return html`<svg class="sample-strip" height=${floor + 1} role="img" aria-label=${description}>
    <rect class="fill-line" y=${ruleY} width="100%" height="1" />
    <rect class="fill-line" y=${floor} width="100%" height="1" />
    ${columns}
    <text y=${ruleY - 5}>${ruleLabel}</text>
  </svg>`;
}
