// The cluster gets the type and the place of an exception, and only the message of a Failure. Tokens stay in the client.

import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { after, describe, test } from 'node:test';
import { inspect } from 'node:util';
import { runInNewContext } from 'node:vm';
import { connect, Failure } from '@rollcall/client';
import { connectFromEnv } from '@rollcall/client/node';
import WebSocket from 'ws';
import { becomes, client, longTTL, namespace } from './fixture.js';
import { startDev } from './nodes.js';

const node = await startDev(longTTL);
after(() => node.kill());

const secret = 'swordfish';
const forged = `failed\n    at connect (/srv/${secret}.js:1:2)\nann@https://db/${secret}.js:1:2`;

mkdirSync('node_modules/library', { recursive: true });
writeFileSync('node_modules/library/index.js', 'exports.fail = (text) => { throw new RangeError(text) }');
const library = await import('library');

class Declined extends Error {}

function raise(thrown) {
  throw thrown;
}

/** Returns the place of the line of this file that has the source of a function. */
function placeOf(work) {
  const lines = readFileSync(import.meta.filename, 'utf8').split('\n');
  return `reasons.test.js:${lines.findIndex((line) => line.includes(String(work))) + 1}`;
}

/** Returns a client, and the reasons with which the leases of its namespace end. */
async function setUp(t) {
  const me = await client(t, node.url, { ns: namespace() });
  const reasons = [];
  await new Promise((watching) => me.watch({}, ({ certificate }) => (certificate ? reasons.push(certificate.reason) : watching())));
  return { me, reasons };
}

describe('reasons', () => {
  for (const [name, work, pattern] of [
    ['a command', () => execSync(`false ${secret}`), 'Error at HERE (exit code 1)'],
    ['a file', () => readFileSync(`/${secret}`), 'Error at HERE (ENOENT)'],
    ['a URL', () => new URL(secret), 'TypeError at HERE (ERR_INVALID_URL)'],
    ['a package', () => library.fail(secret), 'RangeError at HERE'],
    ['a subclass with a cause', () => raise(new Declined(secret, { cause: new Failure(secret) })), 'Declined at HERE'],
    ['a group', () => raise(new AggregateError([new Error(secret)])), 'AggregateError at HERE'],
    ['another context', () => runInNewContext(`throw new TypeError('${secret}')`, {}, { displayErrors: false }), 'TypeError at HERE'],
    ['a message with frames', () => raise(new Error(forged)), 'Error at HERE'],
    ['a replaced message', () => raise(Object.assign(new Error(), { stack: `Error: ${forged}`, message: 'other' })), 'Error'],
    ['a name and a code with text', () => raise(Object.assign(new Error(), { name: `no ${secret}`, code: secret, stack: '' })), 'Error'],
    ['a stack of Firefox', () => raise(Object.assign(new Error(secret), { stack: `f@https://shop/app.js?key=${secret}:7:1\n` })), 'Error at app.js:7'],
    ['a string', () => raise(secret), 'a thrown string'],
    ['an object', () => raise({ message: secret, stack: forged }), 'a thrown object'],
    ['a Failure around an exception', () => raise(new Failure(new RangeError(secret))), 'RangeError at HERE'],
    ['a Failure', () => raise(new Failure('disk full', { cause: secret })), 'disk full'],
  ]) {
    const want = pattern.replace('HERE', placeOf(work));

    test(`${name} gives "${want}"`, async (t) => {
      const { me, reasons } = await setUp(t);
      const thrown = await me.lead('job', work).catch((error) => error);
      assert.match(inspect(thrown), new RegExp(secret));
      await becomes(() => reasons, [want]);

      const lease = await me.register({});
      lease.on('message', work);
      await me.send({ id: lease.id }, 1);
      await becomes(() => me.network.frames('nack')[0]?.reason, want);
      assert.match(inspect(me.errors), new RegExp(secret));
    });
  }

  test('an error as the reason of a leave', async (t) => {
    const { me, reasons } = await setUp(t);
    const fail = () => new SyntaxError(secret);
    const lease = await me.register({});
    await lease.leave({ failed: true, reason: fail() });
    await becomes(() => reasons, [`SyntaxError at ${placeOf(fail)}`]);
  });

  test('a health check keeps its message in the process', async (t) => {
    const { me, reasons } = await setUp(t);
    const health = () => raise(new EvalError(secret));
    const untilLost = ({ signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve));
    await assert.rejects(me.lead('job', untilLost, { ttl: 4000, stopMargin: 2000, health }), new RegExp(secret));
    await becomes(() => reasons, [`the health check failed: EvalError at ${placeOf(health)}`]);
  });
});

describe('credentials', () => {
  test('a printed client has no token', async (t) => {
    const me = await connectFromEnv({ addr: node.url, ns: namespace(), token: secret, owner: 'ann' });
    t.after(() => me.close());
    const objects = [me, await me.register({}), await me.join('lobby'), me.view('web')];
    assert.doesNotMatch(inspect(objects, { depth: Infinity, showHidden: true, getters: true }), new RegExp(secret));
  });

  test('a refused address is not quoted', async () => {
    for (const addr of [`ftp://ann:${secret}@n1`, `ftp://ann:${secret},x@n1`, `ftp://n1/?key=${secret}`]) {
      const isSilent = (error) => error instanceof TypeError && !error.message.includes(secret);
      await assert.rejects(connect(addr, { WebSocket }), isSilent);
      await assert.rejects(connectFromEnv({ addr }), isSilent);
    }
  });
});
