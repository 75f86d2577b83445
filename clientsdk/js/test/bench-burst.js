// The rate of a burst of calls against that of the same calls in turn.
// Arguments choose among the cases and add `secured` or `three` (nodes). SCALE multiplies the calls, and ROUNDS repeats each case.
// CLIENT and ROLLCALL name another client module and program.

import { startCluster } from '../../../api/dashboard/browser/nodes.js';

const { connectFromEnv } = await import(process.env.CLIENT ?? '../dist/node.js');
const words = process.argv.slice(2);
const nodes = await startCluster({ size: words.includes('three') ? 3 : 1, secured: words.includes('secured') });
const web = { service: 'web', address: '10.0.0.9', port: 80 };
const nothing = () => {};

/** Each case has its number of calls, and makes the ith one. */
const cases = {
  lock: [300, (me) => me.lead('stock:7', nothing, { wait: 5000 })],
  locks: [1000, (me, i) => me.lead(`orders/${i}`, nothing, { wait: 5000, perRequest: true })],
  sends: [1000, (me, i, own) => me.send({ id: own.id }, i)],
  registrations: [1000, (me) => me.register(web)],
  requests: [1000, (me, i) => me.request('PUT', `/v1/leases/web-${i}`, { body: web })],
};

/** Returns the rate of the calls that succeed, and describes the run. */
async function measure(ns, [size, call], atOnce) {
  const me = await connectFromEnv({ addr: nodes.map(({ url }) => url), token: nodes[0].admin?.token, ns });
  const own = await me.register({ ...web, ttl: 3000 });
  let [served, losses, failure] = [0, 0, ''];
  own.on('lost', () => losses++);
  own.on('message', nothing);
  await me.lead('warm-up', nothing);

  const [began, cpu, calls] = [performance.now(), process.cpuUsage(), []];
  for (let i = 0; i < size * Number(process.env.SCALE ?? 1); i++) {
    calls.push(call(me, i, own).then(() => served++, ({ code }) => (failure = ` (${code})`)));
    if (!atOnce) await calls.at(-1);
    if (!atOnce && performance.now() - began > 3000) break;
  }
  await Promise.all(calls);
  const rate = (1000 * served) / (performance.now() - began);
  const { user, system } = process.cpuUsage(cpu);

  await me.close();
  const cost = ((user + system) / 1000 / calls.length).toFixed(1);
  return { rate, text: `${served} of ${calls.length}${failure}, ${Math.round(rate)}/s, ${cost} ms of CPU each${losses ? ', LOST ITS LEASE' : ''}` };
}

const chosen = Object.keys(cases).filter((name) => words.includes(name));
for (const name of chosen.length > 0 ? chosen : Object.keys(cases)) {
  for (let round = 0; round < Number(process.env.ROUNDS ?? 1); round++) {
    const [inTurn, burst] = [await measure(`${name}-turn-${round}`, cases[name], false), await measure(`${name}-burst-${round}`, cases[name], true)];
    console.log(`${name}: ${Math.round((100 * burst.rate) / inTurn.rate)} %; in turn ${inTurn.text}; at once ${burst.text}`);
  }
}
process.exit(0);
