// One installation with every kind of thing, whose surfaces must all tell the same story.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { test } from 'node:test';
import { openTab } from './fixture.js';
import { eventually, findFreeAddress, runCommand, scratch, startCommand, startDev } from './nodes.js';

/** The word for each thing while all is well, and after it was broken. People who leave are no trouble. */
const TABLE = [
  { kind: 'machine', name: 'db1', page: 'machines', well: 'up', broken: 'dead', trouble: true },
  { kind: 'service', name: 'postgres', page: 'service', well: 'up', broken: 'down', trouble: true },
  { kind: 'service', name: 'web', page: 'service', well: 'up', broken: 'degraded', trouble: true },
  { kind: 'instance', name: 'shipper', page: 'lease', well: 'up', broken: 'dead', trouble: true },
  { kind: 'job', name: 'report', page: 'jobs', well: 'ok', broken: 'failed', trouble: true },
  { kind: 'job', name: 'cleanup', page: 'jobs', well: 'ok', broken: 'late', trouble: true },
  { kind: 'job', name: 'pg-backup', page: 'jobs', well: 'ok', broken: 'ok', trouble: false },
  { kind: 'lock', name: 'orders/1042', page: 'locks', well: 'held', broken: 'vacant', trouble: true },
  { kind: 'device', name: 'valve-7', page: 'devices', well: 'online', broken: 'offline', trouble: true },
  { kind: 'room', name: 'org/lobby', page: 'rooms', well: 'occupied', broken: 'empty', trouble: false },
  { kind: 'person', name: 'ann', page: 'owners', well: 'online', broken: 'offline', trouble: false },
];

/**
 * Starts a chat that keeps the text of each message.
 * @param {import('node:test').TestContext} t
 */
async function startChat(t) {
  /** @type {string[]} */
  const messages = [];
  const server = createServer(async (request, response) => {
    messages.push(/** @type {{text: string}} */ (await json(request)).text);
    response.end('ok');
  });

  const address = await findFreeAddress();
  await once(server.listen(Number(address.split(':')[1]), '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return { url: `http://${address}/`, messages };
}

/** The things of the table, run by the real commands. */
class Installation {
  /** @type {import('node:child_process').ChildProcess[]} */
  #processes = [];
  #agentState = mkdtempSync(join(scratch, 'agent-'));

  /** @param {import('./nodes.js').RollcallNode} node */
  constructor(node) {
    this.node = node;
  }

  /** @param {string} line */
  run(line) {
    return runCommand(...line.split(' '), '--addr', this.node.url);
  }

  /** Starts whatever break ends. */
  async repair() {
    const agent = await findFreeAddress();
    const addr = `--addr=${this.node.url}`;
    this.#processes = [
      startCommand('agent', addr, '--node=db1', '--ttl=10s', `--consul-addr=${agent}`, `--data-dir=${this.#agentState}`),
      startCommand('lock', 'orders/1042', addr, '--ttl=10s', '--', 'cat'), // it ends with its standard input
    ];
    await eventually(async () => {
      const body = JSON.stringify({ Name: 'postgres', Port: 5432 });
      assert.ok((await fetch(`http://${agent}/v1/agent/service/register`, { method: 'PUT', body })).ok);
    });

    for (const line of [
      'register web-2 --service web --address 127.0.0.1:82 --ttl 1h',
      'register shipper --ttl 1h',
      'register valve-7 --owner valve-7 --service valves --ttl 1h',
      'ping report --service cron --ttl 1h',
      'ping cleanup --service cron --ttl 1h',
    ]) await this.run(line);

    const { epoch } = await this.node.request('PUT', '/v1/leases/tab', { owner: 'ann', ttl_ms: 3_600_000 });
    await this.node.request('PUT', '/v1/leases/member', { owner: 'ann', service: 'org/lobby', parent: { id: 'tab', epoch } });
  }

  async build() {
    await this.run('register web-1 --service web --address 127.0.0.1:81 --ttl 1h');
    await this.run('ping pg-backup --service postgres --ttl 1h');
    await this.repair();
    await this.run('expect id valve-7');
  }

  kill() {
    for (const child of this.#processes) child.kill('SIGKILL');
  }

  async break() {
    this.kill();
    for (const line of ['leave web-2 --failed', 'leave shipper --failed', 'leave valve-7 --failed', 'leave tab', 'ping cleanup --ttl 1s']) await this.run(line);
    await this.node.request('POST', '/v1/leases/report/ping?exit=2');
  }

  /**
   * Runs rollcall status, whatever its exit code is.
   * @param {string} [words]
   * @returns {Promise<{text: string, code: number}>}
   */
  status(words) {
    return this.run(words ? `status ${words}` : 'status').then((text) => ({ text, code: 0 }), ({ stdout, code }) => ({ text: stdout, code }));
  }
}

/**
 * Holds every surface against one column of the table.
 * @param {Installation} installation
 * @param {import('./tab.js').Tab} tab
 * @param {'well' | 'broken'} column
 */
async function expectStory(installation, tab, column) {
  const { node } = installation;
  const rows = TABLE.map((row) => ({ ...row, state: row[column], trouble: row.trouble && column === 'broken' }));
  /** @type {(things: {kind: string, name: string, state: string}[]) => string[]} */
  const lines = (things) => things.map(({ kind, name, state }) => `${kind} ${name} ${state}`).sort();
  const troubled = lines(rows.filter(({ trouble }) => trouble));

  await eventually(async () => {
    /** @type {import('../static/thing.js').Thing[]} */
    const things = (await node.request('GET', '/v1/things')).things;
    assert.deepEqual(lines(things), lines(rows.filter(({ state }) => state !== 'empty')));
    assert.deepEqual(lines(things.filter(({ severity, incident }) => severity && incident)), troubled);
  });

  await eventually(async () => {
    const metrics = await node.request('GET', '/metrics');
    const series = [...metrics.matchAll(/^rollcall_trouble\{kind="(.*?)",name="(.*?)".*state="(.*?)"\} 1$/gm)];
    assert.deepEqual(lines(series.map(([, kind, name, state]) => ({ kind, name, state }))), troubled);
    for (const { name, state } of rows.filter(({ kind }) => kind === 'service')) {
      assert.ok(metrics.includes(`rollcall_service_down{namespace="default",service="${name}"} ${Number(state === 'down')}\n`), name);
    }
  });

  const summary = await installation.status();
  assert.equal(summary.code, Number(troubled.length > 0), summary.text);
  for (const line of troubled) assert.ok(summary.text.replace(/ +/g, ' ').includes(line), `${line} is not in:\n${summary.text}`);

  for (const { kind, name, page, state, trouble } of rows) {
    const { text, code } = await installation.status(`${kind} ${name}`);
    assert.match(text, new RegExp(`^${kind} ${name} (is|has) ${state}\\b`));
    assert.equal(code, Number(trouble), text);

    await tab.visit(`#/${page}/${encodeURIComponent(name)}`, new RegExp(`${name} (is|has) ${state}\\b`));
  }

  await tab.visit('#/', column === 'broken' ? /db1 is dead/ : /^All is well$/);
  await tab.expectText('main', /\b2 services\b/);
}

/**
 * Waits until the chat has heard the word of a column for exactly the things that were in trouble.
 * @param {string[]} messages
 * @param {'well' | 'broken'} column
 */
function expectAlerts(messages, column) {
  return eventually(() => {
    const text = messages.join('\n');
    for (const { name, trouble, [column]: state } of TABLE) {
      // Timing decides what shares a verb: "jobs cleanup and report are ok again", or "2 jobs are ok again: cleanup, report".
      const sentence = new RegExp(`(^| )${name}( and \\S+)? (is|are|has|have) ${state}\\b`, 'm');
      const list = new RegExp(`^\\d+ \\w+ (are|have) ${state}\\b[^:\\n]*: (.*, )?${name}(,|$)`, 'm');
      assert.equal(sentence.test(text) || list.test(text), trouble, `${name} ${state}, in:\n${text}`);
    }
  });
}

test('the route, status, the metrics, the alerts and the pages have the same words for every kind', async (t) => {
  const chat = await startChat(t);
  const node = await startDev(`--notify=slack=${chat.url},group-wait=1s`, '--metrics-name-all');
  const tab = await openTab(t, node);
  const installation = new Installation(node);
  t.after(() => installation.kill());

  await installation.build();
  await expectStory(installation, tab, 'well');
  assert.deepEqual(chat.messages, []);

  await installation.break();
  await expectStory(installation, tab, 'broken');
  await expectAlerts(chat.messages, 'broken');

  await installation.repair();
  await expectStory(installation, tab, 'well');
  await expectAlerts(chat.messages, 'well');
});
