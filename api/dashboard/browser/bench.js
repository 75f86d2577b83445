// Measures the dashboard: the first overview of 300,000 leases, the processor time that 20 tabs cost
// the node, and the frames of one tab while leases die. It fails if a target is missed. Linux only.

import { readFileSync } from 'node:fs';
import { availableParallelism, loadavg } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { Fleet, numberIds } from './clients.js';
import { startCluster } from './nodes.js';
import { launchChromium, Tab } from './tab.js';
import { startUglyNode } from './ugly.js';

/** @typedef {import('./nodes.js').RollcallNode} RollcallNode */

const CROWD = 300_000;
const FIRST_VISITS = 5;
const MOST_FIRST_MS = 1000;
const MOST_FIRST_BYTES = 500_000;
const LEASES = 5000;
const TABS = 20;
const SILENT = 500;
const LEAST_FRAMES_A_SECOND = 30;
const MOST_EXTRA_PERCENT = 5;
const TICK_MS = 10; // the unit of the times in /proc

const browser = await launchChromium({ asShipped: true });

/** @param {RollcallNode} node */
function readProcessorMs(node) {
  const fields = readFileSync(`/proc/${node.process?.pid}/stat`, 'utf8').split(') ')[1].split(' ');
  return (Number(fields[11]) + Number(fields[12])) * TICK_MS; // utime and stime
}

/**
 * Returns the percentage of a core that a node uses during five rounds of renewals.
 * @param {RollcallNode} node
 */
async function measureNode(node) {
  const [usedBefore, start] = [readProcessorMs(node), performance.now()];
  await sleep(15_000);
  return (100 * (readProcessorMs(node) - usedBefore)) / (performance.now() - start);
}

/**
 * Opens the tabs, reports what they cost the node, and returns the only one that it leaves open.
 * @param {RollcallNode} node
 * @param {RegExp} headline
 */
async function measureTabs(node, headline) {
  const alone = await measureNode(node);
  report('node without a dashboard', `${alone.toFixed(1)} % of a core`);
  const tabs = [];
  while (tabs.length < TABS) {
    tabs.push(await Tab.create(browser, node));
    await tabs.at(-1)?.visit('#/', headline);
  }
  const extra = (await measureNode(node)) - alone;
  report(`node with ${TABS} visible dashboards`, `${extra.toFixed(1)} % of a core more`, extra < MOST_EXTRA_PERCENT);
  await Promise.all(tabs.slice(1).map((other) => other.close()));
  return tabs[0];
}

/**
 * Opens the overview with an empty cache. It returns when the page first named the dead services, and the bytes until then.
 * @param {RollcallNode} node
 * @param {string[]} down
 */
async function visitFirst(node, down) {
  const tab = await Tab.create(browser, node);
  await tab.page.addInitScript((names) => {
    const observer = new MutationObserver(() => {
      const text = document.querySelector('main')?.textContent ?? '';
      if (!names.every((name) => text.includes(`${name} is down`))) return;
      observer.disconnect();
      requestAnimationFrame(() => setTimeout(() => performance.mark('right'))); // after it is painted
    });
    observer.observe(document, { subtree: true, childList: true, characterData: true });
  }, down);
  await tab.page.goto(node.url);
  await tab.page.waitForFunction(() => performance.getEntriesByName('right').length && document.fonts.status === 'loaded');
  const result = await tab.page.evaluate(() => ({
    ms: performance.getEntriesByName('right')[0].startTime,
    bytes: performance.getEntries().reduce((sum, entry) => sum + (entry instanceof PerformanceResourceTiming ? entry.transferSize : 0), 0),
  }));
  await tab.close();
  return result;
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

console.log(`\nThe ugly data and ${CROWD} more leases:`);
const crowded = await startUglyNode({ neighbours: 0, crowd: CROWD });
await sleep(5000); // the node writes what it has replayed to its database
const visits = [];
while (visits.length < FIRST_VISITS) {
  visits.push(await visitFirst(crowded, crowded.facts.down));
  await sleep(3000);
}
const [times, bytes] = [visits.map(({ ms }) => Math.round(ms)), Math.max(...visits.map((visit) => visit.bytes))];
report('the overview is right after', `${times.join(', ')} ms`, Math.max(...times) < MOST_FIRST_MS);
report('with scripts and fonts it has', `${Math.round(bytes / 1000)} KB`, bytes < MOST_FIRST_BYTES);
await (await measureTabs(crowded, /is down/)).close();
await crowded.kill();

console.log(`\n${LEASES} leases that are renewed every 3 s:`);
const [node] = await startCluster();
const fleet = new Fleet(node);
const ids = numberIds('job', LEASES);
await fleet.join(...ids);
await sleep(3000); // the node writes the registrations to its database
const tab = await measureTabs(node, /^All is well/);
await measureFrames(tab, 'one tab, all alive', 5000);
fleet.freeze(...ids.filter((_, index) => index % (LEASES / SILENT) === 0));
await sleep(3000);
await measureFrames(tab, `one tab, ${SILENT} fall silent and expire`, 9000);
await tab.expectText('main', '4,500 up');

await tab.close();
await fleet.stop();
await Promise.all([browser.close(), node.kill()]);
