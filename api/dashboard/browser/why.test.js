import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { register, registerAndFallSilent } from './clients.js';
import { openTab } from './fixture.js';
import { eventually, runCommand, startDev } from './nodes.js';

test('each end is explained word for word as by rollcall why', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await registerAndFallSilent(node, 'silent-1');

  const { epoch } = await register(node, 'left-1');
  for (const seq of [1, 4]) await node.request('POST', '/v1/leases/left-1/heartbeat', { epoch, seq });
  await node.request('DELETE', `/v1/leases/left-1?epoch=${epoch}`);

  await register(node, '__proto__'); // as id and as service
  await node.request('DELETE', '/v1/leases/__proto__?evict=true');

  await register(node, 'stalled-1', { ttl_ms: 1000 });
  node.process?.kill('SIGSTOP');
  await sleep(1200); // the stall of the leader
  node.process?.kill('SIGCONT');
  await eventually(async () => assert.equal((await node.request('GET', '/v1/leases/stalled-1')).state, 'expired'));

  for (const id of ['silent-1', 'left-1', '__proto__', 'stalled-1']) {
    const printed = await runCommand('why', id, `--addr=${node.url}`);
    // The last lines have what the lease had registered, and sum up the events that the page lists.
    const wanted = printed.replace(/\n +(Its (address|tags|meta)|Since) .*/g, '').replace(/\n +/g, ' ');
    await tab.visit('#/', /^Nobody is alive$/);
    await tab.row(id).click();
    assert.equal(await tab.expectText('.notice .why samp', id), wanted);
    await tab.visit(`#/lease/${id}`, new RegExp(id));
    assert.equal(await tab.expectText('.gone-head .why samp', id), wanted);
  }
});
