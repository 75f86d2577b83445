// What the test files share: one Chromium for each process, and nodes and a tab for each test.

import { readdirSync } from 'node:fs';
import { after } from 'node:test';
import { launchChromium, Tab } from './tab.js';

export const browser = await launchChromium();
after(() => browser.close());

/**
 * Runs this process's share of the test files, one test at a time. Each file in lanes/ is one process, because
 * loading Playwright and launching Chromium cost as much as a test.
 * @param {number} lane from 0
 */
export async function runLane(lane) {
  const lanes = readdirSync(new URL('lanes', import.meta.url)).filter((name) => name.endsWith('.js')).length;
  const files = readdirSync(import.meta.dirname).filter((name) => name.endsWith('.test.js'));

  // One import loads them all before a test starts. Else the hook above could close the browser between two files.
  const imports = files.filter((_, index) => index % lanes === lane).map((name) => `import "${new URL(name, import.meta.url)}";`);
  await import(`data:text/javascript,${encodeURIComponent(imports.join(''))}`);
}

/**
 * Makes a tab for the first node. When the test ends, it fails for any fault of the page, and the nodes are killed.
 * @param {import('node:test').TestContext} t
 * @param {import('./nodes.js').RollcallNode[]} nodes
 */
export async function openTab(t, ...nodes) {
  const tab = Tab.create(browser, nodes[0], { permissions: ['clipboard-read', 'clipboard-write'] });
  t.after(async () => {
    try {
      await (await tab).close();
    } finally {
      await Promise.all(nodes.map((node) => node.kill()));
    }
  });
  return tab;
}
