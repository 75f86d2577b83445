// The view Machines: the list, and the page of one machine with its services, checks and agent.

import { fact } from './lease-facts.js';
import { monthLink, outageStrip } from './outages.js';
import { stateIcon } from './parts.js';
import { href } from './router.js';
import { agentSnippet, credentialsNote } from './snippets.js';
import { currentTrouble } from './store.js';
import { openThingList } from './thing-list.js';
import { openThingPage, partsSection } from './thing-page.js';
import { USUAL_COLUMNS, thingLink } from './things.js';
import { html, nothing } from './ui.js';

/** @import { Route } from './router.js' */
/** @import { Check, Description } from './thing.js' */
/** @import { Columns } from './things.js' */

/** @type {Record<string, [shape: string, colour: string]>} */
const CHECK_LOOKS = { passing: ['alive', ''], warning: ['critical', 'held'], critical: ['critical', 'end'], maintenance: ['draining', ''] };

/** @type {Columns} */
const PART_COLUMNS = {
  Service: ({ kind, service }) => service && (kind === 'job' ? service : thingLink({ kind: 'service', name: service })),
  Address: ({ address }) => address && html`<code>${address}</code>`,
  ...USUAL_COLUMNS,
};

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openMachines(route, signal) {
  if (route.id) return openThingPage(route, signal, { kind: 'machine', body: (machine) => machineBody(route, machine) });

  const lead = 'A machine is a host that runs an agent. The agent registers and checks its services.';
  return openThingList(route, signal, { kind: 'machine', title: 'Machines', lead, empty: firstMachineSnippet });
}

/**
 * Opens the list of the instances that belong to no service, or have an incident of their own.
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openInstances(route, signal) {
  const lead = html`Only instances without a service, or with an incident of their own, are listed here. The others are under <a href=${href('alive')}>their services</a>.`;
  return openThingList(route, signal, { kind: 'instance', title: 'Instances', lead, columns: PART_COLUMNS });
}

function firstMachineSnippet() {
  return html`<div class="snippets wide">${agentSnippet('primary')}</div>${credentialsNote()}`;
}

/**
 * @param {Route} route
 * @param {Description} machine
 */
function machineBody(route, machine) {
  const { state, agent, checks = [], address, id } = machine;
  const dead = state === 'dead';
  const problems = agent?.problems?.map((problem) => html`<p class="end">${problem}</p>`);

  return html`${outageStrip(machine.history, monthLink(machine))}
    ${partsSection(route, machine, { title: 'Services and jobs', none: dead ? 'Nothing is known to have run on it.' : 'None is known to run here.', columns: PART_COLUMNS })}
    <div class="lease-columns">
      <section aria-label="Checks"><h2>${dead || currentTrouble() ? 'Last known checks' : 'Checks'}</h2>
        ${checks.length ? html`<ul class="runs">${checks.map((check) => checkItem(check, dead))}</ul>` : html`<p class="soft">No check is known.</p>`}
      </section>
      <section aria-label="Agent"><h2>Agent</h2>
        ${agent ? html`<dl class="facts">
          ${fact('Version', agent.version)}${fact('Address', address && html`<code>${address}</code>`)}
          ${fact('Problems', problems ?? 'none reported')}${fact('Lease', id && html`<a href=${href('lease', id)}>${id}</a>`)}
        </dl>` : html`<p class="soft">No agent is known. Start <code>rollcall agent</code> on this machine.</p>`}
      </section>
    </div>`;
}

/**
 * @param {Check} check
 * @param {boolean} dead whether its agent has stopped reporting
 */
function checkItem({ name, instance, status, output }, dead) {
  const old = dead || currentTrouble();
  const [shape, colour] = (!old && CHECK_LOOKS[status]) || ['unknown', ''];

  return html`<li>
    <b class=${colour}>${stateIcon(shape)} ${old && status !== 'unknown' ? 'was ' : ''}${status}</b>
    <span>${name} <span class="soft">of ${instance ? thingLink({ kind: 'instance', name: instance }) : 'the machine'}</span></span>
    ${output ? html`<div class="run-output" tabindex="0" role="group" aria-label="Output"><pre>${output}</pre></div>` : nothing}
  </li>`;
}
