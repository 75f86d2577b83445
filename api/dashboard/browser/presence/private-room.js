// Bob's page asks for Ann's private room by every documented route and session op, with his own ticket.
// A new route or op that takes arguments fails here until it has an entry.

import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { parse } from 'yaml';
import { eventually } from '../nodes.js';
import { ANN, BOB, PRIVATE_ROOM as service } from './chat.js';

/** @typedef {import('./chat.js').Chat} Chat */
/** @typedef {import('../tab.js').Tab} Tab */
/** @typedef {Awaited<ReturnType<typeof prepare>>} Targets */

/** @param {string} name */
const readDocument = (name) => readFileSync(new URL(`../../../../docs/${name}`, import.meta.url), 'utf8');

/**
 * Gives Bob more than he could know: the ids and epochs of Ann's leases.
 * @param {Chat} chat
 */
async function prepare(chat) {
  const [[device], [own], { alive, revision }] = await Promise.all([chat.devices(ANN), chat.devices(BOB), chat.read('/v1/alive', { service })]);
  const [{ id, epoch }] = alive;
  const prefix = device.id.slice(0, 8);
  return {
    ticket: await (await fetch(`${chat.url}/ticket?user=Bob`, { method: 'POST' })).text(),
    member: { id, epoch },
    device: { id: device.id, epoch: device.epoch },
    ownID: `${own.id}.guest`,
    revision,
    joins: [{ service }, { service, parent: { id: own.id, epoch: own.epoch } }, { parent: { id: device.id, epoch: device.epoch } }, { owner: ANN }],
    filters: [{}, { service }, { owner: ANN }, { prefix }, { tag: 'flag:typing' }, { service, owner: BOB }, { service: 'lobby', owner: ANN }],
    views: [
      { id },
      { id: [own.id, id] },
      { owner: [BOB, ANN] },
      { view: 'count' },
      { view: 'count', service },
      { view: 'owners', owner: ANN },
      { view: 'status', owner: ANN },
    ],
    secrets: [service, id, 'cake'],
  };
}

/**
 * Fails for a response that tells Bob about the room, or that shows a mistake of this test.
 * @param {Targets} targets
 * @param {string} request
 * @param {string} response
 */
function check({ secrets }, request, response) {
  const { code, field } = response.startsWith('{') ? JSON.parse(response) : { code: '', field: '' };
  const isRefused = ['forbidden', 'not_found'].includes(code) || ['id', 'watch'].includes(field); // or it names nothing there
  assert.ok(isRefused || code !== 'invalid_request', `${request} is malformed: ${response}`);
  for (const secret of secrets) {
    const isRepeated = isRefused && request.includes(secret);
    assert.ok(isRepeated || !response.includes(secret), `${request} reveals ${secret}: ${response}`);
  }
}

/**
 * Returns the bodies to try, by operationId.
 * @param {Targets} targets
 * @param {string} id in the path
 * @returns {Record<string, object[]>}
 */
function bodiesFor({ member, device, ownID, joins, filters, views }, id) {
  const { epoch } = id === device.id ? device : member;
  const message = [{ body: 'let me in' }];
  return {
    registerLease: id === ownID ? joins : [{}],
    registerNewLease: joins,
    registerMany: [{ leases: [{ id: ownID, service }] }, { leases: [{ id: member.id }] }, { parent: device, leases: [{ id: ownID }] }],
    patchLease: [{ epoch, merge_meta: { by: 'Bob' } }],
    heartbeat: [{ epoch, seq: 1000 }],
    heartbeats: [{ beats: [[member.epoch, 1000]] }],
    lookup: [{ ids: [member.id] }, { owners: [ANN] }],
    watchWithBody: [...filters, ...views].map((filter) => ({ ...filter, wait_ms: 0 })),
    sendToOwner: message,
    sendToService: message,
    sendMessage: message,
    ackMessages: [{ epoch, up_to: 1 }],
    nackMessages: [{ epoch, ids: [randomUUID()] }],
    requeueMessage: [{}],
    discardDeadLetters: [{ ids: [randomUUID()] }],
    keepDrain: [{}],
    dismissIncident: [{}],
    setSilence: [{ name: member.id, for_ms: 1000 }],
    declareExpectations: [{ expectations: [], prune: true }],
    reportRun: [{ start: true }],
    reportStartup: [{ stuck: true, service }, { stuck: false }],
    pauseJob: [{}],
    resumeJob: [{}],
    createPingKey: [{ jobs: ['*'] }],
    updateCatalogNode: [{ epoch }],
    relayConsulRequest: [{ method: 'GET', path: '/v1/status/leader' }],
    transferLeadership: [{}],
    raiseRules: [{}],
    restoreCluster: [{}],
    releaseHeld: [{}],
    createToken: [{ role: 'admin' }],
    setBan: [{ owner: ANN }, { owner: ANN, room: service }, { owner: BOB }],
    addTicketKey: [{ public_key: '' }],
  };
}

/**
 * Returns the queries to try on a route that has these parameters.
 * @param {Targets} targets
 * @param {string[]} names
 */
function queriesFor({ member, device, revision, filters, views }, names) {
  const past = filters.flatMap((filter) => [{ ...filter, at_revision: revision }, { ...filter, after: device.epoch - 1 }]);
  /** @type {object[]} */
  const queries = [...filters, ...(names.includes('view') ? views : []), ...past, { parent: device.id }, { epoch: member.epoch }, { evict: true }];
  queries.push({ owner: BOB, room: service });
  const fitting = queries.filter((query) => Object.keys(query).every((name) => names.includes(name)));
  return fitting
    .filter((query) => !names.includes('epoch') || Object.keys(query).length > 0) // such a route needs one
    .map((query) => new URLSearchParams({ ...query, ...(names.includes('wait_ms') ? { wait_ms: '0' } : {}) }));
}

/**
 * Returns the number of requests.
 * @param {Chat} chat
 * @param {Tab} bob
 */
export async function tryEveryRoute(chat, bob) {
  const targets = await prepare(chat);
  const { paths, components } = parse(readDocument('openapi.yaml'));
  const resolve = (/** @type {any} */ parameter) => components.parameters[parameter.$ref?.split('/').pop()] ?? parameter;
  const requests = [];
  for (const [template, item] of Object.entries(paths)) {
    if (template === '/v1/session') continue; // see tryEveryOperation
    const ids = template.includes('{') ? [service, ANN, targets.member.id, targets.device.id, targets.ownID] : [''];
    for (const [method, { operationId, parameters = [], requestBody }] of Object.entries(item).filter(([, route]) => route.operationId)) {
      const names = parameters.map(resolve).flatMap((/** @type {any} */ p) => (p.in === 'query' ? [p.name] : []));
      for (const id of ids) {
        const path = template.replace('{msg}', randomUUID()).replace(/\{\w+\}/g, encodeURIComponent(id));
        const bodies = requestBody ? (bodiesFor(targets, id)[operationId] ?? assert.fail(`add ${operationId} to bodiesFor`)) : [undefined];
        for (const query of requestBody ? [''] : queriesFor(targets, names)) {
          requests.push(...bodies.map((body) => ({ method: method.toUpperCase(), path: `${path}?${query}`, body: JSON.stringify(body) })));
        }
      }
    }
  }

  bob.expectedFailures = /status of 4/;
  bob.otherOrigins.push(chat.nodes[0].url);
  for (const request of requests) {
    const response = await eventually(async () => {
      const text = await bob.page.evaluate(
        async ({ node, ticket, method, path, body }) => {
          const headers = { Authorization: `Bearer ${ticket}`, ...(body ? { 'Content-Type': 'application/json' } : {}) };
          return (await fetch(node + path, { method, headers, body })).text();
        },
        { node: chat.nodes[0].url, ticket: targets.ticket, ...request },
      );
      assert.doesNotMatch(text, /^\{.*"code":"(rate_limited|overloaded|no_leader|too_stale)"/);
      return text;
    });
    if (request.path.startsWith('/v1/bans')) assert.match(response, /"code":"forbidden"/);
    check(targets, decodeURIComponent(`${request.method} ${request.path} ${request.body ?? ''}`), response);
  }
  return requests.length;
}

/**
 * Returns the frames to try, by op.
 * @param {Targets} targets
 * @returns {Record<string, object[]>}
 */
function framesFor(targets) {
  const { ticket, member, device, joins, filters, views } = targets;
  const bodies = bodiesFor(targets, member.id);
  const watches = [...filters, ...views].flatMap((/** @type {object} */ f) => ('view' in f ? [f] : [f, { ...f, after: device.epoch - 1 }]));
  return {
    auth: [{ ticket }],
    register: [...joins, { id: member.id }],
    registrations: bodies.registerMany,
    join: [{ service }, { owner: ANN }, { id: device.id }, { leave_on_close_ms: 0, rooms: [{ suffix: '.1', service }] }],
    heartbeat: [member, device].map((lease) => ({ ...lease, seq: 1000 })), // it would move Ann's mail to this session
    heartbeats: bodies.heartbeats,
    update: [{ ...member, merge_meta: { by: 'Bob' } }],
    leave: [member, device],
    lookup: bodies.lookup,
    list: filters,
    send: [{ service }, { to: member.id }, { to: device.id }].map((to) => ({ ...to, body: 'let me in' })),
    ack: [{ ...device, up_to: 1 }],
    nack: [{ ...device, ids: [randomUUID()] }],
    rewind: [{ id: device.id }, { id: member.id }],
    watch: [...watches, { service, view: 'people' }],
    missed: [{ id: 'any' }], // it concerns only this session's leases
    unwatch: [{ watch: 9999 }], // it can name only this session's watches
  };
}

/**
 * Returns the number of frames.
 * @param {Chat} chat
 * @param {Tab} bob
 * @param {() => Promise<void>} speak makes Ann type and send in the room, while the watches that Bob has got are open
 */
export async function tryEveryOperation(chat, bob, speak) {
  const targets = await prepare(chat);
  const table = /^\| op \| fields.*?\n\n/ms.exec(readDocument('reference/websocket.md'))?.[0] ?? '';
  const ops = [...table.matchAll(/^\| (`.*?) \|/gm)].flatMap((row) => row[1].match(/\w+/g) ?? []);
  const frames = framesFor(targets);
  assert.deepEqual(new Set(ops), new Set(Object.keys(frames)));

  const session = await bob.page.evaluateHandle(async (url) => {
    const socket = new WebSocket(url, 'rollcall.v1.json');
    const received = /** @type {string[]} */ ([]);
    socket.onmessage = ({ data }) => received.push(data);
    await new Promise((resolve) => (socket.onopen = resolve));
    return { socket, received };
  }, `wss://${chat.nodes[0].address}/v1/session`);
  const received = () => session.evaluate(({ received }) => received);

  let rid = 0;
  /** @param {object} fields */
  const call = (fields) =>
    eventually(async () => {
      await session.evaluate(({ socket }, frame) => socket.send(frame), JSON.stringify({ ...fields, rid: ++rid }));
      const response = await eventually(async () => (await received()).find((text) => JSON.parse(text).rid === rid) ?? assert.fail('no response'));
      assert.doesNotMatch(response, /"code":"(rate_limited|overloaded|no_leader|too_stale)"/);
      return response;
    });
  for (const [op, list] of Object.entries(frames)) {
    for (const fields of list) check(targets, JSON.stringify({ op, ...fields }), await call({ op, ...fields }));
  }

  await speak();
  assert.match(await call({ op: 'list', service: 'lobby' }), /ann\+chat/); // the ticket does work
  for (const push of (await received()).filter((text) => !/^(ok|error)$/.test(JSON.parse(text).op))) check(targets, 'a push', push);
  await session.evaluate(({ socket }) => socket.close());
  return rid;
}
