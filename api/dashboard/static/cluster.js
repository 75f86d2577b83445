// The view of the cluster: its nodes as Raft and gossip see them, and its holds.

import { UNKNOWN_MS, poll, request } from './api.js';
import {
  Reading, addSample, errorSentence, forbiddenView, outdatedNote, refusalOf, sampleStrip, stateIcon, viewHead, waitingView,
} from './parts.js';
import { may, store } from './store.js';
import { html, nothing, redrawAndFocus, repeat } from './ui.js';
import { formatCount, formatDuration, formatNumber, joinWords, shortHoldReason } from './words.js';

/** @typedef {import('./wire.js').Cluster} Cluster */
/** @typedef {import('./wire.js').ClusterNode} ClusterNode */
/** @typedef {import('./wire.js').Hold} Hold */

/** A node that has not answered the leader for this long counts as missing. */
const MISSING_AFTER_MS = 2000;

/** @type {Record<string, [icon: string, words: string, detail: string]>} */
const GOSSIP_OPINIONS = {
  alive: ['alive', 'alive', ''],
  suspect: ['unknown', 'suspects it', 'may be gone'],
  dead: ['expired', 'gone', 'does not respond'],
  left: ['left', 'left', 'by itself'],
};

/**
 * openCluster opens the view of the cluster.
 * @param {import('./router.js').Route} _route
 * @param {AbortSignal} signal
 */
export function openCluster(_route, signal) {
  const view = new ClusterView(signal);
  poll(signal, 2000, () => view.read());
  return () => view.render();
}

class ClusterView {
  /** @type {Reading<Cluster>} */
  cluster = new Reading();
  /** @type {Map<string, number[]>} The ages of each node's last contact, as this view saw them. */
  contacts = new Map();
  /** The key of the hold whose release waits for a confirmation. */
  confirming = '';
  outcome = '';

  /** @param {AbortSignal} signal */
  constructor(signal) {
    this.signal = signal;
  }

  async read() {
    if (!may('cluster:read')) return;
    const cluster = await this.cluster.update(request('v1/cluster', { signal: this.signal }));
    if (!cluster) return;
    if (!cluster.protection.holds?.some((hold) => holdKey(hold) === this.confirming)) this.confirming = '';
    this.contacts = new Map(cluster.nodes.map(({ id }) => [id, this.contacts.get(id) ?? []]));
    if (!answeringLeader(cluster)) return;
    for (const node of cluster.nodes) addSample(this.contacts.get(node.id) ?? [], node.last_contact_ms);
  }

  /**
   * @param {Hold} hold
   * @param {boolean} asking whether the question is shown
   */
  askToRelease(hold, asking) {
    this.confirming = asking ? holdKey(hold) : '';
    this.outcome = '';
    redrawAndFocus(`[data-hold="${CSS.escape(holdKey(hold))}"] ${asking ? '.opened button:last-child' : 'button'}`);
  }

  /** @param {Hold} hold */
  async release(hold) {
    this.askToRelease(hold, false);
    const error = await refusalOf(request('v1/cluster/release', { method: 'POST', query: { ns: hold.ns, service: hold.service } }));
    if (error?.blocked) (store.blocked ??= new Set()).add('release');
    this.outcome = error
      ? `The release was not confirmed. ${errorSentence(error)}`
      : `The hold of ${holdScope(hold)} has ended. Its leases expire unless they are renewed.`;
    redrawAndFocus('.holds .outcome');
  }

  render() {
    if (!may('cluster:read')) return forbiddenView('This token may not see the cluster', 'operator or admin');
    const { value: cluster, error } = this.cluster;
    if (!cluster) return waitingView('Cluster', error);
    const nodes = [...cluster.nodes].sort((a, b) => a.id.localeCompare(b.id, 'en', { numeric: true }));
    const holds = cluster.protection.holds ?? [];
    const head = error
      ? viewHead(`${cluster.leader || 'No node'} led when last seen`, 'The table shows the last response that this page got.')
      : viewHead(clusterTitle(cluster, nodes), `${majoritySentence(cluster)} ${positionSentences(cluster)}`);
    const columns = ['Node', 'Last contact with the leader, since you opened this page', 'Log', 'Raft says', 'Gossip says', 'Reached at'];
    return html`${head} ${outdatedNote(error)}
      <table class="nodes" aria-label="Nodes">
        <thead><tr>${columns.map((name) => html`<th scope="col">${name}</th>`)}</tr></thead>
        ${nodes.map((node) => nodeRows(node, cluster, this.contacts.get(node.id) ?? []))}
      </table>
      <div class="holds">
        ${holds.length ? repeat(holds, holdKey, (/** @type {Hold} */ hold) => this.renderHold(hold)) : noHolds()}
        <p class="outcome" role="status" tabindex="-1">${this.outcome}</p>
      </div>`;
  }

  /** @param {Hold} hold */
  renderHold(hold) {
    const asking = this.confirming === holdKey(hold);
    const past = hold.held === 1 ? 'is past its TTL but has' : 'are past their TTL but have';
    const ends = hold.ends_ms ? `ends in ${formatDuration(hold.ends_ms)} at the latest` : 'is ending';
    const button = html`<button aria-expanded=${asking} @click=${() => this.askToRelease(hold, !asking)}>Let them expire now…</button>`;
    const question = html`<div class="opened" @keydown=${(/** @type {KeyboardEvent} */ press) => press.key === 'Escape' && this.askToRelease(hold, false)}>
      <p id="release-question">
        <b>Are they really gone?</b> All held leases of ${holdScope(hold)} expire within a second unless they are renewed, and
        none is held again for as long as a hold may last.
      </p>
      <div class="actions view-actions">
        <button class="primary" @click=${() => this.release(hold)}>Yes, let them expire</button>
        <button aria-describedby="release-question" @click=${() => this.askToRelease(hold, false)}>Keep holding</button>
      </div>
    </div>`;
    return html`<section class="hold" data-hold=${holdKey(hold)}>
      <h2>${stateIcon('held')} Held</h2>
      <div>
        <p class="hold-reason">${formatCount(hold.held, 'lease')} of ${holdScope(hold)} ${past} not expired: ${shortHoldReason(hold.reason)}.</p>
        <p class="soft">The hold has lasted ${formatDuration(hold.since_ms)} and ${ends}.</p>
      </div>
      ${mayRelease() && hold.ends_ms && !store.blocked?.has('release') ? button : nothing} ${asking ? question : nothing}
    </section>`;
  }
}

/** mayRelease reports whether the token may end holds. That takes the right to every id. */
function mayRelease() {
  const ids = store.access?.token?.ids ?? [];
  return may('hold:release') && (ids.length === 0 || ids.includes('*'));
}

/** @param {Hold} hold */
function holdKey({ ns, service }) {
  return `${ns}/${service ?? ''}`;
}

/** @param {Hold} hold */
function holdScope({ ns, service }) {
  if (!service) return `the namespace ${ns}`;
  return ns === store.ns ? service : `${service} in the namespace ${ns}`;
}

function noHolds() {
  return html`<section class="hold">
    <h2>Holds</h2>
    <div>
      <p class="hold-reason">No lease is held.</p>
      <p class="soft">With the setting <code>protection</code>, leases are held past their TTL when too many fall silent at once.</p>
    </div>
  </section>`;
}

/** @param {ClusterNode} node */
function isHeard(node) {
  return node.last_contact_ms < MISSING_AFTER_MS;
}

/**
 * answeringLeader returns the leader if the status is its own. No other node knows the contacts.
 * @param {Cluster} cluster
 */
function answeringLeader(cluster) {
  return cluster.nodes.find((node) => node.id === cluster.leader && isHeard(node));
}

/**
 * nodesThat names a few nodes, or counts many, before the form of a verb that fits.
 * @param {ClusterNode[]} nodes
 * @param {string} singular
 * @param {string} plural
 */
function nodesThat(nodes, singular, plural) {
  if (nodes.length === 0) return '';
  const subject = nodes.length > 4 ? `${nodes.length} nodes` : joinWords(nodes.map((node) => node.id), 'and');
  return `${subject} ${nodes.length === 1 ? singular : plural}`;
}

/**
 * @param {Cluster} cluster
 * @param {ClusterNode[]} nodes in the order of the table
 */
function clusterTitle(cluster, nodes) {
  if (!cluster.leader) return 'No node leads';
  if (!answeringLeader(cluster)) return `${cluster.leader} led, but does not respond`;
  const others = nodes.filter((node) => node.id !== cluster.leader);
  if (others.length === 0) return `${cluster.leader} leads alone`;
  const following = nodesThat(others.filter(isHeard), 'follows', 'follow');
  const missing = nodesThat(others.filter((node) => !isHeard(node)), 'is missing', 'are missing');
  return [`${cluster.leader} leads`, following, missing].filter(Boolean).join(', ');
}

/**
 * majoritySentence says how many more voters may fail.
 * @param {Cluster} cluster
 */
function majoritySentence(cluster) {
  const voters = cluster.nodes.filter((node) => node.role === 'leader' || node.role === 'voter');
  const majority = Math.floor(voters.length / 2) + 1;
  if (voters.length === 0) return 'This node has not bootstrapped or joined a cluster yet.';
  if (!answeringLeader(cluster)) {
    const found = voters.filter((node) => node.gossip === 'alive').length;
    return `A leader needs ${majority} of ${formatCount(voters.length, 'voter')}, and gossip finds ${found}. Without a leader, no lease begins or expires.`;
  }
  if (voters.length === 1) return 'It is the only voter, so it must not fail.';
  const heard = voters.filter(isHeard).length;
  const spare = Math.max(0, heard - majority);
  if (heard < voters.length) return `The leader hears ${spell(heard)} of ${spell(voters.length)} voters, so ${spare ? spell(spare) : 'no'} more may fail.`;
  const vote = heard > 2 && heard === cluster.nodes.length ? `All ${spell(heard)} vote` : `There are ${spell(heard)} voters`;
  return `${vote}, so ${spell(spare)} may fail.`;
}

/** @param {number} count of voters */
function spell(count) {
  return ['none', 'one', 'two', 'three', 'four', 'five'][count] ?? String(count);
}

/** @param {Cluster} cluster */
function positionSentences({ term, revision }) {
  const age = store.stalenessMs < UNKNOWN_MS ? `at most ${formatDuration(store.stalenessMs)} old` : 'of unknown age';
  return `Term ${formatNumber(term)}, revision ${revision}. You read from ${store.nodeId}, whose view is ${age}.`;
}

/**
 * @param {ClusterNode} node
 * @param {Cluster} cluster
 * @param {number[]} contacts
 */
function nodeRows(node, cluster, contacts) {
  const leader = answeringLeader(cluster);
  const late = contacts.filter((age) => age > 100).length;
  const description = `${late} of ${formatCount(contacts.length, 'sample')} above 100 ms`;
  const strip = sampleStrip(contacts, { rule: 100, ruleLabel: '100 ms', alarm: MISSING_AFTER_MS, description });
  return html`<tbody>
    <tr>
      <th scope="row"><b>${node.id}</b> <small>${node.id === store.nodeId ? 'you read here' : ''}</small></th>
      <td class="node-contact" data-label="Last contact with the leader">${node === leader ? html`<small>is the leader; the others are timed by it</small>` : strip}</td>
      <td data-label="Log">${logCell(node, leader)}</td>
      <td data-label="Raft says">${raftCell(node, cluster)}</td>
      <td data-label="Gossip says">${opinion(...(GOSSIP_OPINIONS[node.gossip] ?? ['unknown', node.gossip, '']))}</td>
      <td data-label="Reached at">${node.http_addr || 'not known'} <small>${node.version && `version ${node.version}`}</small></td>
    </tr>
    ${nodeAdvice(node, Boolean(leader)).map(
      ([finding, advice]) => html`<tr class="node-advice"><td colspan="6"><b>${finding}</b> ${advice}</td></tr>`,
    )}
  </tbody>`;
}

/**
 * @param {string} icon
 * @param {string} words
 * @param {string} detail
 */
function opinion(icon, words, detail) {
  return html`<div class="opinion">${stateIcon(icon)}<b>${words}</b> <small>${detail}</small></div>`;
}

/**
 * @param {ClusterNode} node
 * @param {ClusterNode | undefined} leader
 */
function logCell(node, leader) {
  if (!node.applied) return html`<b>not known</b>`;
  const lag = leader ? `${formatNumber(Math.max(0, leader.applied - node.applied))} behind` : 'lag not known';
  const staleness = node.staleness_ms ?? UNKNOWN_MS;
  return html`<b>${node === leader ? 'newest' : lag}</b> <small>entry ${formatNumber(node.applied)}</small>
    <small>${staleness < UNKNOWN_MS ? `view ${formatDuration(staleness)} old` : ''}</small>`;
}

/**
 * @param {ClusterNode} node
 * @param {Cluster} cluster
 */
function raftCell(node, cluster) {
  const leader = answeringLeader(cluster);
  if (node === leader) return opinion('leader', 'leads', `term ${formatNumber(cluster.term)}`);
  if (!leader) return isHeard(node) ? opinion('alive', 'waits', 'for a leader') : opinion('unknown', 'not known', 'without a leader');
  const heard = node.last_contact_ms < UNKNOWN_MS ? `heard ${formatDuration(node.last_contact_ms)} ago` : `not heard by ${leader.id}`;
  if (!isHeard(node)) return opinion('expired', 'missing', heard);
  if (node.role === 'joining') return opinion('alive', 'joins', heard);
  return opinion('alive', node.role === 'edge' ? 'follows, no vote' : 'follows', heard);
}

/**
 * nodeAdvice returns what is wrong with a node, as pairs of a finding and what to do.
 * @param {ClusterNode} node
 * @param {boolean} contactIsKnown
 */
function nodeAdvice(node, contactIsKnown) {
  const advice = [];
  const gossipHears = node.gossip === 'alive';
  if (contactIsKnown && isHeard(node) && !gossipHears) {
    advice.push([
      `Raft still hears ${node.id}, gossip does not.`,
      `Raft decides who leads and which leases expire; gossip only finds nodes. If this lasts longer than a minute, check that UDP reaches ${node.gossip_addr || 'its gossip port'}.`,
    ]);
  } else if (contactIsKnown && !isHeard(node) && gossipHears) {
    advice.push([
      `Raft does not hear ${node.id}, but gossip takes it for alive.`,
      `Gossip needs some seconds to notice a failure. If this lasts longer than a minute, check that TCP reaches ${node.raft_addr}.`,
    ]);
  } else if (contactIsKnown && !isHeard(node)) {
    advice.push([`Neither Raft nor gossip hears ${node.id}.`, 'Start it again, and it catches up by itself.']);
  }
  if (node.blocks_mail) advice.push([`Messages are refused: ${node.id} has no space for more.`, 'The incident about space, or rollcall doctor, names the cause and the cure.']);
  if (node.disk_full) advice.push([`The disk of ${node.id} is almost full.`, 'Free some space on it.']);
  if (node.disk_slow) advice.push([`The disk of ${node.id} is slow.`, 'Writes take more than 200 ms. Check what else uses it.']);
  return advice;
}
