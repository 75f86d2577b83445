// Silencing and dismissing incidents, and ending silences, each in a dialog.

import { now, request } from './api.js';
import { parseMinute } from './events-time.js';
import { statement } from './incident-words.js';
import { Modal } from './modal.js';
import { refusalOf } from './parts.js';
import { may, store } from './store.js';
import { announce, html, nothing, redrawAndFocus, render } from './ui.js';
import { withoutIsolates } from './visible.js';
import { HOUR_MS, formatCount, formatDuration, usesUTC } from './words.js';

/** @import { Failure, Incident, Silence } from './incident.js' */
/** @typedef {Pick<Silence, 'match' | 'name'>} Scope */
/** @typedef {Scope & {partial?: boolean, label?: string}} Offer partial says that it may leave a part of the incident unsilenced */

/**
 * @typedef {object} Form
 * @property {string} title
 * @property {string} verb of the button
 * @property {unknown} content
 * @property {(values: Record<string, string>, ns: string) => Promise<unknown>} send
 * @property {string} done what a screen reader is told afterwards
 * @property {boolean} [removes] whether the button that opened the form goes away
 */

const DURATIONS_MS = [0.5, 2, 8, 24, 72, 168].map((hours) => hours * HOUR_MS);
const DEFAULT_DURATION_MS = 2 * HOUR_MS;
const MAX_AUTHOR = 64;
const MAX_REASON = 256;
const MAX_OFFERED_MAILBOXES = 10;

/** @type {Record<Silence['match'], string>} */
const MATCH_NAMES = { any: 'anything called', id: 'the id', service: 'the service', machine: 'the machine', tag: 'the tag' };

/** @type {Record<string, Silence['match']>} How a silence names a subject of each kind. */
const OWN_MATCHES = { machine: 'machine', service: 'service', job: 'id', instance: 'id' };

/** Spares the user from typing the name again. Like the token, it is kept in memory only. */
let author = '';

/** A token that is bound to some ids may not, since an incident can concern any. */
export const mayAct = () => may('incident:manage', '*');

/** Only a token without bindings may silence or dismiss the incident of a node or a receiver. */
function ownsCluster() {
  const token = store.access?.token;
  return !token?.namespaces?.length && !token?.ids?.length && !token?.services?.length;
}

/** @param {Scope} scope */
export const scopeWords = ({ match, name }) => `${MATCH_NAMES[match]} ${name}`;

class FormDialog extends Modal {
  /**
   * @param {string} label
   * @param {Form} form
   */
  constructor(label, form) {
    super(label);
    this.form = form;
  }

  /** @param {SubmitEvent} event */
  async submit(event) {
    event.preventDefault();
    if (this.sending) return;
    const entries = [...new FormData(/** @type {HTMLFormElement} */ (event.target))];
    const values = Object.fromEntries(entries.map(([name, value]) => [name, withoutIsolates(String(value)).trim()]));
    author = values.author ?? author;
    this.sending = true;
    this.problem = '';
    this.draw();
    const error = await refusalOf(this.form.send(values, this.ns));
    if (error) this.fail(error);
    this.sending = false;
    if (error) {
      this.draw();
      return;
    }
    this.dialog.close();
    announce(this.form.done);
    if (this.form.removes) redrawAndFocus('main');
  }

  draw() {
    const { title, verb, content } = this.form;
    const possible = !this.obsolete;
    render(html`<h2 id="confirmation-title">${title}</h2>
      <p class="soft">Namespace <b>${this.ns}</b></p>
      <form @submit=${(/** @type {SubmitEvent} */ event) => this.submit(event)}>
        ${content}
        <p class="end" role="alert">${this.problem || nothing}</p>
        <div class="actions">
          <button type="button" @click=${() => this.dialog.close()}>${possible ? 'Cancel' : 'Close'}</button>
          ${possible ? html`<button class="primary" aria-disabled=${this.sending}>${verb}</button>` : nothing}
        </div>
      </form>`, this.dialog);
  }
}

/**
 * @param {string} label
 * @param {string} about tells a screen reader which of the equal buttons this is
 * @param {() => Form} form
 */
export const formButton = (label, about, form) => (store.blocked?.has(label) ? nothing
  : html`<button type="button" aria-haspopup="dialog" aria-description=${about || nothing}
    @click=${() => new FormDialog(label, form()).show()}>${label}</button>`);

/** With a token, the node takes the token's name as the author. */
const signature = () => html`<label>Reason <input name="reason" maxlength=${MAX_REASON} autocomplete="off"></label>
  ${store.access?.token ? nothing : html`<label>Your name <input name="author" maxlength=${MAX_AUTHOR} .value=${author} autocomplete="off"></label>`}`;

/**
 * Returns the buttons of an open incident, if the token may use them.
 * @param {Incident} incident
 * @param {Incident[]} folded under it
 */
export function incidentActions(incident, folded = []) {
  if (incident.outcome || !mayAct() || (incident.subject.kind === 'node' && !ownsCluster())) return nothing;
  const scopes = scopesOf(incident);
  const about = `${incident.thing.kind} ${incident.thing.name}`;
  return html`<div class="actions incident-actions">
    ${scopes.length ? formButton('Silence…', about, () => silenceForm(scopes)) : nothing}
    ${formButton('Dismiss…', about, () => dismissForm(incident, folded))}
  </div>`;
}

export const newSilenceButton = () => formButton('New silence…', '', () => silenceForm([]));

/** @param {Silence} silence */
export const endSilenceButton = (silence) => formButton('End…', scopeWords(silence), () => ({
  title: `End the silence of ${scopeWords(silence)}?`,
  verb: 'End silence',
  content: html`<p>Whatever is still wrong is reported at once. ${silence.schedule ? 'The silence returns with its next window.' : ''}</p>`,
  send: (_, ns) => request('v1/silences', { method: 'DELETE', query: { ns, match: silence.match, name: silence.name } }),
  done: 'The silence has ended.',
  removes: true,
}));

/** @param {Silence} silence one that recurs, or has not begun */
export const removePlanButton = ({ match, name, from, schedule }) => formButton('Remove…', scopeWords({ match, name }), () => ({
  title: `Remove the planned silence of ${scopeWords({ match, name })}?`,
  verb: 'Remove',
  content: html`<p>${schedule ? 'It ends if it is in force, and does not return.' : 'It will not begin.'}</p>`,
  send: (_, ns) => request('v1/silences', { method: 'DELETE', query: { ns, match, name, ...(schedule ? { schedule } : { from }) } }),
  done: 'The planned silence was removed.',
  removes: true,
}));

/**
 * Returns the silences that would cover an incident or some of its failures, that of the subject first.
 * @param {Incident} incident
 * @returns {Offer[]}
 */
function scopesOf(incident) {
  const { subject, thing, service, machines = [], tags = [], failures = [], unlisted, healthy, wanted } = incident;
  const { kind, name } = subject;
  if (thing.kind === 'mail') return scopesOfMail(incident);
  if (kind === 'namespace') return [];
  if (thing.kind === 'client') return failures.flatMap(({ host }) => (host ? { match: 'machine', name: host, partial: host !== thing.name } : []));

  const own = OWN_MATCHES[kind] ?? 'any';
  const lacking = failures.filter(({ back_at: back }) => !back);
  const explained = lacking.length > 0 && !unlisted && healthy + lacking.length >= wanted;
  /** @type {(match: Scope['match'], ofIncident: (string | undefined)[], namesOf: (failure: Failure) => (string | undefined)[]) => Offer[]} */
  const offers = (match, ofIncident, namesOf) => [...new Set([...failures.flatMap(namesOf), ...ofIncident])].flatMap((other) => {
    if (!other || (match === own && other === name) || (match === 'id' && kind === 'machine' && other === `agent:${name}`)) return [];
    const covers = (match === 'service' && other === service) || (explained && lacking.every((failure) => namesOf(failure).includes(other)));
    return { match, name: other, partial: !covers };
  });
  return [
    { match: own, name: kind === 'lock' ? thing.name : name, label: `the ${thing.kind} ${thing.name}` },
    ...offers('machine', machines, (failure) => [failure.machine]),
    ...offers('service', [service], (failure) => [failure.service]),
    ...offers('id', [], (failure) => [failure.id]),
    ...offers('tag', tags, (failure) => failure.tags ?? []),
  ];
}

/**
 * Is scopesOf for mail: the only mailbox or else the fleet first.
 * @param {Incident} incident
 * @returns {Offer[]}
 */
function scopesOfMail({ subject: { name }, service, mailboxes = [] }) {
  /** @type {Offer} */
  const fleet = service ? { match: 'service', name: service } : { match: 'any', name, label: `the mail for ${name}` };
  /** @type {Offer[]} */
  const ids = mailboxes.slice(0, MAX_OFFERED_MAILBOXES).map(({ id }) => ({ match: 'id', name: id, partial: mailboxes.length > 1 }));
  return ids.length === 1 ? [...ids, fleet] : [fleet, ...ids];
}

/**
 * @param {Offer[]} scopes to choose from; without any, the user enters one
 * @returns {Form}
 */
function silenceForm(scopes) {
  const zone = usesUTC() ? 'UTC' : Intl.DateTimeFormat().resolvedOptions().timeZone;
  const what = scopes.length
    ? html`<label>Silence <select name="scope">${scopes.map((scope, index) =>
      html`<option value=${index}>${scope.partial ? 'in part: ' : ''}${scope.label ?? scopeWords(scope)}</option>`)}</select></label>`
    : html`<label>Silence <select name="match">${Object.entries(MATCH_NAMES).map(([match, words]) => html`<option value=${match}>${words}</option>`)}</select></label>
      <label>Name <input name="name" required autocomplete="off" autocapitalize="off" spellcheck="false"></label>
      <p class="soft">It starts now, unless you give a start or a cron schedule, in ${zone}.</p>
      <label>Start <input name="start" type="datetime-local"></label>
      <label>Schedule <input name="schedule" placeholder="0 2 * * sun" autocomplete="off" autocapitalize="off" spellcheck="false"></label>`;
  return {
    title: 'Silence alerts',
    verb: 'Silence',
    content: html`<p>Incidents stay on this page, but nobody is notified. Whatever is still wrong when the silence ends is reported then.</p>
      ${what}
      <label>For <select name="duration">
        ${DURATIONS_MS.map((ms) => html`<option value=${ms} ?selected=${ms === DEFAULT_DURATION_MS}>${formatDuration(ms)}</option>`)}
      </select></label>
      ${signature()}`,
    send: ({ scope, duration, start, schedule, reason, author, ...entered }, ns) => {
      const { match, name } = scopes[Number(scope)] ?? entered;
      // A time that the zone skips goes as it is, and the node refuses it.
      const plan = { ...(start && { from: new Date(parseMinute(start, now())).toJSON() ?? start }), ...(schedule && { schedule, tz: zone }) };
      return request('v1/silences', { method: 'POST', query: { ns }, body: { match, name, ...plan, for_ms: Number(duration), reason, author } });
    },
    done: scopes.length ? 'The silence is in force.' : 'The silence is set.',
  };
}

/**
 * @param {Incident} incident
 * @param {Incident[]} folded
 * @returns {Form}
 */
function dismissForm(incident, folded) {
  return {
    title: `Dismiss the incident of ${statement(incident).title || incident.thing.kind}?`,
    verb: 'Dismiss',
    content: html`<p>The incident ends for good, although nothing has recovered. A new failure opens a new one. For a pause, silence it instead.</p>
      ${signature()}
      ${folded.length ? html`<label><input type="checkbox" name="all"> Also dismiss the ${formatCount(folded.length, 'incident')} that its death has caused</label>` : nothing}`,
    send: async ({ all, ...body }, ns) => {
      for (const each of [incident.id, ...(all ? folded.map((other) => other.id) : [])]) {
        await request(`v1/incidents/${each}/dismiss`, { method: 'POST', query: { ns }, body });
      }
    },
    done: 'The incident was dismissed.',
    removes: true,
  };
}
