// Runs the code of docs/guides/presence.md against a real node with a secret.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { environment, eventually, program, RollcallNode, scratch, startCluster } from '../nodes.js';
import { ANN, BOB } from './chat.js';

const python = process.env.PYTHON ?? '/usr/bin/python3'; // the one that sees Debian's python3-jwt
const page = readFileSync(new URL('../../../../docs/guides/presence.md', import.meta.url), 'utf8');
const directory = mkdtempSync(join(scratch, 'snippets-'));
const [node] = await startCluster({ secured: true });
after(() => node.kill());

const ca = node.admin?.ca ?? '';
const variables = { ROLLCALL_ADDR: node.url, ROLLCALL_TOKEN: node.admin?.token ?? '' };
mkdirSync(join(directory, 'node_modules/@rollcall'), { recursive: true });
symlinkSync(fileURLToPath(new URL('../../../../clientsdk/js', import.meta.url)), join(directory, 'node_modules/@rollcall/client'));

/**
 * Returns the block of code that begins with a text.
 * @param {string} start
 */
function snippet(start) {
  const blocks = [...page.matchAll(/^```\w+\n(.*?)^```$/gms)].map((match) => match[1]);
  return blocks.find((block) => block.startsWith(start)) ?? assert.fail(`no block of presence.md begins with ${start}`);
}

/**
 * @param {string} name
 * @param {string} content
 */
function save(name, content) {
  writeFileSync(join(directory, name), content);
  return join(directory, name);
}

/**
 * @param {string} command
 * @param {string[]} args
 */
function run(command, ...args) {
  const env = { ...environment, ...variables, PATH: dirname(program) + delimiter + process.env.PATH };
  return execFileSync(command, args, { cwd: directory, env, encoding: 'utf8' }).trim();
}

/** @param {string} ticket of Ann, for the lobby and her friend Bob */
async function expectPermissions(ticket) {
  const asAnn = Object.assign(new RollcallNode(node.id, node.address, []), { admin: { ca, token: ticket } });
  await asAnn.request('GET', '/v1/alive?service=lobby');
  await asAnn.request('GET', `/v1/owners/${encodeURIComponent(BOB)}`);
  await asAnn.request('POST', `/v1/owners/${encodeURIComponent(BOB)}/messages`, { body: 'hello' });
  await assert.rejects(asAnn.request('GET', '/v1/alive?service=design'), /forbidden/);
}

run('sh', '-ec', snippet('(umask'));

test('Node.js signs a ticket', async () => {
  save('ticket.mjs', snippet('// ticket.mjs'));
  const call = `import { ticketFor } from './ticket.mjs'; console.log(ticketFor('${ANN}', ['lobby'], ['${BOB}']))`;
  await expectPermissions(run(process.execPath, '--input-type=module', '-e', call));
});

test('Python signs a ticket', async () => {
  save('ticket.py', snippet('# ticket.py'));
  await expectPermissions(run(python, '-c', `import ticket; print(ticket.sign_ticket('${ANN}', ['lobby'], ['${BOB}']))`));
});

test('a direct message is saved under its recipient', () => {
  const script = `
    import { connectFromEnv } from '@rollcall/client/node';

    const me = await connectFromEnv({ ns: 'chat', owner: 'cleo' });
    const localStorage = { setItem: (key, value) => console.log(key, JSON.parse(value).body) };
    const drawUnread = () => process.exit();
    ${snippet("me.on('message'")}
    await me.send({ owner: 'cleo' }, 'Hello');`;
  assert.match(run(process.execPath, save('unread.mjs', script)), /^unread cleo \S+ Hello$/);
});

test("a gateway's devices end with it", async () => {
  const { epoch } = await node.request('PUT', '/v1/leases/gateway-1?ns=chat');
  const [head, json] = snippet('POST /v1/registrations').split('\n\n');
  const [method, path] = head.split(/\s/);
  const body = JSON.parse(json);
  body.parent.epoch = epoch;
  const isOnline = async () => (await node.request('GET', `/v1/owners/${encodeURIComponent(ANN)}?ns=chat`)).online;

  assert.equal((await node.request(method, path, body)).rejected, 0);
  assert.equal(await isOnline(), true);
  await node.request('DELETE', `/v1/leases/gateway-1?ns=chat&epoch=${epoch}`);
  await eventually(async () => assert.equal(await isOnline(), false));
});

test('a kick refuses the earlier ticket, and not a later one', async () => {
  save('ticket.py', snippet('# ticket.py'));
  const sign = () => run(python, '-c', `import ticket; print(ticket.sign_ticket('josé', ['lobby'], ['${BOB}']))`);
  const earlier = sign();
  run(process.execPath, save('kick.mjs', `${snippet('import { connectFromEnv }')}await client.close();`));
  await assert.rejects(expectPermissions(earlier), /kicked/);
  await eventually(() => expectPermissions(sign()));
});
