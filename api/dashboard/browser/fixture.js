// What the test files share: one Chromium for each file, and nodes and a tab for each test.

import { after } from 'node:test';
import { launchChromium, Tab } from './tab.js';

export const browser = await launchChromium();
after(() => browser.close());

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
