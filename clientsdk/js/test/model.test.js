// Random calls and faults, in rounds. After each round everybody must see exactly what the applications want,
// all messages in order, and no more leaves than there were. Only the calls say what is expected.
// SEED repeats the calls and faults, but not their timing; WORLDS runs more at once.

import assert from 'node:assert/strict';
import { createHash, randomInt } from 'node:crypto';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '@rollcall/client';
import { application, Link } from './link.js';
import { eventually, startCluster } from './nodes.js';
import { thinLink } from './thin.js';

const seed = process.env.SEED ?? process.env.RAPID_SEED ?? randomInt(1e9);
const [rounds, steps] = [3, 60];
const owners = ['ann', 'cat', 'josé'];
const fragile = 'cat'; // her devices have a short TTL, so they may really expire at any time
const thin = 'phone2'; // watches a board that changes six times faster than its link can tell
const rooms = ['Büro', 'doc:1'];

/** Returns a function that picks from a list, in a sequence that depends only on the seed and the name. */
function picker(name) {
  let n = 0;
  return (list) => list[createHash('sha256').update(`${seed} ${name} ${n++}`).digest().readUInt32BE() % list.length];
}

/** A page, and what its application wants. */
class Device {
  joins = new Map(); // by room: {meta, mood, flag, sure, room, joined, cancel, lines, missed}; sure says that the cluster has the membership
  friends = {};
  idle = false;

  constructor(world, person, name) {
    const pick = picker(`${world.name} ${name}`);
    Object.assign(this, { world, person, name, link: new Link(() => pick([0, 0, 0, 5, 20, 80])) });
  }

  async start() {
    const { world, person } = this;
    const getTicket = () => world.app.ticket(person.owner, { join: person.allowed, see: ['board'], public_profile: person.profile });
    const ttl = person.owner === fragile ? 1500 : undefined;
    this.client = await connect(this.name === thin ? world.thinURLs : world.urls, { WebSocket: this.link.WebSocket, getTicket, ttl, grace: 60_000, timeout: Infinity });
    this.client.on('error', (error) => world.fail(this, error));
    this.client.follow(owners, ({ owner, status }) => (this.friends[owner] = status), { status: true });
    this.client.watchStatus((status) => (this.status = status));
    const letters = [];
    person.inboxes.push(letters);
    this.client.on('message', ({ room, body }) => room ?? letters.push(body));
    if (this.name === thin) await this.client.observe('board');
  }

  join(name) {
    if (this.joins.has(name) || !this.person.allowed.includes(name)) return;
    const join = { meta: { [this.name]: 'new' }, cancel: new AbortController(), lines: [], missed: [] };
    this.joins.set(name, join);
    join.joined = this.client.join(name, join.meta, { signal: join.cancel.signal });
    this.inRoom(name, (room) => {
      Object.assign(join, { room, sure: !this.ended });
      this.world.countLeaves(room);
      room.on('message', ({ body }) => join.lines.push(body));
      room.on('missed', ({ reason }) => join.missed.push({ reason, step: this.world.log.length }));
    });
  }

  /** Makes a call as soon as the room is there. */
  inRoom(name, call) {
    const join = this.joins.get(name);
    this.world.expect(this, join.joined.then(call).catch((error) => this.joins.get(name) === join && Promise.reject(error)));
  }

  /** Notes that the membership ends for good. */
  forget(name) {
    this.mayEnd(name);
    this.joins.delete(name);
  }

  mayEnd(name) {
    const { person, world } = this;
    if (!this.joins.has(name)) return;
    this.joins.get(name).sure = false;
    world.ends.push(`${person.owner} ${name}`);
    if (!person.devices.some((device) => device.joins.get(name)?.sure)) world.absences.push(`${person.owner} ${name}`);
  }

  mayEndAll() {
    this.ended = true;
    for (const name of rooms) this.mayEnd(name);
  }
}

/** Returns the bodies of messages that are sent without waiting. n begins with the number of the step. */
function burst({ name }, step) {
  return [0, 0.25, 0.5].map((part) => ({ sender: name, n: Number(step) + part }));
}

function assertOrdered(bodies) {
  const last = {};
  for (const { sender, n } of bodies) {
    assert(!(n <= last[sender]), `message ${n} of ${sender} came after ${last[sender]}`);
    last[sender] = n;
  }
}

/** Each action gets a device, a room, and the device's join of that room. */
const calls = {
  join: ({ device, room }) => device.join(room),
  update({ device, room, join, pick, value }) {
    if (!join) return device.join(room);
    const patch = { [device.name + pick(['', 'x'])]: pick([value, value, null]) };
    join.meta = { ...join.meta, ...patch };
    device.inRoom(room, (it) => it.update(patch));
  },
  invalid({ device, room, join, pick }) {
    const patch = pick([{ [device.name]: 7 }, { [device.name]: 'spoilt', ['k'.repeat(99)]: '' }]);
    if (join) device.inRoom(room, (it) => assert.rejects(it.update(patch), { code: 'invalid_request' }));
  },
  // One device of a person writes the shared values in each round, so that their order is certain.
  mood({ person, room, value }) {
    const { writer } = person;
    if (!writer.joins.has(room)) return writer.join(room);
    writer.joins.get(room).mood = value;
    writer.inRoom(room, (it) => it.update({ mood: value }));
  },
  status({ world, person, pick }) {
    world.expect(person.writer, person.writer.client.setStatus((person.choice = pick(['online', 'online', 'away', 'busy', 'invisible']))));
  },
  say({ world, device, room, join, value }) {
    if (!join) return device.join(room);
    const hearers = world.devices.flatMap(({ joins }) => (joins.get(room)?.room ? joins.get(room) : []));
    for (const body of burst(device, value)) {
      world.lines.push({ body, hearers, isSent: () => device.joins.get(room) === join });
      device.inRoom(room, (it) => it.send(body));
    }
  },
  write({ world, device, pick, value }) {
    const to = pick(world.people);
    for (const body of burst(device, value)) {
      to.letters.push(body.n);
      world.expect(device, device.client.send({ owner: to.owner }, body));
    }
  },
  idle: ({ device }) => device.client.setIdle((device.idle = !device.idle)),
  flag({ device, room, join }) {
    if (!join) return;
    join.flag = !join.flag;
    const ms = join.flag ? Infinity : 0;
    device.inRoom(room, (it) => it.flag('typing', ms));
  },
};

const upsets = {
  leave({ device, room, join }) {
    if (!join) return;
    device.inRoom(room, (it) => it.leave());
    device.forget(room);
    join.cancel.abort();
  },
  profile({ world, person, value }) {
    person.profile = { value };
    world.refresh(person);
  },
  exclude({ world, person, room }) {
    person.allowed = person.allowed.filter((name) => name !== room);
    for (const device of person.devices) device.forget(room);
    world.refresh(person);
  },
  // The old page's device lasts until the new page is in its rooms, so a reload is no leave.
  async reload({ world, device }) {
    await eventually(() => assert(![...world.pending].some(({ name }) => name === device.name)));
    const [old, names] = [device.client, [...device.joins.keys()]];
    await old.close();
    Object.assign(device, { joins: new Map(), idle: false });
    await device.start();
    for (const name of names) device.join(name);
    await Promise.all([...device.joins.values()].map(({ joined }) => joined));
    await world.app.end(old, world.healthy);
  },
  cut: ({ device }) => device.link.socket.cut(),
  stall({ world, device }) {
    const { socket } = device.link;
    const thaw = socket.stall();
    world.expect(device, sleep(400).then(() => (socket.abandon(), sleep(1000))).then(thaw));
  },
  tunnel({ world, device, pick }) {
    device.link.unplug();
    world.expect(device, sleep(pick([200, 1800])).then(() => (device.link.unplugged = false)));
  },
  sleep(step) {
    upsets.tunnel(step);
    step.device.mayEndAll();
    return step.world.app.end(step.device.client, step.world.healthy);
  },
  kick({ world, person }) {
    for (const device of person.devices) device.mayEndAll();
    return world.app.ban({ owner: person.owner }, world.healthy);
  },
};

/** A namespace with some people, and a witness who observes their rooms. */
class World {
  log = [];
  failures = [];
  pending = new Set();
  ends = []; // "owner room" for each end of a membership
  absences = []; // those after which no other device was surely there
  heard = []; // the leaves of each viewer
  lines = []; // the messages to rooms of this round

  constructor(name, urls) {
    Object.assign(this, { name, urls, pick: picker(name) });
    this.people = owners.map((owner) => ({ owner, allowed: rooms, choice: 'online', profile: { value: 'first' }, letters: [], inboxes: [] }));
    this.devices = this.people.flatMap((person, i) => (person.devices = ['laptop', 'phone'].map((kind) => new Device(this, person, kind + i))));
  }

  async start(node) {
    this.app = await application(node);
    this.witness = await connect(this.urls, { WebSocket: new Link().WebSocket, ns: this.app.ns });
    this.observed = await Promise.all(rooms.map((name) => this.witness.observe(name)));
    for (const room of this.observed) this.countLeaves(room);
    this.thinURLs = await Promise.all(this.urls.map(async (url) => (await thinLink(url, 400_000)).url));
    await Promise.all(this.devices.map((device) => device.start()));
    this.artist = await connect(this.urls, { WebSocket: new Link().WebSocket, ns: this.app.ns, owner: 'artist', timeout: Infinity });
    this.draw(await this.artist.join('board', {}, { people: false })).catch(({ code }) => assert.equal(code, 'closed'));
  }

  async draw(board) {
    for (let n = 0; ; n++) await Promise.all([sleep(50), board.update({ ...Array(30).fill(String(n).padEnd(500)) })]);
  }

  fail(device, error) {
    const excluded = error.code === 'forbidden' && device.person.allowed !== rooms; // a flag may hear of it before its room
    if (!excluded && !(error.code === 'kicked' && device.ended)) this.failures.push(`${device.name}: ${error.message}`);
  }

  expect(device, promise) {
    const entry = { name: device.name, after: this.log.at(-1) };
    this.pending.add(entry);
    promise.catch((error) => this.fail(device, error)).finally(() => this.pending.delete(entry));
  }

  refresh(person) {
    for (const device of person.devices) this.expect(device, device.client.refreshTicket());
  }

  countLeaves(room) {
    const heard = [];
    this.heard.push(heard);
    room.on('leave', ({ owner }) => owner === fragile || heard.push(`${owner} ${room.name}`));
  }

  async play(healthy) {
    const { pick } = this;
    this.healthy = healthy;
    for (const person of this.people) person.writer = pick(person.devices);
    for (let i = 0; i < steps; i++) {
      const [device, room, [name, action]] = [pick(this.devices), pick(rooms), pick(Object.entries(pick([calls, calls, calls, upsets])))];
      const value = String(this.log.length);
      this.log.push(`${value}: ${name} ${device.name} ${room}`);
      await action({ world: this, person: device.person, device, room, join: device.joins.get(room), pick, value });
      await sleep(pick([0, 0, 20, 100]));
    }
  }

  async settle() {
    try {
      await eventually(() => this.compare());
      assert.deepEqual(this.failures, []);
      const times = (list, leave) => list.filter((other) => other === leave).length;
      const possible = this.ends.filter((end) => this.absences.includes(end)); // they may take effect in another order
      for (const heard of this.heard) for (const leave of heard) assert(times(heard, leave) <= times(possible, leave), `a false leave: ${leave}`);
    } catch (cause) {
      throw new Error(`SEED=${seed}, ${this.name}: ${cause.message}\n${[...this.failures, ...this.log].join('\n')}`, { cause });
    }
    for (const list of [this.ends, this.absences, this.lines, ...this.heard]) list.length = 0;
    for (const person of this.people) person.allowed = rooms;
    await Promise.all(this.devices.map((device) => device.client.refreshTicket()));
    for (const device of this.devices) {
      device.ended = false;
      for (const join of device.joins.values()) Object.assign(join, { sure: true, missed: [], old: true });
    }
  }

  async compare() {
    assert.deepEqual([...this.pending], []);
    const statusOf = ({ choice, devices }) => (choice === 'online' && devices.every(({ idle }) => idle) ? 'away' : choice);
    const friends = Object.fromEntries(this.people.map((person) => [person.owner, statusOf(person).replace('invisible', 'offline')]));
    for (const { name, client, person, ...seen } of this.devices) {
      assert.deepEqual([name, client.state, seen.status, seen.friends], [name, 'connected', statusOf(person), friends]);
    }
    for (const observed of this.observed) {
      const { name } = observed;
      const newcomer = await this.witness.observe(name);
      const views = [newcomer, observed, ...this.devices.flatMap((device) => device.joins.get(name)?.room ?? [])].map((room) => room.people);
      await newcomer.leave();
      const want = this.people.flatMap((person) => {
        const { owner, profile } = person;
        const joins = person.devices.flatMap((device) => device.joins.get(name) ?? []);
        const [mood] = joins.flatMap((join) => join.mood ?? []).sort((a, b) => b - a);
        const meta = Object.fromEntries([...joins.flatMap((join) => Object.entries(join.meta)), ['mood', mood]].filter(([, value]) => value));
        const flags = joins.some(({ flag }) => flag) ? ['typing'] : [];
        return joins.length > 0 ? { name, owner, meta, flags, profile, status: statusOf(person).replace('invisible', 'online') } : [];
      });
      for (const people of views) assert.deepEqual(people.map((person) => ({ name, ...person, status: person.status })), want);
    }
    const leases = this.devices.flatMap(({ joins }) => [1, ...[...joins.values()].map(({ flag }) => (flag ? 2 : 1))]);
    assert.equal((await this.witness.list()).filter(({ owner }) => owner !== 'artist').length, leases.reduce((a, b) => a + b), 'the number of leases');
    this.compareMessages();
  }

  compareMessages() {
    for (const { letters, inboxes } of this.people) {
      assert.deepEqual(new Set(inboxes.flat().map(({ n }) => n)), new Set(letters));
      inboxes.forEach(assertOrdered);
    }
    for (const { name, joins, ended, person } of this.devices) {
      for (const join of joins.values()) {
        assertOrdered(join.lines);
        const reasons = join.missed.map(({ reason }) => reason).filter((reason) => reason !== 'rejoined' || !(ended || person.owner === fragile));
        assert.deepEqual([name, reasons], [name, join.old ? [] : ['joined']]);
        for (const { body } of this.lines.filter(({ hearers, isSent }) => hearers.includes(join) && isSent())) {
          assert(join.lines.some(({ n }) => n === body.n) || join.missed.some(({ step }) => step > body.n), `${name} has missed ${body.n}, and was not told`);
        }
      }
    }
  }
}

test(`everybody sees the desired state, and no false leave (SEED=${seed})`, async (t) => {
  const nodes = await startCluster({ size: 3, flags: ['--insecure'] });
  const urls = nodes.map(({ url }) => url);
  const worlds = Array.from({ length: process.env.WORLDS ?? 1 }, (_, i) => new World(`world ${i}`, urls));
  t.after(async () => {
    await Promise.all(worlds.flatMap(({ witness, artist, devices }) => [witness?.close(), artist?.close(), ...devices.map(({ client }) => client?.close())]));
    await Promise.all(nodes.map((node) => node.kill()));
  });
  await Promise.all(worlds.map((world) => world.start(nodes[0])));
  const pick = picker('nodes');
  for (let round = 0; round < rounds; round++) {
    const [victim, freeze] = [pick(nodes), pick([true, false])];
    const failure = sleep(pick([100, 1000])).then(async () => {
      await (freeze ? victim.process.kill('SIGSTOP') : victim.kill());
      await sleep(2000);
      await (freeze ? victim.process.kill('SIGCONT') : victim.start());
    });
    await Promise.all([failure, ...worlds.map((world) => world.play(nodes.find((node) => node !== victim)))]);
    await Promise.all(worlds.map((world) => world.settle()));
  }
});
