// What an opened line says about its instance.

import { leaseActions } from './actions.js';
import { now } from './api.js';
import { certificateFigure } from './certificate.js';
import { demoClientButtons } from './demo.js';
import { href } from './router.js';
import { hostAndPort } from './snippets.js';
import { currentTrouble, partOfTTLLeft, shownState, store } from './store.js';
import { copyButton, html, nothing } from './ui.js';
import { isWatcher, plainName } from './watched.js';
import {
  certificateSentence, copiedSentence, formatDuration, formatInFull, formatMoment, isDeath, isLive, liveStateName, quote, shortHoldReason, stateName,
} from './words.js';

/** @import { Instance } from './browse.js' */

/**
 * Returns the state of an instance in a few words.
 * @param {Instance} instance
 */
export function stateWords(instance) {
  const { certificate, flapping } = instance;
  if (!isLive(instance)) return stateName(instance.state, instance.pinged) + (certificate ? ` at ${formatMoment(certificate.at, now())}` : '');
  const state = shownState(instance);
  if (state === 'unknown') return `was ${stateName(instance.state)}, not known since`;
  return liveStateName(instance.state, state) + (flapping ? ', comes and goes' : '');
}

/**
 * Says how an instance is, or why it ended.
 * @param {Instance} instance
 * @param {boolean} copied whether times need their date and zone
 */
export function instanceSentence(instance, copied = false) {
  const { id, state, certificate, ttl_ms: ttlMs } = instance;
  if (!isLive(instance)) return certificate ? (copied ? copiedSentence : certificateSentence)(certificate) : `${id} ${isDeath(state) ? 'is ' : ''}${stateName(state)}.`;
  if (currentTrouble()) return `${id} was ${stateName(state)}. What has happened since is not known.`;
  const left = partOfTTLLeft(instance);
  if (left !== null) return `${id} is ${stateName(state)}, but has been silent for ${formatDuration((1 - left) * ttlMs)} of ${formatDuration(ttlMs)}.`;
  if (state === 'held') {
    return `${id} is held. Its TTL has passed, but the cluster holds it instead of ending it: ${shortHoldReason(instance.held_reason ?? '')}.`;
  }
  if (state === 'critical') {
    const output = instance.check?.output ? `: ${quote(instance.check.output)}` : '';
    if (isWatcher(instance)) return `${id} sees ${plainName(instance.service)} fail${output}.`;
    return `${id} is unhealthy, and gets no new work: its check fails${output}.`;
  }
  const ttl = ttlMs ? `, with a TTL of ${formatDuration(ttlMs)}` : '';
  const death = instance.periods.findLast(({ cause }) => isDeath(cause));
  const past = death?.to ? ` It last died at ${copied ? formatInFull(death.to) : formatMoment(death.to, now())}.` : '';
  return `${id} is ${stateName(state)}${ttl}.${past}`;
}

/**
 * @param {Instance} instance
 * @param {string} style
 */
export function notice(instance, style = '') {
  const { id, certificate } = instance;
  const sentence = instanceSentence(instance);
  return html`<div class="notice opened" role="group" aria-label="About ${id}" .style=${style}>
    <div><p class="sentence">${sentence}</p>${facts(instance)}</div>
    ${certificate && !isLive(instance) ? certificateFigure(certificate) : nothing}
    <div class="actions">
      ${copyButton(instanceSentence(instance, true), 'Copy sentence', '')}
      <a class="button" href=${href('lease', id)} aria-label="History of ${id}">History</a>
      ${isLive(instance) ? leaseActions(instance) : nothing}
      ${store.node?.demo ? demoClientButtons(id) : nothing}
    </div>
  </div>`;
}

/** @param {Instance} instance */
function facts(instance) {
  const { service, tags = [], owner, parent } = instance;
  const address = hostAndPort(instance);
  if (!address && !tags.length && !owner && !parent) return nothing;
  return html`<p class="notice-facts soft">
    ${address ? html`<span>Address <code>${address}</code></span>` : nothing}
    ${owner ? html`<span>Owner ${owner}</span>` : nothing}
    ${parent ? html`<span>Child of <a href=${href('lease', parent)}>${parent}</a></span>` : nothing}
    ${tags.map((tag) => html`<a class="lease-tag" href=${href('service', service, store.ns, { tag })}>${tag}</a>`)}
  </p>`;
}
