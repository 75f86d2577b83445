// A real agent for the tests and the pictures.

import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { findFreeAddress, scratch, startCommand } from './nodes.js';

/**
 * Starts the agent of a machine. It ends with this process at the latest.
 * @param {import('./nodes.js').RollcallNode} node
 * @param {string} machine
 * @param {object} definitions the content of its service file
 * @param {string[]} flags
 */
export async function startAgent(node, machine, definitions, ...flags) {
  const home = mkdtempSync(join(scratch, 'agent-'));
  const file = join(home, 'services.json');
  writeFileSync(file, JSON.stringify(definitions));

  const address = await findFreeAddress();
  const places = [`--addr=${node.url}`, `--services=${file}`, `--data-dir=${join(home, 'data')}`, `--consul-addr=${address}`];
  const process = startCommand('agent', `--node=${machine}`, ...places, ...flags);
  return { process, url: `http://${address}` };
}
