// Incidents in words. The node says what is wrong; these functions only arrange its sentences.

import { shortenNames } from './names.js';
import { tense } from './store.js';
import { capitalize, formatMoment, pastTense, quote } from './words.js';

/** @import { Failure, Incident } from './incident.js' */
/** @import { ThingRef } from './thing.js' */
/** @typedef {{incident: Incident, folded: Incident[]}} Group folded has the incidents that a dead machine explains */

/** A longer name would push the verb off a phone's screen. */
const MAX_NAME = 32;

/** @param {string} name */
export const shortName = (name) => shortenNames([name], MAX_NAME).get(name) ?? name;

/**
 * Tells whether an incident is open only because its thing has not been healthy for long enough.
 * @param {Incident} incident
 */
export const isHealthyAgain = ({ thing }) => thing.state === 'recovering' || thing.state === 'flapping';

/** @param {Incident} incident */
const isCriticalNow = (incident) => incident.severity === 'critical' && !isHealthyAgain(incident);

/**
 * Tells whether a thing's failure is critical, or will be after the grace.
 * @param {Incident} incident
 */
export function isGrave(incident) {
  const { thing, severity, healthy, source } = incident;
  if (isHealthyAgain(incident)) return false;
  return severity === 'critical' || (!healthy && !source && thing.kind !== 'lock' && thing.kind !== 'client');
}

/**
 * Splits a summary into its title, such as "service web", what follows that, such as "is down", and the details.
 * @param {Incident} incident
 */
export function statement({ thing: { name }, summary, outcome }) {
  // A name may have a colon itself, so the details are sought only after it.
  const at = summary.indexOf(` ${name} `);
  const [title, said] = at < 0 ? ['', summary] : [`${summary.slice(0, at)} ${shortName(name)}`, summary.slice(at + name.length + 2)];
  if (outcome) return { title, predicate: said.replace(/ after \S+$/, ''), details: '' }; // The page formats the duration.

  const [predicate, ...details] = said.split(': ');
  return { title, predicate: tense(predicate), details: details.join(': ') };
}

/**
 * Returns "Machine db1 is dead".
 * @param {Incident} incident
 */
export function shortSentence(incident) {
  const { title, predicate } = statement(incident);
  return capitalize(`${title} ${predicate}`.trim());
}

/** @param {Failure} failure */
export const isOver = (failure) => Boolean(failure.back_at || failure.passes_again);

/** The second form is in the records of older nodes. */
const UNHEALTHY = / is unhealthy| has a critical check/;

/**
 * Splits the text of a failure into who has failed, and the words that follow. Those lack the service and the lock,
 * have their time in the chosen zone, and quote the client.
 * @param {Failure} failure
 * @param {ThingRef} thing of its incident
 */
export function failureWords(failure, thing) {
  const { id, service, text, at, result } = failure;
  const back = isOver(failure);
  const who = text.startsWith(`${id} `) ? id : /^\S+( on)? \S+/.exec(text)?.[0] ?? ''; // such as "machine db1" or "contender on web-1"
  const rest = text.slice(who.length).replace(` (lock ${thing.name})`, '');
  const [words, ...quoted] = rest.split(/(?<!keeps restarting|is late): /);
  const bare = words.replace(` (${service})`, '').replace(` (${service}, `, ' (');
  const said = back ? pastTense(bare.replace(UNHEALTHY, ' is unhealthy')) : bare;
  if (result === 'missed' || result === 'hung') return { who, words: said }; // It names a time of the run, in the job's zone.

  const utc = `${new Date(at).toISOString().slice(0, 19).replace('T', ' ')} UTC`;
  const dated = said.includes(utc) ? said.replace(utc, formatMoment(at)) : `${said.replace(UNHEALTHY, ' has been unhealthy')} ${back ? 'from' : 'since'} ${formatMoment(at)}`;
  return { who, words: quoted.length ? `${dated}: ${quote(quoted.join(': '))}` : dated };
}

/**
 * Puts an incident under that of a dead machine if nothing else has failed in it. Critical groups come first:
 * the node ranks them equal to the warnings that will be critical after their grace.
 * @param {Incident[]} incidents open ones, the gravest first
 * @returns {Group[]}
 */
export function foldIncidents(incidents) {
  /** @type {Map<string | undefined, Group>} */
  const deadMachines = new Map();
  /** @type {Group[]} */
  const groups = [];
  for (const incident of incidents) {
    const failures = incident.failures?.filter(({ back_at: back }) => !back) ?? [];
    const explained = !incident.unlisted && failures.every((failure) => failure.with_machine && failure.machine === failures[0].machine);
    const machine = explained && incident.cause !== 'overflow' && deadMachines.get(failures[0]?.machine);
    if (machine) {
      machine.folded.push(incident);
      continue;
    }
    const group = { incident, folded: [] };
    groups.push(group);
    if (incident.thing.kind === 'machine' && !incident.healthy) deadMachines.set(incident.thing.name, group);
  }

  /** @param {Group} group */
  const isUrgent = ({ incident, folded }) => !incident.silenced && [incident, ...folded].some(isCriticalNow);
  return [...groups.filter(isUrgent), ...groups.filter((group) => !isUrgent(group))];
}

/**
 * Returns the two parts of the node's verdict, for the headline and the tab's title.
 * @param {import('./health.js').Overview['verdict']} verdict
 */
export function verdictWords({ headline, details, name = '' }) {
  return [headline.replace(name, () => shortName(name)), details ? `; ${details}` : ''];
}
