// The application around the guides' JavaScript blocks.
import { appendFileSync, existsSync, rmSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';

async function work(epoch, signal) {
  console.log(`working ${epoch}`);
  await setTimeout(200, null, { signal });
}

function serve(instances) {
  for (const { address, port } of instances) console.log(`${address} ${port}`);
}

function moveValve(command) {
  if (command === 'open' && existsSync('stuck')) {
    rmSync('stuck');
    throw new Error('stuck');
  }
  appendFileSync('moves', `${command}\n`);
}

const order = process.env.ORDER;

async function charge() {
  await setTimeout(600_000);
}
