// Measures the dashboard with 5,000 leases that are renewed every 3 s: the frames of one tab,
// and the processor time that 20 tabs cost the node. It fails if a target is missed. Linux only.

import { readFileSync } from 'node:fs';
import { availableParallelism, loadavg } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { Fleet, numberIds } from './clients.js';
import { startCluster } from './nodes.js';
import { launchChromium, Tab } from './tab.js';

const LEASES = 5000;
const TABS = 20;
const SILENT = 500;
const LEAST_FRAMES_A_SECOND = 30;
const MOST_EXTRA_PERCENT = 5;
const TICK_MS = 10; // the unit of the times in /proc

const [node] = await startCluster();
const browser = await launchChromium();
const fleet = new Fleet(node);
const ids = numberIds('job', LEASES);

function readProcessorMs() {
  const fields = readFileSync(`/proc/${node.process?.pid}/stat`, 'utf8').split(') ')[1].split(' ');
  return (Number(fields[11]) + Number(fields[12])) * TICK_MS; // utime and stime
}

/** Returns the percentage of a core that the node uses during five rounds of renewals. */
async function measureNode() {
  const [usedBefore, start] = [readProcessorMs(), performance.now()];
  await sleep(15_000);
  return (100 * (readProcessorMs() - usedBefore)) / (performance.now() - start);
}

async function openOverview() {
  const tab = await Tab.create(browser, node);
  await tab.visit('#/', /^5,000 alive/);
  return tab;
}

/**
 * Counts frames while the page scrolls, so that each one has to be drawn.
 * @param {Tab} tab
 * @param {string} name
 * @param {number} durationMs
 */
async function measureFrames(tab, name, durationMs) {
  const { rate, longestMs } = await tab.page.evaluate(async (duration) => {
    const start = performance.now();
    let [frames, last, longest] = [0, start, 0];
    while (last - start < duration) {
      await new Promise((resolve) => requestAnimationFrame(resolve));
      scrollTo(0, Math.abs((++frames % 200) - 100));
      longest = Math.max(longest, performance.now() - last);
      last = performance.now();
    }
    return { rate: (1000 * frames) / (last - start), longestMs: longest };
  }, durationMs);
  report(name, `${rate.toFixed(0)} frames/s, the longest ${longestMs.toFixed(0)} ms`, rate >= LEAST_FRAMES_A_SECOND);
}

/**
 * @param {string} name
 * @param {string} figure
 */
function report(name, figure, met = true) {
  console.log(`${name.padEnd(36)}${figure}${met ? '' : '  MISSES THE TARGET'}`);
  if (!met) process.exitCode = 1;
}

console.log(`Chromium ${browser.version()} without a GPU, ${availableParallelism()} cores, load ${loadavg()[0].toFixed(1)}`);
await fleet.join(...ids);
await sleep(3000); // the node writes the registrations to its database
const alone = await measureNode();
report('node without a dashboard', `${alone.toFixed(1)} % of a core`);

const tabs = [];
while (tabs.length < TABS) tabs.push(await openOverview());
const extra = (await measureNode()) - alone;
report(`node with ${TABS} visible dashboards`, `${extra.toFixed(1)} % of a core more`, extra < MOST_EXTRA_PERCENT);

const [tab, ...others] = tabs;
await Promise.all(others.map((other) => other.close()));
await measureFrames(tab, 'one tab, all alive', 5000);
fleet.freeze(...ids.filter((_, index) => index % (LEASES / SILENT) === 0));
await sleep(3000);
await measureFrames(tab, `one tab, ${SILENT} fall silent and expire`, 9000);
await tab.expectText('h1', /^4,500 alive/);

await tab.close();
await fleet.stop();
await Promise.all([browser.close(), node.kill()]);
