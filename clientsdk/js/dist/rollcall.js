// Code generated from clientsdk/js/src by make js. DO NOT EDIT.

// <stdin>
function splitAddress(fields) {
  const [, ipv6, host = ipv6, digits] = /^\s*(?:\[([^\]]+)\]|([\w.-]*)):(\d+)\s*$/.exec(String(fields.address)) ?? [];
  const port = Number(digits);
  return port > 0 && port < 65536 && port === (fields.port || port) ? { ...fields, address: host, port } : fields;
}
function lacksHost({ address, port }) {
  return Boolean(port) && /^(0\.0\.0\.0|\[?[0:]*::[0:]*\]?)?$/.test(address ?? "");
}
async function withOwnHost(fields, socket) {
  const address = await socket.localAddress();
  return address ? { ...fields, address } : fields;
}
function call(listener, value, report) {
  try {
    const result = listener(value);
    if (result instanceof Promise) result.catch(report);
  } catch (error) {
    report(error);
  }
}
var Emitter = class {
  #listeners = /* @__PURE__ */ new Map();
  #report;
  constructor(names, report) {
    for (const name of names) this.#listeners.set(name, /* @__PURE__ */ new Set());
    this.#report = report;
  }
  get [Symbol.toStringTag]() {
    return this.constructor.name;
  }
  on(name, listener) {
    const listeners = this.#listeners.get(name);
    if (!listeners) throw new TypeError(`${String(name)} is not an event: want ${[...this.#listeners.keys()].join(", ")}`);
    listeners.add(listener);
    return () => this.off(name, listener);
  }
  off(name, listener) {
    this.#listeners.get(name)?.delete(listener);
  }
  listeners(name) {
    return [...this.#listeners.get(name) ?? []];
  }
  emit(name, value) {
    for (const listener of this.listeners(name)) call(listener, value, this.#report);
  }
};
var RollcallError = class extends Error {
  name = "RollcallError";
  code;
  problem;
  constructor(code, message, options = {}) {
    super(message, options);
    this.code = code;
    this.problem = options.problem;
  }
};
function refusal(problem) {
  const message = problem.reason === "no_token" ? "this node requires a token: pass the option token or getTicket to connect, or set ROLLCALL_TOKEN for connectFromEnv" : problem.detail;
  return new RollcallError(problem.code, message, { problem });
}
function hasCode(error, ...codes) {
  return error instanceof RollcallError && codes.includes(error.code);
}
function isGone(error) {
  return hasCode(error, "lease_ended", "lease_not_found", "superseded");
}
function isTransient(error) {
  return hasCode(error, "disconnected", "no_leader", "too_stale", "overloaded", "rate_limited", "internal");
}
function isKick(error) {
  return error instanceof RollcallError && error.problem?.ban !== void 0 && !error.problem.ban.until;
}
function isOwnerFull(error) {
  return hasCode(error, "quota_exceeded") && error.message.includes("owner-leases");
}
function toError(thrown) {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}
var defaultTimeout = 3e4;
var maxDelay = 2 ** 31 - 1;
function inNewTask(f) {
  if (typeof MessageChannel === "undefined") return void setTimeout(f, 0);
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {
    port1.close();
    f();
  };
  port2.postMessage(null);
}
function after(ms, f) {
  if (ms > maxDelay) return () => void 0;
  let cancelled = false;
  const timer = setTimeout(() => {
    if (typeof document === "undefined" || !document.hidden) return f();
    inNewTask(() => cancelled || f());
  }, ms);
  return () => {
    cancelled = true;
    clearTimeout(timer);
  };
}
function within(ms, promise, late) {
  let cancel;
  const expired = new Promise((resolve) => cancel = after(ms, resolve));
  return Promise.race([promise, expired.then(late)]).finally(() => cancel());
}
function unlessAborted(promise, signal) {
  if (!signal) return promise;
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason);
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort);
    void promise.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}
function backoff(failures, max = 5e3) {
  return Math.min(max, 100 * 2 ** failures) * (0.25 + 0.75 * Math.random());
}
var Notifier = class {
  #waiters = /* @__PURE__ */ new Set();
  wait(ms = Infinity) {
    return new Promise((resolve) => {
      const wake = () => {
        cancel();
        this.#waiters.delete(wake);
        resolve();
      };
      const cancel = after(ms, wake);
      this.#waiters.add(wake);
    });
  }
  notify() {
    for (const wake of this.#waiters) wake();
  }
};
function copy(value) {
  if (Array.isArray(value)) return value.map(copy);
  if (Object.prototype.toString.call(value) !== "[object Object]") return structuredClone(value);
  return Object.fromEntries(Object.entries(value).map(([key, field]) => [key, copy(field)]));
}
var maxWatches = 100;
function tooManyWatches() {
  return new RangeError(`a client has at most ${maxWatches} rooms, follows, counts and watches: stop those that it no longer needs`);
}
var Watches = class {
  #session;
  #count = 0;
  constructor(session) {
    this.#session = session;
  }
  get free() {
    return maxWatches - this.#count;
  }
  get empty() {
    return this.#count === 0;
  }
  get full() {
    return this.free === 0;
  }
  start(view, filter, listener, options = {}) {
    if (this.#session.closed) throw this.#session.closed;
    if (this.full) throw tooManyWatches();
    this.#count++;
    const controller = new AbortController();
    const { signal } = controller;
    signal.addEventListener("abort", () => this.#count--);
    const deliver = (event) => call(listener, event, this.#session.report);
    this.#run({ ...copy(filter), view }, deliver, signal, options).catch((error) => {
      if (signal.aborted || this.#session.closed) return;
      controller.abort();
      (options.fail ?? this.#session.report)(error);
    });
    return () => controller.abort();
  }
  async #run(query, deliver, signal, { net, onCurrent, onBreak, waitsForQuota }) {
    let after2;
    let failures = 0;
    let last;
    const viewOn = (socket) => socket.lacks.has(query.view) ? "leases" : query.view;
    const attempt = (socket) => {
      const view = viewOn(socket);
      if (last && view === "leases" && viewOn(last) !== view) after2 = void 0;
      if (net && last && Date.now() - last.heardAt > this.#session.longGap) after2 = void 0;
      const current = (event) => {
        last = socket;
        onCurrent?.(socket, event);
      };
      const leases = [];
      const people = [];
      const receive = (event) => {
        if (signal.aborted) return;
        if (event.type === "snapshot") {
          leases.push(...event.leases);
          if (event.more) return;
          event = { type: "snapshot", revision: event.revision, leases: leases.splice(0) };
        } else if (event.type === "people" && event.snapshot) {
          people.push(...event.people);
          if (event.more) return;
          event = { ...event, people: people.splice(0) };
        }
        failures = 0;
        if (query.view !== "count") after2 = event.revision;
        if (event.type !== "bookmark") deliver(event);
        current(event);
      };
      const resumes = after2 !== void 0 && view !== "people";
      return socket.watch({ ...query, view, after: after2 }, receive, signal, resumes ? () => current() : void 0).catch((error) => {
        onBreak?.(error);
        if (view !== "people" || !hasCode(error, "invalid_request") || error.problem?.field !== "view") throw error;
        socket.lacks.add(view);
        return signal.aborted ? void 0 : attempt(socket);
      });
    };
    for (; ; ) {
      try {
        return await this.#session.retry(attempt, { signal });
      } catch (error) {
        if (hasCode(error, "compacted")) after2 = void 0;
        else if (!hasCode(error, "quota_exceeded") || !(last || waitsForQuota)) throw error;
        await this.#session.pause(backoff(failures++));
      }
    }
  }
};
function fits(value, bytes) {
  return typeof value === "string" && !/\p{Cs}/u.test(value) && new TextEncoder().encode(value).length <= bytes;
}
function patchMeta(meta, patch) {
  return Object.fromEntries(Object.entries({ ...meta, ...patch }).filter((pair) => pair[1] !== null));
}
function fromBase64(text) {
  return Uint8Array.from(atob(text), (byte) => byte.charCodeAt(0));
}
function uuid() {
  const digits = crypto.getRandomValues(new Uint8Array(36));
  return "xxxxxxxx-xxxx-4xxx-yxxx-xxxxxxxxxxxx".replace(/[xy]/g, (kind, i) => {
    const digit = digits[i] ?? 0;
    return (kind === "x" ? digit & 15 : digit & 3 | 8).toString(16);
  });
}
var maxOwners = 1e3;
var maxName = 128;
var maxNamed = 10;
var mergeFrom = 8;
var syncPause = 50;
var limitPause = 1e3;
var Follows = class {
  #session;
  #watches;
  #view;
  #followed = /* @__PURE__ */ new Map();
  #batches = /* @__PURE__ */ new Set();
  #due = false;
  #cancelPause;
  #atLimit = false;
  constructor(session, watches, view) {
    this.#session = session;
    this.#watches = watches;
    this.#view = view;
    for (const name of ["wake", "change"]) session.on(name, () => session.closed ? this.#cancelPause?.() : session.isOpen && this.#schedule());
  }
  add(owners, listener) {
    if (typeof owners === "string") throw new TypeError("follow takes a list of owners");
    if (this.#session.closed) throw this.#session.closed;
    const named = [...new Set(owners)];
    const wanted = named.filter(isOwner);
    const invalid = named.filter((owner) => !isOwner(owner)).map((owner) => JSON.stringify(owner));
    if (invalid.length > 0) queueMicrotask(() => this.#session.report(new RollcallError("invalid_request", `follow skips invalid owners: ${abridge(invalid)}`)));
    const added = wanted.filter((owner) => !this.#followed.has(owner) && this.#allows(owner)).length;
    if (added > 0 && this.#followed.size + added > maxOwners * (this.#batches.size + this.#watches.free)) throw tooManyWatches();
    const follower = (presence) => listener(presence);
    const entries = wanted.map((owner) => {
      const entry = this.#followed.get(owner) ?? { followers: /* @__PURE__ */ new Map() };
      this.#followed.set(owner, entry);
      entry.followers.set(follower, void 0);
      entry.refused = false;
      return entry;
    });
    queueMicrotask(() => entries.forEach((entry) => this.#tell(entry, follower)));
    this.#schedule();
    return () => {
      for (const entry of entries) entry.followers.delete(follower);
      if (this.#watches.full) this.#prune();
      this.#schedule();
    };
  }
  #allows(owner) {
    return this.#session.tickets?.mayFollow(owner) ?? true;
  }
  #tell({ followers, latest }, follower) {
    if (!latest || !followers.has(follower)) return;
    const { owner, online, last_seen, status = "online" } = latest;
    const presence = { owner, online, lastSeen: last_seen ? new Date(last_seen) : void 0 };
    if (this.#view === "status") presence.status = online ? status : "offline";
    const state = `${online} ${last_seen} ${presence.status}`;
    if (followers.get(follower) === state) return;
    followers.set(follower, state);
    call(follower, presence, this.#session.report);
  }
  #schedule() {
    this.#due = true;
    queueMicrotask(() => {
      if (!this.#due || this.#cancelPause || this.#session.closed) return;
      this.#due = false;
      this.#sync();
      this.#cancelPause = after(this.#atLimit ? limitPause : syncPause, () => {
        this.#cancelPause = void 0;
        if (this.#due || this.#atLimit) this.#schedule();
      });
    });
  }
  #sync() {
    this.#prune();
    const refused = [];
    for (const [owner, entry] of this.#followed) {
      if (this.#allows(owner)) entry.refused = false;
      else if (!entry.refused) {
        refused.push(owner);
        entry.refused = true;
        entry.latest = void 0;
        for (const follower of entry.followers.keys()) entry.followers.set(follower, void 0);
      }
    }
    for (const batch of this.#batches) {
      if (!batch.owners.every((owner) => this.#allows(owner))) this.#end(batch);
    }
    const waiting = [...this.#followed].flatMap(([owner, { batch, refused: refused2 }]) => batch || refused2 ? [] : [owner]);
    if (waiting.length > 0) waiting.push(...this.#merge(waiting.length));
    while (waiting.length > 0 && !this.#watches.full) this.#start(waiting.splice(0, maxOwners));
    const wasAtLimit = this.#atLimit;
    this.#atLimit = waiting.length > 0;
    if (this.#atLimit && !wasAtLimit) this.#session.report(tooManyWatches());
    if (refused.length > 0) this.#session.report(notAllowed(refused));
  }
  #prune() {
    for (const [owner, { followers }] of this.#followed) if (followers.size === 0) this.#followed.delete(owner);
    for (const batch of this.#batches) if (this.#ownersOf(batch).length === 0) this.#end(batch);
  }
  #merge(added) {
    const crowded = this.#batches.size >= mergeFrom;
    const bySize = [...this.#batches].map((batch) => ({ batch, owners: this.#ownersOf(batch) })).sort((a, b) => a.owners.length - b.owners.length);
    const merged = [];
    for (const { batch, owners } of bySize) {
      const total = added + merged.length;
      const needed = total > maxOwners * this.#watches.free || crowded && owners.length <= 2 * total;
      if (!needed || owners.length === maxOwners) break;
      merged.push(...owners);
      this.#end(batch);
    }
    return merged;
  }
  #start(owners) {
    const deliver = (event) => {
      for (const latest of event.owners) {
        const entry = this.#followed.get(latest.owner);
        if (entry?.batch !== batch) continue;
        entry.latest = latest;
        for (const follower of entry.followers.keys()) this.#tell(entry, follower);
      }
    };
    const fail = (error) => {
      if (this.#session.tickets && hasCode(error, "forbidden")) return this.#end(batch);
      for (const owner of this.#ownersOf(batch)) this.#followed.delete(owner);
      this.#end(batch);
      this.#session.report(error);
    };
    const entries = owners.map((owner) => this.#followed.get(owner));
    const waitsForQuota = entries.some(({ latest }) => latest);
    const batch = { owners, stop: this.#watches.start(this.#view, { owner: owners }, deliver, { fail, net: true, waitsForQuota }) };
    this.#batches.add(batch);
    for (const entry of entries) entry.batch = batch;
  }
  #end(batch) {
    for (const owner of this.#ownersOf(batch)) this.#followed.get(owner).batch = void 0;
    this.#batches.delete(batch);
    batch.stop();
  }
  #ownersOf(batch) {
    return batch.owners.filter((owner) => this.#followed.get(owner)?.batch === batch);
  }
};
function isOwner(name) {
  return fits(name, maxName) && !/^\.{0,2}$|\*$|\p{Cc}/u.test(name);
}
function abridge(owners) {
  return owners.slice(0, maxNamed).join(", ") + (owners.length > maxNamed ? ` and ${owners.length - maxNamed} more` : "");
}
function notAllowed(owners) {
  return new RollcallError("forbidden", `the ticket's claim follow lacks ${abridge(owners)}: add them to it, and call refreshTicket`);
}
var WriteTimes = class {
  #seq = 0;
  #keys;
  constructor(meta) {
    this.#keys = new Map(Object.keys(meta ?? {}).map((key) => [key, { calledAt: Date.now() }]));
  }
  date(meta, writes) {
    const [keys, now] = [new Map(this.#keys), Date.now()];
    for (const { changes, calledAt } of writes) {
      for (const [key, value] of Object.entries(changes.meta ?? {})) {
        if (value === null) keys.delete(key);
        else keys.set(key, { calledAt });
      }
    }
    const sent = [...keys].filter(([key]) => meta?.[key] !== void 0);
    const ages = sent.flatMap(([key, { at, calledAt }]) => at ? [] : [[key, Math.max(0, now - calledAt - 1)]]);
    const at_ms = Object.fromEntries(sent.map(([key, { at }]) => [key, at]));
    const accept = ({ written_ms }) => {
      for (const [key, age] of ages) keys.set(key, { calledAt: now - age, at: written_ms && written_ms - age });
      this.#keys = keys;
    };
    return { written: meta && { seq: ++this.#seq, at_ms, age_ms: Object.fromEntries(ages) }, accept };
  }
};
var maxValue = 512;
var maxWrites = 1e4;
var Desired = class {
  spec;
  draining = false;
  #writes = [];
  #granted = false;
  #times;
  constructor(spec, { dated = false } = {}) {
    this.spec = copy(spec);
    if (dated) this.#times = new WriteTimes(spec.meta);
  }
  get pending() {
    return this.#writes.length > 0;
  }
  add(changes) {
    return new Promise((resolve, reject) => {
      changes = copy(changes);
      if (isRecord(changes.meta)) changes.meta = Object.fromEntries(Object.entries(changes.meta).filter(([, value]) => value !== void 0));
      const shape = shapeOf(changes);
      const oldest = shape && this.#writes.length >= maxWrites ? this.#writes.findIndex((write) => write.shape === shape) : -1;
      if (oldest >= 0) this.#writes.splice(oldest, 1)[0]?.resolve();
      this.#writes.push({ changes, calledAt: Date.now(), shape, resolve, reject });
    });
  }
  abandon(reason) {
    for (const write of this.#writes.splice(0)) write.reject(reason);
  }
  async register(send, repeated, batch = this.#mergeable()) {
    const changes = merge(batch);
    try {
      const spec = apply(this.spec, changes);
      const dated = this.#times?.date(spec.meta, batch);
      const grant = await send({ ...spec, choice: aged(changes.choice), written: dated?.written });
      if (!repeated) dated?.accept(grant);
      this.#accept(repeated ? [] : batch);
      this.#granted = true;
    } catch (error) {
      if (!this.#granted || batch.length === 0 || !hasCode(error, "invalid_request", "too_large")) throw error;
      await this.register(send, repeated, []);
    }
  }
  async write(send, batch = this.#writes[0]?.shape ? this.#mergeable() : this.#writes.slice(0, 1)) {
    if (batch.length === 0) return;
    const { meta, ...fields } = merge(batch);
    try {
      const dated = this.#times?.date(meta, batch);
      const response = await send({ ...fields, choice: aged(fields.choice), merge_meta: meta, written: dated?.written });
      dated?.accept(response);
      this.#accept(batch);
    } catch (error) {
      if (isTransient(error) || isGone(error) || hasCode(error, "unauthenticated")) throw error;
      if (batch.length > 1) return this.write(send, batch.slice(0, batch.length >> 1));
      this.#remove(batch);
      batch[0]?.reject(error);
    }
  }
  #accept(batch) {
    const changes = merge(batch);
    this.spec = apply(this.spec, changes);
    if (changes.state) this.draining = changes.state === "draining";
    this.#remove(batch);
    for (const write of batch) write.resolve();
  }
  #mergeable() {
    const end = this.#writes.findIndex((write) => !write.shape);
    return this.#writes.slice(0, end < 0 ? void 0 : end);
  }
  #remove(batch) {
    const done = new Set(batch);
    this.#writes = this.#writes.filter((write) => !done.has(write));
  }
};
function isRecord(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
function shapeOf({ meta = {}, idle, choice, ...others }) {
  const valid = isRecord(meta) && Object.values(meta).every((value) => value === null || fits(value, maxValue));
  return valid && Object.keys(others).length === 0 ? JSON.stringify([Object.keys(meta), typeof idle, typeof choice]) : void 0;
}
function aged(choice) {
  return choice && { status: choice.status, seq: choice.seq, age_ms: Math.max(0, Date.now() - choice.at) };
}
function merge(batch) {
  let merged = {};
  for (const { changes } of batch) {
    merged = { ...merged, ...changes, meta: merged.meta ? { ...merged.meta, ...changes.meta } : changes.meta };
  }
  return merged;
}
function apply(spec, changes) {
  const { address = spec.address, port = spec.port, tags = spec.tags, idle = spec.idle } = changes;
  return { ...spec, address, port, tags, idle, meta: changes.meta ? patchMeta(spec.meta, changes.meta) : spec.meta };
}
var runtime = globalThis;
var os = () => runtime.process?.getBuiltinModule?.("os");
function asyncStorage() {
  const hooks = runtime.process?.getBuiltinModule?.("async_hooks");
  return hooks && new hooks.AsyncLocalStorage();
}
function isNode() {
  return runtime.process?.platform !== void 0 && typeof document === "undefined";
}
async function addressTowards(host) {
  for (const type of ["udp4", "udp6"]) {
    const udp = runtime.process?.getBuiltinModule?.("dgram").createSocket(type);
    if (!udp) return;
    const address = await new Promise((resolve) => udp.on("connect", () => resolve(udp.address().address)).on("error", () => resolve()).connect(7700, host));
    udp.close();
    if (address) return address;
  }
}
function hostLabel(mark) {
  return mark + (os()?.hostname().replace(/\..*|[^\w-]/g, "").slice(mark.length - 26) || "host");
}
function stopwatch() {
  const linux = runtime.process?.platform === "linux" ? os() : void 0;
  const withSleep = () => linux ? linux.uptime() * 1e3 : Date.now();
  const [began, beganWithSleep] = [performance.now(), withSleep()];
  return () => Math.max(performance.now() - began, withSleep() - beganWithSleep);
}
var maxRemembered = 1e4;
var maxAckIDs = 1e3;
var listenerWait = 3e3;
var maxBusy = 50;
var maxReason = 64;
var Inbox = class {
  onDrop;
  missingListener = () => "add a listener with lease.on('message')";
  #session;
  #route;
  #mailbox;
  #waiting = /* @__PURE__ */ new Map();
  #handled = /* @__PURE__ */ new Set();
  #unacked = /* @__PURE__ */ new Set();
  #handling;
  #acking;
  #current;
  #blocker;
  #reported;
  #cancelReport;
  #busyFor = 0;
  #closed = false;
  constructor(session, route) {
    this.#session = session;
    this.#route = route;
  }
  receive(mail, id, epoch) {
    this.#mailbox = { id, epoch };
    if (this.#handled.has(mail.id)) return this.#ack(mail.id);
    const delivery = { ...mail, age: stopwatch() };
    this.#waiting.set(mail.id, delivery);
    if (this.#waiting.size > maxRemembered) this.#drop(this.#waiting.values().next().value);
    if (mail.strict) this.#blocker = delivery;
    else if (mail.offset > (this.#blocker?.offset ?? Infinity)) this.#blocker = void 0;
    this.#watchBlocker();
    this.deliver();
  }
  deliver() {
    this.#handling ??= Promise.resolve().then(() => this.#handleWaiting());
  }
  get busy() {
    return this.#handling !== void 0;
  }
  async close() {
    this.#closed = true;
    this.#watchBlocker();
    await this.#handling;
    await this.#acking;
  }
  async finish(socket) {
    await this.#handling;
    if (this.#current && this.#handled.has(this.#current)) await socket.call({ op: "ack", ...this.#mailbox, ids: [this.#current] });
  }
  #next() {
    const unheard = /* @__PURE__ */ new Set();
    for (const mail of this.#waiting.values()) {
      const handlers = unheard.has(mail.service) ? void 0 : this.#route(mail.service, this.#waiting.size);
      if (handlers && (handlers.length > 0 || mail !== this.#blocker)) return [mail, handlers];
      unheard.add(mail.service);
    }
    return void 0;
  }
  async #handleWaiting() {
    for (let next; !this.#closed && (next = this.#next()); ) {
      const [mail, handlers] = next;
      const began = performance.now();
      this.#current = mail.id;
      try {
        await this.#handle(mail, handlers);
      } catch (error) {
        this.#session.report(error);
        const reason = [...toError(error).message.replace(/[\p{Cc}\p{Cs}]/gu, " ")].slice(0, maxReason).join("");
        void this.#settle("nack", { ids: [mail.id], attempt: mail.attempts + 1, reason });
      }
      this.#waiting.delete(mail.id);
      this.#busyFor += performance.now() - began;
      if (this.#busyFor < maxBusy) continue;
      this.#busyFor = 0;
      await new Promise(inNewTask);
    }
    this.#handling = void 0;
    this.#watchBlocker();
  }
  #watchBlocker(overdue = false) {
    const mail = this.#blocker;
    const advice = mail && mail.id !== this.#reported && this.#isUnheard(mail) && this.missingListener(mail.service);
    if (advice && !overdue) {
      this.#cancelReport ??= after(listenerWait, () => this.#watchBlocker(true));
      return;
    }
    this.#cancelReport?.();
    this.#cancelReport = void 0;
    if (!advice) return;
    this.#reported = mail.id;
    const name = `the strict message ${mail.id}${mail.from && ` from ${mail.from}`}${mail.service ? ` to ${mail.service}` : ""}`;
    this.#session.report(new RollcallError("no_listener", `${name} has no listener, and holds back all later messages for ${this.#mailbox?.id}: ${advice}`));
  }
  #isUnheard(mail) {
    const handled = !this.#waiting.has(mail.id) || this.busy && this.#current === mail.id;
    return !this.#closed && !handled && !hasExpired(mail) && !this.#route(mail.service, this.#waiting.size)?.length;
  }
  async #handle(mail, handlers) {
    const message = toMessage(mail);
    if (handlers.length === 0) this.#drop(mail);
    if (handlers.length === 0 && mail.strict) return;
    for (const handler of handlers) {
      if (hasExpired(mail)) return this.#drop(mail);
      await handler(message);
    }
    this.#handled.add(mail.id);
    if (this.#handled.size > maxRemembered) this.#handled.delete(this.#handled.values().next().value);
    this.#ack(mail.id);
  }
  #drop({ id, service }) {
    this.#waiting.delete(id);
    if (service) this.onDrop?.(service);
  }
  #ack(id) {
    this.#unacked.add(id);
    this.#acking ??= this.#sendAcks();
  }
  async #sendAcks() {
    do {
      const ids = [...this.#unacked].slice(0, maxAckIDs);
      for (const id of ids) this.#unacked.delete(id);
      await this.#settle("ack", { ids });
    } while (this.#unacked.size > 0);
    this.#acking = void 0;
  }
  async #settle(op, fields) {
    try {
      await this.#session.request({ op, ...this.#mailbox, ...fields });
    } catch (error) {
      if (!isGone(error) && !hasCode(error, "message_not_found") && !this.#session.closed) this.#session.report(error);
    }
  }
};
function hasExpired({ age, expires_in_ms = Infinity }) {
  return age() >= expires_in_ms;
}
function toMessage({ id, from, body, body_b64, enqueued_at, service }) {
  if (body_b64 !== void 0) body = fromBase64(body_b64);
  return { id, from, body, sentAt: new Date(enqueued_at), ...service ? { room: service } : {} };
}
var skipped = new Error("the membership needs a request of its own");
var Join = class {
  #members = [];
  #spoiled = false;
  add(member) {
    this.#members.push(member);
  }
  async send(socket, request, repeated, acceptLease) {
    if (this.#members.length === 0) return socket.callWithOptional("written", request, { accept: acceptLease });
    const accept = (device) => {
      acceptLease(device);
      for (const member of this.#members) {
        const grant = grantOf(member, device);
        if (grant) member.accept(grant);
      }
    };
    const rooms = [];
    let respond;
    const response = new Promise((resolve) => respond = resolve);
    const register = (member) => member.desired.register(async (spec) => {
      rooms.push({ ...spec, suffix: member.suffix });
      const device = await response.catch((error) => Promise.reject(isTransient(error) ? error : skipped));
      return grantOf(member, device) ?? Promise.reject(skipped);
    }, repeated);
    const registered = this.#members.filter((member) => member.wanted()).map(register);
    const call2 = (rooms2) => socket.call({ ...request, op: "join", rooms: rooms2 }, { accept }).catch((error) => {
      if (hasCode(error, "invalid_request") && error.problem?.field === "op") return socket.call(request, { accept });
      if (rooms2.length === 0 || !hasCode(error, "invalid_request", "too_large")) throw error;
      this.#spoiled = true;
      return call2([]);
    });
    respond(call2(this.#spoiled ? [] : rooms));
    await Promise.allSettled([response, ...registered]);
    return response;
  }
};
function grantOf({ suffix }, { rooms, ...device }) {
  const id = device.id + suffix;
  const epoch = rooms?.find((room) => room.id === id)?.epoch;
  return epoch ? { ...device, id, epoch, revision: epoch, seq: 0 } : void 0;
}
var defaultTTL = 1e4;
var maxAge = 24 * 36e5;
var maxPending = 1e5;
var maxUngranted = 1e4;
var minPause = 100;
var maxPause = 5e3;
var Releases = class {
  #pending = 0;
  #ttls = /* @__PURE__ */ new Map();
  get maxPause() {
    let pause = maxPause;
    for (const ttl of this.#ttls.keys()) pause = Math.min(pause, ttl / 5);
    return Math.max(pause, minPause);
  }
  expect(ttl) {
    const ttls = this.#ttls;
    ttls.set(ttl, (ttls.get(ttl) ?? 0) + 1);
    return () => {
      const others = (ttls.get(ttl) ?? 1) - 1;
      if (others > 0) ttls.set(ttl, others);
      else ttls.delete(ttl);
    };
  }
  begin(ttl, granted, overdue) {
    const fits2 = this.#pending++ < (granted ? maxPending : maxUngranted);
    const cancel = after(fits2 ? maxAge : ttl, () => overdue.abort());
    return () => {
      cancel();
      this.#pending--;
    };
  }
};
var turns = 8;
var dialsPerTurn = 100;
var storageKey = "rollcall.node";
var queues = /* @__PURE__ */ new Map();
var dials = 0;
var lastTurn = Promise.resolve();
function whenMayDial() {
  if (++dials % dialsPerTurn === 0) lastTurn = lastTurn.then(() => new Promise((resolve) => after(0, resolve)));
  return lastTurn;
}
var Handshake = class {
  #url;
  #queue;
  #lastInLine;
  #opened = false;
  #timers = /* @__PURE__ */ new Set();
  constructor(url) {
    this.#url = url;
    this.#queue = queues.get(url) ?? { pending: 0, admitted: 0 };
    queues.set(url, this.#queue);
    this.#lastInLine = this.#queue.admitted + 2 * this.#queue.pending++;
  }
  noteOpen() {
    this.#opened = true;
  }
  afterSilence(ms, f, extendFor = Infinity) {
    const until = performance.now() + extendFor;
    const steps = typeof document !== "undefined" && document.hidden ? 1 : turns;
    let cancelStep;
    const step2 = (left, progress) => {
      cancelStep = after(ms / steps, () => {
        if (this.#progress !== progress && performance.now() < until) step2(Math.max(1, steps - 1), this.#progress);
        else if (left > 1) step2(left - 1, progress);
        else f();
      });
    };
    const cancel = () => cancelStep();
    step2(steps, this.#progress);
    this.#timers.add(cancel);
    return cancel;
  }
  end(admitted) {
    for (const cancel of this.#timers) cancel();
    if (admitted) this.#queue.admitted++;
    if (--this.#queue.pending === 0) queues.delete(this.#url);
  }
  get #progress() {
    return Number(this.#opened) + Math.min(this.#queue.admitted, this.#lastInLine);
  }
};
function mayBeReload() {
  if (typeof document === "undefined") return false;
  const [navigation] = performance.getEntriesByType?.("navigation") ?? [];
  return recallNode() !== null || navigation?.type !== "navigate";
}
function recallNode() {
  try {
    return typeof document === "undefined" ? void 0 : sessionStorage.getItem(storageKey);
  } catch {
    return void 0;
  }
}
function rememberNode(url) {
  try {
    if (typeof document !== "undefined") sessionStorage.setItem(storageKey, url);
  } catch {
  }
}
var sessionWindow = 900;
var writeWeight = 2;
var listWeight = 64;
var lockWeight = 8;
var Window = class {
  limit;
  inFlight = 0;
  #waiting = /* @__PURE__ */ new Set();
  constructor(limit) {
    this.limit = limit;
  }
  get full() {
    return this.inFlight >= this.limit;
  }
  whenFree(resume) {
    this.#waiting.add(resume);
  }
  run(weight, send, signal) {
    if (!this.full) return this.count(weight, send());
    return new Promise((resolve) => {
      const resume = () => resolve(this.run(weight, send));
      this.whenFree(resume);
      signal?.addEventListener("abort", () => this.#waiting.delete(resume));
    });
  }
  count(weight, response) {
    const release2 = () => {
      this.inFlight -= weight;
      for (const resume of this.#waiting) {
        if (this.full) return;
        this.#waiting.delete(resume);
        resume();
      }
    };
    this.inFlight += weight;
    response.then(release2, release2);
    return response;
  }
};
var initialLimit = 16384;
var minLimit = 2048;
var maxQueueing = 1e3;
var maxGrowth = 4;
var idleAfter = 5e3;
var envelope = 160;
var discountedEnvelope = 20;
var Uplink = class extends Window {
  #envelope = discountedEnvelope;
  #shortestTrip = Infinity;
  #usedAt = performance.now();
  constructor() {
    super(initialLimit);
  }
  track(bodyLength, response, roundTrip) {
    const sentAt = performance.now();
    if (this.inFlight === 0 && sentAt - this.#usedAt > idleAfter) this.limit = Math.min(this.limit, initialLimit);
    if (roundTrip > 0) this.#shortestTrip = Math.min(this.#shortestTrip, roundTrip);
    const size = bodyLength + this.#envelope;
    const carried = this.inFlight + size;
    const end = () => this.#usedAt = performance.now();
    response.then(() => this.#adjust(carried, end() - sentAt), end);
    void this.count(size, response);
  }
  #adjust(bytes, ms) {
    this.#shortestTrip = Math.min(this.#shortestTrip, ms);
    const ratio = (this.#shortestTrip + maxQueueing) / ms;
    if (ratio >= 1) {
      this.limit = Math.max(this.limit, bytes * Math.min(ratio, maxGrowth));
    } else if (bytes > minLimit) {
      this.limit = Math.max(minLimit, bytes * ratio);
      this.#envelope = envelope;
    }
  }
};
var subprotocol = "rollcall.v1.json";
var defaultSilence = 8e3;
var stall = 1500;
var punctual = 20;
var jitter = 500;
var catchUp = 100;
var silentTrips = 3;
var samples = 4;
var maxFrame = 1 << 20;
var closeTimeout = 1e3;
var closeNormal = 1e3;
var closeFailover = 4e3;
var closeTooBig = 1009;
function withAdvice(message, url) {
  if (/self.signed|unable to (verify|get)/.test(message)) return `${message}; set NODE_EXTRA_CA_CERTS to a file with the output of rollcall secret show ca`;
  return url.startsWith("ws:") && message.endsWith("response: 400") ? `${message}; a secured cluster needs https://` : message;
}
function dial(WebSocket, url) {
  try {
    return new WebSocket(url, [`${subprotocol}.parts`, subprotocol]);
  } catch {
    return new WebSocket(url, subprotocol);
  }
}
var Socket = class {
  ended;
  reason;
  onOpen;
  heardAt = Date.now();
  lacks = /* @__PURE__ */ new Set();
  uplink = new Uplink();
  window = new Window(sessionWindow);
  #ws;
  #connection;
  #url;
  #ns;
  #onPush;
  #resolveEnded;
  #unsent = [];
  #calls = /* @__PURE__ */ new Map();
  #streams = /* @__PURE__ */ new Map();
  #lastRID = 0;
  #received = 0;
  #dialedAt = performance.now();
  #openedAt = 0;
  #held;
  #parts;
  #trips = [];
  #asleepAt = Infinity;
  #beganAt = 0;
  #askedAt = 0;
  #cancelTick;
  #cancelProbe;
  constructor(WebSocket, url, ns, onPush) {
    this.#url = url;
    this.#ns = ns;
    this.#onPush = onPush;
    this.ended = new Promise((resolve) => this.#resolveEnded = resolve);
    this.#ws = dial(WebSocket, url);
    this.#ws.on?.("upgrade", ({ socket }) => this.#connection = socket);
    this.#ws.onopen = () => {
      this.#openedAt = performance.now();
      this.#beganAt = Date.now();
      for (const text of this.#unsent ?? []) this.#ws.send(text);
      this.#unsent = void 0;
      this.onOpen?.();
    };
    this.#ws.onmessage = ({ data }) => this.#receive(data);
    this.#ws.onerror = (event) => {
      const hint = this.#unsent ? "cannot connect; is the node running, and is this page's origin in its allowed-origins?" : "the connection failed";
      this.drop(withAdvice(event.message || hint, url));
    };
    this.#ws.onclose = ({ code, reason }) => {
      if (code === closeTooBig) {
        const [longest] = [...this.#calls.values()].sort((a, b) => b.length - a.length);
        longest?.reject(new RollcallError("too_large", `the node does not accept a request of ${longest.length} bytes`));
      }
      this.drop(`closed with code ${code} ${reason}`.trim());
    };
  }
  get roundTrip() {
    return this.#trips.length > 0 ? Math.min(...this.#trips) : 0;
  }
  get handshakeTrip() {
    return Math.round((this.#openedAt - this.#dialedAt) / (this.#url.startsWith("wss:") ? 3 : 2));
  }
  get progress() {
    return this.#received + (this.#connection?.bytesRead ?? 0);
  }
  get unanswered() {
    return [...this.#calls.values()].reduce((sum, { length }) => sum + length, 0);
  }
  async localAddress() {
    return this.#connection?.localAddress ?? addressTowards(new URL(this.#url).hostname.replace(/[[\]]/g, ""));
  }
  hold() {
    this.#held = [];
  }
  release() {
    const held = this.#held ?? [];
    this.#held = void 0;
    for (const frame of held) if (!this.reason) this.#handle(frame);
  }
  call(request, { silence = defaultSilence, maxWait = 0, accept } = {}) {
    const rid = ++this.#lastRID;
    silence = Math.max(silence, silentTrips * this.roundTrip) + maxWait;
    let cancel;
    const expectFrame = (ms) => {
      const [received, due] = [this.#received, performance.now() + ms];
      cancel = after(ms, () => {
        if (this.#received !== received) expectFrame(silence);
        else if (performance.now() > due + (ms === catchUp ? stall : punctual)) expectFrame(catchUp);
        else this.drop(`no response for ${silence} ms`);
      });
    };
    return new Promise((resolve, reject) => {
      if (this.reason) throw this.reason;
      const text = JSON.stringify({ ...request, rid, ns: this.#ns });
      if (text.length > maxFrame) throw new RollcallError("too_large", `a request has at most ${maxFrame} bytes`);
      const succeed = (response) => {
        accept?.(response);
        resolve(response);
      };
      this.#calls.set(rid, { length: text.length, sentAt: performance.now(), resolve: succeed, reject });
      expectFrame(silence);
      if (this.#unsent) this.#unsent.push(text);
      else this.#ws.send(text);
    }).finally(() => {
      cancel?.();
      this.#calls.delete(rid);
    });
  }
  async callWithOptional(field, request, options) {
    try {
      if (!this.lacks.has(field)) return await this.call(request, options);
    } catch (error) {
      if (!hasCode(error, "invalid_request") || error.problem?.field !== field) throw error;
      this.lacks.add(field);
    }
    return this.call({ ...request, [field]: void 0 }, options);
  }
  async watch(query, deliver, signal, onOpen) {
    const opened = this.call({ ...query, op: "watch" }, { accept: onOpen });
    const rid = this.#lastRID;
    let stop;
    const ended = new Promise((end) => {
      this.#streams.set(rid, { deliver, end });
      signal.addEventListener("abort", stop = () => end(void 0));
    });
    try {
      await opened;
      const error = await ended;
      if (error) throw error;
      await this.call({ op: "unwatch", watch: rid });
    } finally {
      this.#streams.delete(rid);
      signal.removeEventListener("abort", stop);
    }
  }
  async probe(silence) {
    await this.call({ op: "unwatch" }, { silence }).catch((error) => {
      if (!(error instanceof RollcallError && error.problem?.field === "watch")) throw error;
    });
  }
  keepAlive(interval, silence, received = this.#received) {
    if (this.reason) return;
    this.#cancelProbe = after(interval, () => {
      if (this.#received === received) this.probe(silence).catch(() => void 0);
      this.keepAlive(interval, silence);
    });
  }
  dropAfterSleep(ms) {
    this.#cancelTick?.();
    this.#asleepAt = Date.now() + ms;
    if (ms < Infinity) this.#cancelTick = after(ms / 4, () => this.usable() && this.dropAfterSleep(ms));
  }
  usable() {
    if (Date.now() > this.#asleepAt) this.drop("the client has slept");
    return !this.reason;
  }
  drop(why, cause) {
    if (!this.#end(why, cause)) return;
    this.#ws.close(closeFailover);
    this.#ws.terminate?.();
  }
  async close() {
    if (!this.#end("closed by the client")) return;
    const closed = new Promise((resolve) => this.#ws.onclose = () => resolve());
    this.#ws.close(closeNormal);
    await within(closeTimeout, closed, () => this.#ws.terminate?.());
  }
  #end(why, cause) {
    if (this.reason) return false;
    this.reason = new RollcallError("disconnected", `${this.#url}: ${why}`, { cause });
    this.#cancelProbe?.();
    this.#cancelTick?.();
    this.#resolveEnded(this.reason);
    for (const call2 of this.#calls.values()) call2.reject(this.reason);
    for (const stream of this.#streams.values()) stream.end(this.reason);
    return true;
  }
  #receive(text, askedAt) {
    if (!this.usable()) return;
    this.heardAt = Date.now();
    this.#received++;
    let frame;
    try {
      frame = JSON.parse(text);
    } catch (error) {
      return this.drop("the peer does not speak the protocol of rollcall", toError(error));
    }
    if (frame.op === "part") this.#receivePart(frame);
    else if (this.#held && !("rid" in frame && (frame.rid ?? 1) === 1)) this.#held.push(frame);
    else this.#handle(frame, askedAt);
  }
  #receivePart({ text, more }) {
    const parts = this.#parts ??= { text: "", askedAt: this.#askedAt };
    parts.text += text;
    if (more) return;
    this.#parts = void 0;
    this.#receive(parts.text, parts.askedAt);
  }
  #deductDelay(mail, askedAt, sessionMS = 0) {
    const sentAt = Math.min(Math.max(this.#beganAt + sessionMS, askedAt), Date.now());
    this.#beganAt = sentAt - sessionMS;
    return Date.now() - sentAt < jitter || mail.expires_in_ms === void 0 || (mail.expires_in_ms -= Date.now() - sentAt) > 0;
  }
  #handle(frame, askedAt = this.#askedAt) {
    const call2 = (frame.op === "ok" || frame.op === "error") && this.#calls.get(frame.rid ?? 0);
    if (call2) {
      const trip = performance.now() - Math.max(call2.sentAt, this.#openedAt) - (frame.op === "ok" && frame.waited_ms || 0);
      this.#trips = [...this.#trips, Math.max(0, Math.round(trip))].slice(-samples);
      this.#askedAt = Date.now() - (performance.now() - call2.sentAt);
    }
    switch (frame.op) {
      case "ok":
        this.#calls.get(frame.rid)?.resolve(frame);
        this.#calls.delete(frame.rid);
        break;
      case "error":
        if (frame.rid === null) return this.drop(frame.detail, refusal(frame));
        this.#calls.get(frame.rid)?.reject(refusal(frame));
        this.#streams.get(frame.rid)?.end(refusal(frame));
        break;
      case "event":
        this.#streams.get(frame.rid)?.deliver(frame.event);
        break;
      case "draining":
        this.drop("the node is shutting down");
        break;
      case "message":
        if (this.#deductDelay(frame.message, askedAt, frame.session_ms) || frame.message.service) this.#onPush(frame);
        else this.drop("a message has expired on its way");
        break;
      case "missed":
      case "lost":
        this.#onPush(frame);
    }
  }
};
var fetchTimeout = 1e4;
var minLife = 2e3;
var minRefreshDelay = 500;
var Tickets = class {
  #getTicket;
  #host;
  #accepted;
  #fetches = 0;
  #presented = 0;
  #presenting = Promise.resolve();
  #mayFollow;
  #cancelRefresh;
  #stopped = new AbortController();
  constructor(getTicket, host) {
    this.#getTicket = getTicket;
    this.#host = host;
  }
  async current() {
    return this.#accepted && Date.now() + minLife < this.#accepted.expiresAt ? this.#accepted.ticket : this.#fetch();
  }
  async present(socket, ticket, silence) {
    const admission = await socket.call({ op: "auth", ticket }, { silence });
    const life = admission.expires_in_ms ?? 0;
    this.#accepted = { ticket, expiresAt: Date.now() + life };
    this.#mayFollow = followClaim(ticket, admission.owner);
    this.#schedule(socket, Math.max(minRefreshDelay, life * (0.5 + 0.2 * Math.random())), 0);
    return admission;
  }
  async refresh(socket) {
    const turn = ++this.#fetches;
    const ticket = await this.#fetch();
    const presented = this.#presenting.then(async () => {
      if (turn < this.#presented) return;
      await this.present(socket, ticket);
      this.#presented = turn;
    });
    this.#presenting = presented.catch(() => void 0);
    await presented.catch((error) => {
      if (!hasCode(error, "unauthenticated") || !error.problem?.ban) throw error;
      socket.drop(error.message, error);
      throw socket.reason;
    });
    this.#host.wake();
  }
  mayFollow(owner) {
    return this.#mayFollow?.(owner) ?? true;
  }
  forget() {
    this.#accepted = void 0;
  }
  stop() {
    this.#cancelRefresh?.();
    this.#stopped.abort(new Error("the client is closed"));
  }
  #schedule(socket, delay, failures) {
    if (socket.reason) return;
    this.#cancelRefresh?.();
    this.#cancelRefresh = after(delay, () => {
      if (socket.reason) return;
      this.refresh(socket).catch((error) => {
        if (!hasCode(error, "disconnected") && !this.#stopped.signal.aborted) this.#host.report(error);
        this.#schedule(socket, backoff(failures + 2), failures + 1);
      });
    });
  }
  async #fetch() {
    let ticket;
    try {
      ticket = await within(fetchTimeout, unlessAborted(Promise.resolve(this.#getTicket()), this.#stopped.signal), () => {
        throw new Error(`no result after ${fetchTimeout} ms`);
      });
    } catch (cause) {
      throw new RollcallError("ticket_failed", `getTicket failed: ${toError(cause).message}`, { cause });
    }
    if (ticket === null) throw this.#host.end(new RollcallError("logged_out", "the user is logged out"));
    if (typeof ticket !== "string" || !ticket.trim()) throw new TypeError("getTicket must return the ticket as a string");
    return ticket.trim();
  }
};
function followClaim(ticket, self) {
  const payload = (ticket.split(".")[1] ?? "").replaceAll("-", "+").replaceAll("_", "/");
  const json = new TextDecoder().decode(fromBase64(payload));
  const entries = JSON.parse(json).follow?.filter((entry) => typeof entry === "string") ?? [];
  const names = /* @__PURE__ */ new Set([self, ...entries]);
  const prefixes = entries.filter((entry) => entry.endsWith("*")).map((entry) => entry.slice(0, -1));
  return (owner) => names.has(owner) || prefixes.some((prefix) => String(owner).startsWith(prefix));
}
var minGrace = 3e3;
var stableAfter = 5e3;
var minStagger = 400;
var laterStagger = 1500;
var newTabStagger = 4e3;
var extensionsPerTTL = 10;
var eagerPause = 500;
var growth = [1, 1, 1, 2, 1, 4];
var firstGrowth = [1, 2, 4];
var unknownTrip = 1500;
var ticketReuse = 3e3;
var hintSilence = 1500;
var minSleep = 3e3;
var failoverAfter = 1500;
function silenceFor(ttl) {
  return Math.min(Math.max(ttl / 4, 1e3), 5e3);
}
var Session = class extends Emitter {
  report;
  tickets;
  releases = new Releases();
  admission;
  closed;
  suspended = false;
  early;
  #options;
  #socket;
  #racing = /* @__PURE__ */ new Map();
  #timeouts = /* @__PURE__ */ new Map();
  #ticket;
  #next;
  #mayBeReload = mayBeReload();
  #kickedAt;
  #lastFailure;
  #pipeline;
  #changed = new Notifier();
  constructor(options) {
    super(["change", "wake", "push", "retry"], options.report);
    this.#options = options;
    const index = options.urls.indexOf(recallNode() ?? "");
    this.#next = index >= 0 ? index : Math.floor(Math.random() * options.urls.length);
    this.report = options.report;
    this.tickets = options.getTicket && new Tickets(options.getTicket, this);
  }
  get socket() {
    return !this.closed && this.#socket?.usable() ? this.#socket : void 0;
  }
  get outlet() {
    return this.socket ?? (!this.closed && this.early?.usable() ? this.early : void 0);
  }
  get isOpen() {
    return this.socket !== void 0;
  }
  get outage() {
    return this.isOpen ? void 0 : this.#lastFailure;
  }
  get roundTrip() {
    return this.#socket?.roundTrip ?? this.early?.handshakeTrip ?? 0;
  }
  get longGap() {
    return Math.min(this.#options.ttl * 2 / 3, 1e4);
  }
  async run() {
    const { urls, ttl, eager } = this.#options;
    let served;
    for (let failures = 0; !this.closed; ) {
      if (this.#socket && this.#socket !== served) {
        const began = Date.now();
        const { cause } = this.#lastFailure = await (served = this.#socket).ended;
        if (hasCode(cause, "unauthenticated")) this.#refused(cause);
        if (Date.now() - began > stableAfter) failures = 0;
        this.#announce();
      } else if (this.suspended) {
        await this.#changed.wait();
        continue;
      } else {
        await this.#dialNext(served).catch((error) => this.#openFailed(toError(error)));
      }
      const maxPause2 = Math.min(eager ? eagerPause : silenceFor(ttl), this.releases.maxPause);
      if (this.#socket === served) await this.pause(backoff(1 + Math.floor(failures++ / urls.length), maxPause2));
    }
  }
  pipeline(maxTrip) {
    return new Promise((resolve) => this.#pipeline = { maxTrip, resolve });
  }
  async pause(ms) {
    if (!this.closed) await this.#changed.wait(ms);
  }
  async retry(attempt, { signal, onRetry, weight } = {}) {
    let failing;
    for (let failures = 0; ; failures++) {
      const socket = await this.#whenOpen(signal);
      const began = Date.now();
      if (failing?.socket !== socket) failing = { socket, since: began };
      try {
        if (!weight) return await attempt(socket);
        return await socket.window.run(weight, async () => {
          signal?.throwIfAborted();
          if (socket.reason) throw socket.reason;
          return attempt(socket);
        });
      } catch (error) {
        if (hasCode(error, "unauthenticated")) socket.drop(error.message, error);
        else if (!isTransient(error)) throw error;
        if (socket === this.early && socket !== this.#socket) continue;
        this.emit("retry", this.#lastFailure = error);
        if (hasCode(error, "no_leader", "too_stale") && Date.now() - failing.since > failoverAfter + socket.roundTrip) socket.drop(error.message);
      }
      onRetry?.();
      if (Date.now() - began > stableAfter) failures = 0;
      if (!socket.reason) await unlessAborted(this.pause(backoff(failures, this.releases.maxPause)), signal);
    }
  }
  request(request, options = {}) {
    return this.retry((socket) => socket.call(request, options), options);
  }
  async limit(what, task, cancel) {
    cancel?.throwIfAborted();
    const { timeout } = this.#options;
    const controller = new AbortController();
    const before = this.isOpen ? this.#lastFailure : void 0;
    try {
      return await within(timeout, unlessAborted(task(controller.signal), cancel), () => {
        const cause = this.#lastFailure === before ? void 0 : this.#lastFailure;
        throw new RollcallError("timeout", `${what} timed out after ${timeout} ms${cause ? `: ${cause.message}` : ""}`, { cause });
      });
    } catch (error) {
      controller.abort(error);
      throw error;
    }
  }
  stayAwake() {
    this.#socket?.dropAfterSleep(Infinity);
  }
  failOver(why) {
    this.#socket?.drop(why);
  }
  suspend() {
    this.suspended = true;
    this.#endRace();
    void this.#socket?.close();
    this.#announce();
  }
  resume() {
    if (!this.suspended) return;
    this.suspended = false;
    this.#announce();
  }
  wake() {
    this.#changed.notify();
    this.emit("wake", void 0);
  }
  checkNetwork() {
    this.#endRace();
    this.socket?.probe(hintSilence).catch(() => void 0);
    this.wake();
  }
  end(reason) {
    void this.close(reason);
    return reason;
  }
  async close(reason, linger) {
    if (this.closed) return;
    this.closed = reason;
    this.tickets?.stop();
    this.#endRace();
    const closing = linger ? void linger.finally(() => this.#socket?.close()) : this.#socket?.close();
    this.#announce();
    await closing;
  }
  async #dialNext(former) {
    const { dialer, urls, ns } = this.#options;
    const url = urls[this.#next++ % urls.length];
    if (this.#racing.size === new Set(urls).size) return this.#changed.wait();
    if (this.#racing.has(url)) return this.#dialNext(former);
    await whenMayDial();
    if (!this.#ticket || Date.now() > this.#ticket.until) this.#ticket = { text: await this.tickets?.current(), until: Date.now() + ticketReuse };
    if (this.closed || this.suspended || this.#socket !== former) return;
    const { WebSocket, token } = dialer?.dial(urls.indexOf(url)) ?? this.#options;
    const socket = new Socket(WebSocket, url, ns, (push) => this.emit("push", push));
    this.#racing.set(url, socket);
    const handshake = new Handshake(url);
    socket.onOpen = () => {
      handshake.noteOpen();
      if (!this.#pipeline || this.early || this.#socket || socket.reason || socket.handshakeTrip > this.#pipeline.maxTrip) return;
      (this.early = socket).hold();
      this.#pipeline.resolve();
    };
    this.#admit(socket, url, handshake, this.#ticket.text ?? token).catch((error) => {
      if (this.#racing.get(url) !== socket) return;
      this.#racing.delete(url);
      socket.drop(toError(error).message);
      this.#openFailed(toError(error));
      this.#changed.notify();
    });
    const { silence, limit } = this.#headStart(former);
    const cancel = handshake.afterSilence(silence, () => this.#changed.notify());
    await this.pause(Math.max(silence, limit));
    cancel();
  }
  #headStart(former) {
    const { ttl, grace = minGrace, timeout, eager } = this.#options;
    if (eager) return { silence: minStagger + 4 * (former?.roundTrip ?? 0), limit: 0 };
    if (former) return { silence: laterStagger + 4 * former.roundTrip, limit: ttl / extensionsPerTTL };
    const clamp = (ms) => Math.max(minStagger, Math.min(ms, timeout / 6, newTabStagger));
    if (this.#mayBeReload) return { silence: clamp((grace - performance.now()) / 2), limit: 0 };
    const loadTime = performance.now() < grace ? performance.now() : 0;
    const first = clamp(typeof document === "undefined" ? (grace - loadTime) / 2 : Infinity);
    return { silence: first * this.#racing.size, limit: Infinity };
  }
  async #admit(socket, url, handshake, credential) {
    const { urls, ttl, owner, eager } = this.#options;
    const usual = Math.max(2e3, silenceFor(ttl));
    const factors = this.#socket ? growth : firstGrowth;
    const timeouts = this.#timeouts.get(url) ?? 0;
    const silence = Math.max(usual, 6 * (this.#socket?.roundTrip ?? unknownTrip)) * factors[timeouts % factors.length];
    const giveUp = () => {
      this.#timeouts.set(url, timeouts + 1);
      socket.drop(`no response for ${silence} ms`);
    };
    const longest = (timeouts + 1) % factors.length === 0;
    handshake.afterSilence(silence, giveUp, Math.max(longest ? silence : 0, eager ? 0 : this.#socket ? ttl / extensionsPerTTL : Infinity));
    let admission = {};
    try {
      if (this.tickets && credential) admission = await this.tickets.present(socket, credential, Infinity);
      else if (credential) admission = await socket.call({ op: "auth", token: credential }, { silence: Infinity });
      else await socket.probe(Infinity);
    } finally {
      handshake.end(!socket.reason);
    }
    if (socket.reason) throw socket.reason;
    const first = this.admission ??= admission;
    if (admission.owner !== first.owner || admission.ns !== first.ns) {
      throw this.end(new RollcallError("forbidden", "the new ticket is for another owner or namespace: connect again"));
    }
    this.#racing.delete(url);
    this.#endRace();
    this.#next = urls.indexOf(url) + 1;
    this.#socket = socket;
    if (urls.length > 1 && !eager) rememberNode(url);
    socket.keepAlive(ttl / 2, usual);
    this.#options.watchdog?.guard(socket);
    if (admission.owner ?? owner) socket.dropAfterSleep(Math.max(minSleep, this.longGap));
    if (!eager && (admission.owner ?? owner)) socket.call({ op: "missed" }).catch(() => void 0);
    this.#announce();
    socket.release();
  }
  #endRace() {
    if (!this.#socket && (this.closed || this.suspended)) void this.early?.close();
    for (const socket of this.#racing.values()) socket.drop("no longer needed");
    this.#racing.clear();
    this.#timeouts.clear();
    this.#ticket = void 0;
  }
  #openFailed(error) {
    if (!isTransient(error)) this.#refused(error);
    if (this.closed || this.isOpen) return;
    this.#lastFailure = error;
    if (!isTransient(error) && !isKick(error)) {
      const mayPass = hasCode(error, "ticket_failed") || this.tickets && this.admission || this.#options.dialer?.reloads;
      if (!mayPass) return void this.close(error);
      if (this.admission && this.tickets) this.report(error);
    }
    this.emit("retry", error);
  }
  #refused(error) {
    if (!hasCode(error, "ticket_failed")) this.tickets?.forget();
    this.#ticket = void 0;
    if (!hasCode(error, "unauthenticated") || !error.problem?.ban) return;
    const { until, issued_before } = error.problem.ban;
    if (until) this.end(new RollcallError("banned", error.message, { problem: error.problem }));
    else if (this.admission && issued_before !== this.#kickedAt) this.report(new RollcallError("kicked", error.message, { problem: error.problem }));
    this.#kickedAt = issued_before;
  }
  #announce() {
    this.#changed.notify();
    this.emit("change", void 0);
  }
  async #whenOpen(signal) {
    for (; ; ) {
      if (this.closed) throw this.closed;
      signal?.throwIfAborted();
      const { outlet } = this;
      if (outlet) return outlet;
      await this.#changed.wait();
    }
  }
};
var maxReason2 = 256;
var maxQuotaPause = 2e3;
var waitsPerTTL = 30;
var longestWait = 528;
function fitReason(reason) {
  return String(reason).slice(0, maxReason2).replace(/\p{Surrogate}/gu, "");
}
async function release(session, { id, epoch }, reason, signal) {
  const plain = { op: "leave", id, epoch };
  await session.request(reason === void 0 ? plain : { ...plain, failed: true, reason }, { signal }).catch((error) => {
    if (reason === void 0 || !hasCode(error, "invalid_request")) throw error;
    return session.request(plain, { signal });
  });
}
var Lease = class extends Emitter {
  registered;
  inbox;
  refusal;
  #session;
  #desired;
  #parent;
  #waitsForQuota;
  #children = /* @__PURE__ */ new Set();
  #lastChild = 0;
  #id = "";
  #epoch = 0;
  #grant;
  #confirmed = false;
  #due = false;
  #renewedOn;
  #state = "connecting";
  #closing = new AbortController();
  #overdue = new AbortController();
  #endRelease;
  #reason;
  #failure;
  #changed = new Notifier();
  #writing = false;
  #registering;
  #evicted;
  #done;
  constructor(session, spec, { parent, route, waitsForQuota = false } = {}) {
    super(["state", "message", "lost", "closed"], session.report);
    this.#session = session;
    this.#desired = spec instanceof Desired ? spec : new Desired(spec);
    this.#parent = parent;
    this.#waitsForQuota = waitsForQuota;
    this.inbox = new Inbox(session, route ?? (() => this.listeners("message").length > 0 ? this.listeners("message") : void 0));
    this.registered = this.#whenGranted().then(() => void 0);
    this.#done = this.#run();
  }
  get id() {
    return this.#id;
  }
  get epoch() {
    return this.#epoch;
  }
  get state() {
    return this.#state;
  }
  on(name, listener) {
    if (name === "message") this.inbox.deliver();
    return super.on(name, listener);
  }
  update(changes) {
    return this.#session.limit("update", (signal) => this.want(splitAddress(changes)).catch((error) => {
      if (signal.aborted && !this.#closed) this.#session.report(error);
      throw error;
    }));
  }
  want(changes) {
    const settled = this.#desired.add(changes);
    if (!this.#writing) void this.#write();
    return settled;
  }
  async leave({ failed = false, reason = "" } = {}) {
    if (failed) this.#failure ??= fitReason(reason);
    await this.#session.limit("leave", () => this.stop());
  }
  stop() {
    this.#close(void 0);
    return this.#done;
  }
  crash(reason) {
    if (!this.#grant || this.#closed) return;
    this.#session.socket?.call({ op: "leave", id: this.#id, epoch: this.#epoch, failed: true, reason: fitReason(reason) }).catch(() => void 0);
  }
  async finish(socket) {
    await this.inbox.finish(socket);
    if (!this.#isDevice) await socket.call({ op: "leave", id: this.#id, epoch: this.#epoch });
  }
  get #closed() {
    return this.#closing.signal.aborted;
  }
  get #isMembership() {
    return this.#parent !== void 0 && !this.#desired.spec.ttl_ms;
  }
  get #isDevice() {
    return this.#desired.spec.leave_on_close_ms !== void 0;
  }
  get #ttl() {
    return Number(this.#desired.spec.ttl_ms) || defaultTTL;
  }
  async #run() {
    const session = this.#session;
    const subscriptions = [session.on("change", () => this.#sessionChanged()), session.on("wake", () => this.#parent ?? this.#check()), session.on("push", (push) => this.#receive(push))];
    if (this.#parent) this.#parent.#children.add(this);
    else if (!this.#isDevice) subscriptions.push(session.releases.expect(this.#ttl));
    try {
      for (let failures = 0; !this.#closed; ) {
        if (session.closed) throw session.closed;
        if (this.#evicted) throw await this.#explain(this.#evicted);
        try {
          await (this.#grant ? this.#renew(this.#grant) : this.#register());
          failures = 0;
        } catch (error) {
          if (isGone(error)) {
            if (this.#parent) this.#parent.#check();
            else if (error.problem?.field === "parent") {
              this.#close(this.#epoch === 0 ? error : void 0);
              break;
            }
          } else if (this.#epoch === 0 && !this.#waitsForQuota) {
            if (!isOwnerFull(error) || !(this.#isMembership || this.#isDevice)) throw error;
          } else if (hasCode(error, "quota_exceeded")) session.report(error);
          else throw error;
          if (hasCode(error, "quota_exceeded")) session.emit("retry", this.refusal = error);
          await session.pause(backoff(failures++, this.refusal && this.#epoch === 0 ? maxQuotaPause : void 0));
        }
      }
    } catch (error) {
      this.#close(toError(error));
    }
    if (this.#registering) await this.#registering.catch(() => void 0);
    await this.#release();
    this.#endRelease?.();
    if (this.#parent) this.#parent.#children.delete(this);
    for (const unsubscribe of subscriptions) unsubscribe();
  }
  async #explain(evicted) {
    const refused = await this.#session.socket?.call({ op: "list", service: this.#desired.spec.service, limit: 1 }).catch((error) => error);
    return hasCode(refused, "forbidden") ? new RollcallError("evicted", refused.message, { problem: refused.problem }) : evicted;
  }
  async #register() {
    const parent = this.#parent && this.#parent.#grant;
    if (!this.#session.outlet || this.#registering || this.#parent && !parent) return this.#changed.wait();
    const request = { op: "register", id: this.#parent ? `${this.#parent.id}.${++this.#parent.#lastChild}` : this.#id || this.#desired.spec.id, parent: parent ? { id: parent.id, epoch: parent.epoch } : this.#desired.spec.parent, idempotency_key: uuid(), continues: this.#parent || this.#isDevice ? void 0 : this.#epoch || void 0 };
    this.#due = false;
    const join = new Join();
    const members = [];
    let attempts = 0;
    this.#registering = this.#session.retry(async (socket) => {
      members.push(...this.#addMemberships(join));
      if (this.#closed && attempts === 0) return;
      const repeated = attempts++ > 0;
      const send = (spec) => join.send(socket, { ...spec, ...request }, repeated, (grant) => this.#accept(grant, repeated ? void 0 : socket)).catch((error) => {
        if (!request.continues || !hasCode(error, "invalid_request") || error.problem?.field !== "continues") throw error;
        request.continues = void 0;
        return send(spec);
      });
      await this.#desired.register(async (spec) => send(lacksHost(spec) ? await withOwnHost(spec, socket) : spec), repeated);
    }, { signal: this.#overdue.signal, weight: writeWeight });
    try {
      await this.#registering;
    } finally {
      for (const lease of [this, ...members]) lease.#registering = void 0;
    }
    if (this.#desired.draining) await this.#session.request({ op: "update", id: this.#id, epoch: this.#epoch, state: "draining" }, { signal: this.#closing.signal });
    this.#confirm(true);
    for (const member of members) member.#confirm(true);
    for (const child of this.#children) child.#changed.notify();
  }
  #addMemberships(join) {
    const waiting = [...this.#children].filter((child) => child.#isMembership && !(child.#grant || child.#registering || child.#evicted || child.#closed));
    for (const child of waiting) {
      child.#registering = this.#registering;
      child.#due = false;
      join.add({ suffix: `.${++this.#lastChild}`, desired: child.#desired, wanted: () => !child.#closed, accept: (grant) => child.#accept(grant) });
    }
    return waiting;
  }
  #accept(grant, onlySocket) {
    this.#renewedOn = onlySocket;
    this.refusal = void 0;
    this.#grant = grant;
    this.#id = grant.id;
    this.#epoch = grant.epoch;
  }
  async #renew(grant) {
    const { id, epoch, ttl_ms, heartbeat_every_ms } = grant;
    const maxWait = this.#session.socket?.lacks.has("background") === false ? Math.min(ttl_ms / waitsPerTTL, longestWait) : 0;
    const delay = Math.max(heartbeat_every_ms / 10, heartbeat_every_ms - (ttl_ms - grant.expires_in_ms) - maxWait);
    const lateAt = Date.now() + delay + maxWait;
    if (!this.#due) await this.#changed.wait(this.#isMembership ? Infinity : delay);
    if (this.#closed || this.#grant !== grant) return;
    const routineOn = this.#due || Date.now() > lateAt ? void 0 : this.#renewedOn;
    this.#due = false;
    this.#renewedOn = void 0;
    let retries = 0;
    const request = { op: "heartbeat", id, epoch, seq: grant.seq + 1 };
    const silence = this.#parent ? void 0 : silenceFor(ttl_ms);
    const attempt = async (socket) => {
      const mayWait = socket === routineOn && !socket.lacks.has("background") && retries === 0;
      const renewed = await socket.callWithOptional("background", { ...request, background: mayWait || void 0 }, { silence, maxWait: mayWait ? maxWait : 0 });
      this.#renewedOn = socket;
      return renewed;
    };
    const onRetry = () => {
      if (this.#grant === grant) this.#confirm(false);
      if (++retries % 4 === 0 && !this.#parent) this.#session.failOver("the node refuses heartbeats");
    };
    try {
      const { signal } = this.#closing;
      const renewed = await unlessAborted(this.#session.retry(attempt, { signal, onRetry }), signal);
      if (this.#grant !== grant) return;
      this.#grant = renewed;
      this.#confirm(true);
    } catch (error) {
      if (isGone(error)) return this.#lose(epoch, error.problem?.certificate, error.code === "superseded");
      if (this.#closed) return;
      if (!hasCode(error, "stale_sequence")) throw error;
      grant.seq = error.problem?.current_seq ?? grant.seq + 1;
      this.#due = true;
    }
  }
  async #release() {
    if (!this.#grant) return;
    try {
      await release(this.#session, this.#grant, this.#failure, this.#overdue.signal);
    } catch (error) {
      if (!isGone(error) && !this.#session.closed && !this.#reason && !this.#overdue.signal.aborted) this.#session.report(error);
    }
  }
  async #write() {
    this.#writing = true;
    while (this.#desired.pending) {
      let epoch = 0;
      try {
        ({ epoch } = await this.#whenGranted());
        await this.#session.retry(async (socket) => {
          if (this.#closed || this.#grant?.epoch !== epoch) return;
          await this.#desired.write(async (body) => {
            const { address = this.#desired.spec.address, port = this.#desired.spec.port } = body;
            if ((body.address ?? body.port) !== void 0 && lacksHost({ address, port })) body = await withOwnHost(body, socket);
            const response = await socket.callWithOptional("written", { ...body, op: "update", id: this.#id, epoch });
            if (this.#grant?.epoch !== epoch) throw new RollcallError("lease_ended", "the next lease needs this update too");
            return response;
          });
        }, { weight: writeWeight });
      } catch (error) {
        if (isGone(error) && !this.#closed) this.#lose(epoch, error.problem?.certificate, error.code === "superseded");
        else this.#desired.abandon(this.#closed ? this.#closedError() : error);
      }
    }
    this.#writing = false;
  }
  #closedError() {
    return this.#reason ?? new RollcallError("closed", "the lease was released");
  }
  #whenGranted() {
    return new Promise((resolve, reject) => {
      const check = () => {
        if (this.#closed) reject(this.#closedError());
        else if (this.#grant && this.#confirmed) resolve(this.#grant);
        else return;
        this.off("state", check);
      };
      this.on("state", check);
      check();
    });
  }
  #receive(push) {
    if (push.op === "lost") this.#lose(push.epoch, push.certificate ?? void 0, push.certificate?.cause === "replaced");
    else if (push.op === "message" && push.to === this.#id) this.inbox.receive(push.message, this.#id, this.#epoch);
  }
  #lose(epoch, record, replaced) {
    if (this.#grant?.epoch !== epoch) return;
    this.#grant = void 0;
    if (this.#closed) return;
    for (const child of this.#children) child.#lose(child.#epoch, void 0, false);
    this.emit("lost", record);
    if (replaced && !this.#parent) return this.#close(new RollcallError("superseded", `another client has registered the id ${this.#id}`));
    if (record?.cause === "evicted" && !record.with_parent && !this.#isDevice) {
      this.#evicted = new RollcallError("evicted", `an operator has evicted the lease ${this.#id}`);
      if (!this.#isMembership || !this.#session.tickets) return this.#close(this.#evicted);
    }
    this.#confirm(false);
    this.#changed.notify();
  }
  #check() {
    this.#due = true;
    this.#changed.notify();
  }
  #sessionChanged() {
    if (this.#session.closed) this.#close(this.#session.closed);
    else if (!this.#session.isOpen) this.#confirm(false);
    else if (this.#session.socket !== this.#session.early) this.#check();
  }
  #close(reason) {
    if (this.#closed) return;
    this.#closing.abort();
    this.#reason = reason;
    this.#endRelease = this.#session.releases.begin(this.#ttl, this.#grant !== void 0, this.#overdue);
    void this.inbox.close();
    this.#confirm(false);
    this.#changed.notify();
    this.emit("closed", reason);
  }
  #confirm(confirmed) {
    this.#confirmed = confirmed && this.#grant !== void 0;
    let state = this.#state === "connecting" ? "connecting" : "reconnecting";
    if (this.#closed) state = "disconnected";
    else if (this.#confirmed) state = "connected";
    if (state !== this.#state) this.emit("state", this.#state = state);
  }
};
var clockCheck = 500;
var catchUp2 = 100;
var Contender = class {
  id;
  key;
  changed = new Notifier();
  done;
  epoch = 0;
  ttl = defaultTTL;
  hasTurn = false;
  ended;
  age = () => Infinity;
  mayRenew = () => Promise.resolve(true);
  #session;
  #beforeRelease;
  #registration;
  #seq = 0;
  #socket;
  #failure;
  #left = new AbortController();
  #overdue = new AbortController();
  #sent = false;
  constructor(session, key, spec, perRequest, beforeRelease) {
    this.#session = session;
    this.#beforeRelease = beforeRelease;
    this.key = key;
    this.id = `${key}:${hostLabel(perRequest ? "req@" : "")}-${uuid().slice(-10)}`;
    this.#registration = { ...spec, op: "register", id: this.id, lock: key, idempotency_key: uuid() };
    this.done = this.#run();
  }
  async askTurn(releaseFollows) {
    const { socket } = this.#session;
    if (!socket) return;
    try {
      const grant = await socket.call({ ...this.#registration, lock_try: !releaseFollows || void 0 });
      if (grant.epoch === this.epoch) this.hasTurn ||= grant.lock_state === "held";
      else {
        this.#lose(void 0);
        await release(this.#session, grant, void 0, this.#overdue.signal);
      }
    } catch (error) {
      if (hasCode(error, "unauthenticated")) socket.drop(error.message, error);
      else if (hasCode(error, "id_taken")) this.#lose(void 0);
      else if (!isTransient(error) && !hasCode(error, "quota_exceeded")) this.#fail(error);
    }
  }
  leave(failure) {
    this.#failure = failure && fitReason(failure.message);
    this.#left.abort();
    this.#end(new RollcallError("closed", "the lock was released"));
    if (this.#sent) void this.done.then(this.#session.releases.begin(this.ttl, this.epoch > 0, this.#overdue));
    else this.#overdue.abort();
  }
  async #run() {
    const session = this.#session;
    const forget = session.releases.expect(Number(this.#registration.ttl_ms) || defaultTTL);
    const subscriptions = [session.on("change", () => session.closed ? this.#end(session.closed) : this.changed.notify()), session.on("push", (push) => push.op === "lost" && push.epoch === this.epoch && this.#lose(push.certificate ?? void 0))];
    await this.#register().then(() => this.#keep()).catch((error) => this.#fail(error));
    for (const unsubscribe of subscriptions) unsubscribe();
    while (!this.#left.signal.aborted) await this.changed.wait();
    if (this.hasTurn) this.#beforeRelease();
    if (this.epoch) await release(session, this, this.#failure, this.#overdue.signal).catch(() => void 0);
    forget();
  }
  async #register() {
    let age;
    let silence = silenceFor(this.ttl);
    const maxSilence2 = Math.max(silence, Number(this.#registration.ttl_ms ?? 0) / 4);
    const attempt = async (socket) => {
      if (lacksHost(this.#registration)) this.#registration = await withOwnHost(this.#registration, socket);
      if (!this.#sent && this.ended) return;
      this.#sent = true;
      age ??= stopwatch();
      const sentAt = performance.now();
      const grant = await expect(3 * Math.max(silence, socket.roundTrip), socket.call(this.#registration, { silence })).finally(() => {
        if (performance.now() - sentAt > silence / 2) silence = Math.min(2 * silence, maxSilence2);
      });
      [this.epoch, this.ttl, this.age, this.hasTurn, this.#socket] = [grant.epoch, grant.ttl_ms, age, grant.lock_state === "held", socket];
      this.changed.notify();
    };
    for (let failures = 0; !this.epoch && !this.ended; failures++) {
      await this.#session.retry(attempt, { signal: this.#overdue.signal, weight: lockWeight }).catch((error) => {
        if (!hasCode(error, "quota_exceeded")) throw error;
        if (failures === 0) this.#session.report(error);
        return this.changed.wait(backoff(failures));
      });
    }
  }
  async #keep() {
    for (let failures = 0; !this.ended; ) {
      const { socket } = this.#session;
      const due = socket === this.#socket ? this.ttl / 3 - this.age() : 0;
      if (!socket || due > 0) await this.changed.wait(socket && Math.min(due, this.hasTurn ? clockCheck : due));
      else if (!await unlessAborted(this.mayRenew(), this.#left.signal)) await this.changed.wait(Math.min(this.ttl / 20, 1e3));
      else if (await unlessAborted(this.#renew(socket, failures), this.#left.signal)) failures = 0;
      else {
        if (++failures % 4 === 0) socket.drop("the node does not renew a lock");
        if (!socket.reason) await this.changed.wait(backoff(failures, Math.min(this.ttl / 20, 5e3)));
      }
    }
  }
  async #renew(socket, failures) {
    const silence = Math.max(silenceFor(this.ttl) / (failures > 0 ? 1 : 2), 3 * socket.roundTrip);
    const age = stopwatch();
    try {
      const response = socket.call({ op: "heartbeat", id: this.id, epoch: this.epoch, seq: ++this.#seq }, { silence });
      if ((await expect(silence * 1.1, response)).duplicate) return false;
      [this.age, this.#socket] = [age, socket];
      this.changed.notify();
      return true;
    } catch (error) {
      if (hasCode(error, "stale_sequence")) this.#seq = Math.max(this.#seq, error.problem?.current_seq ?? 0);
      else if (hasCode(error, "unauthenticated")) socket.drop(error.message, error);
      else if (!isTransient(error)) throw error;
      return false;
    }
  }
  #fail(error) {
    if (isGone(error)) this.#lose(error.problem?.certificate);
    else this.#end(toError(error));
  }
  #lose(record) {
    const code = !record || record.cause === "expired" ? "lease_ended" : "evicted";
    this.#end(new RollcallError(code, `the lease ${this.id} has ended${record ? ` as ${record.cause}` : ""}`));
  }
  #end(reason) {
    this.ended ??= reason;
    this.changed.notify();
  }
};
function expect(ms, response) {
  const fail = () => {
    throw new RollcallError("disconnected", "the node does not respond");
  };
  return within(ms, response, () => void 0).then((grant) => grant ?? within(catchUp2, response, fail));
}
async function hold(name, lease, run, options, closed) {
  const { stopMargin = lease.ttl / 4, minHold = 0, maxHold = Infinity, health, reportErrors = !options.perRequest, signal: cancel } = options;
  const heldFor = stopwatch();
  const stop = new AbortController();
  let running = true;
  let lost;
  let unwell;
  let failure;
  const check = () => {
    if (!running) return 0;
    const [valid, allowed] = [lease.ttl - stopMargin - lease.age(), maxHold - heldFor()];
    if (allowed <= 0) failure ??= new Error(`it was held for the maxHold of ${maxHold} ms`);
    if (valid <= 0) failure ??= unwell;
    let cause = lease.ended ?? failure ?? closed.reason;
    if (valid <= 0) cause ??= new Error(`no renewal was acknowledged for ${lease.ttl - stopMargin} ms`);
    if (cause) stop.abort(lost ??= new RollcallError("lock_lost", `the lock ${name} of ${lease.id} is lost: ${cause.message}`, { cause }));
    else if (cancel?.aborted) stop.abort(cancel.reason);
    return Math.min(valid, allowed);
  };
  const guard = async () => {
    for (let left = check(); running && !lost; left = check()) await lease.changed.wait(Math.min(left, clockCheck));
  };
  lease.mayRenew = async () => {
    check();
    if (health && !failure) {
      if (!lost) unwell ??= new Error("the health check hangs");
      unwell = await examine(health, lease.ttl / 4);
      check();
    }
    return !failure && !unwell;
  };
  const leave = async () => {
    while (!lost && !lease.ended && !closed.aborted && heldFor() < minHold) {
      lease.mayRenew = () => Promise.resolve(true);
      await lease.changed.wait(minHold - heldFor());
    }
    lease.leave(failure);
  };
  const signal = checkedSignal(stop.signal, check);
  void guard();
  try {
    signal.throwIfAborted();
    const result = await run({ name, id: lease.id, epoch: lease.epoch, signal, get held() {
      return !signal.aborted;
    } });
    check();
    if (lost) throw lost;
    return result;
  } catch (error) {
    check();
    if (signal.aborted && (error === signal.reason || toError(error).name === "AbortError")) throw lost ?? error;
    if (reportErrors) failure ??= toError(error);
    if (!lost) throw error;
    throw new RollcallError("lock_lost", `${lost.message}; the function failed: ${toError(error).message}`, { cause: error });
  } finally {
    running = false;
    stop.abort(new RollcallError("closed", "the lock was released"));
    await unlessAborted(leave(), cancel).catch(() => void 0);
  }
}
async function examine(health, ms) {
  try {
    const outcome = Promise.resolve(health()).then((result) => result === false ? new Error("the health check returned false") : void 0);
    return await within(ms, outcome, () => new Error("the health check hangs"));
  } catch (cause) {
    return new Error(`the health check failed: ${toError(cause).message}`, { cause });
  }
}
function checkedSignal(signal, check) {
  let checking = false;
  const read = (name) => {
    if (!checking) {
      checking = true;
      check();
      checking = false;
    }
    return Reflect.get(AbortSignal.prototype, name, signal);
  };
  const throwIfAborted = () => {
    if (signal.aborted) throw signal.reason;
  };
  return Object.defineProperties(signal, { aborted: { get: () => read("aborted") }, reason: { get: () => read("reason") }, throwIfAborted: { value: throwIfAborted } });
}
var notInKey = /[^\w.~:@+|='#-]+/g;
var lastDigest;
function checkLockName(name) {
  if (!name || !fits(name, 255) || /\p{Cc}/u.test(name)) throw new TypeError("the name of a lock must be 1 to 255 bytes of text without control characters");
}
function isKey(name) {
  return name.length <= 90 && name.search(notInKey) < 0 && name !== "." && name !== "..";
}
async function hashedKey(name) {
  const next = crypto.subtle.digest("SHA-256", new TextEncoder().encode(name));
  const digest = new DataView(await (lastDigest = Promise.allSettled([lastDigest]).then(() => next)));
  return `${name.replace(notInKey, "_").slice(0, 73)}~${digest.getBigUint64(0).toString(16).padStart(16, "0")}`;
}
var nextPoll = 1e3;
var slowPoll = 5e3;
function ask(waiter, releaseFollows) {
  waiter.asking = true;
  void waiter.lease.askTurn(releaseFollows).then(() => {
    waiter.asking = false;
    waiter.lease.changed.notify();
  });
}
function hurry(waiter) {
  waiter.polls = waiter.pollAt = 0;
  waiter.lease.changed.notify();
}
var LockQueue = class {
  #watches;
  #key;
  #unwatch;
  #waiters = [];
  #epochs;
  constructor(watches, key) {
    this.#watches = watches;
    this.#key = key;
  }
  watch() {
    if (this.#unwatch || this.#watches.full) return false;
    const contends = ({ id, parent }) => !parent && id.lastIndexOf(":") === this.#key.length;
    const receive = (event) => {
      const epochs = this.#epochs ?? [];
      if (event.type === "snapshot") this.#move(event.leases.filter(contends).map(({ epoch }) => epoch).sort((a, b) => a - b));
      else if (event.type === "registered" && contends(event.lease ?? event)) epochs.push(event.epoch);
      else if (event.certificate && epochs.includes(event.epoch)) this.#move(epochs.filter((epoch) => epoch !== event.epoch));
    };
    this.#unwatch = this.#watches.start("leases", { prefix: `${this.#key}:` }, receive, { fail: () => this.#move([]) });
    return true;
  }
  add(lease, limit) {
    const waiter = { lease, limit, polls: 0 };
    this.#waiters.push(waiter);
    this.#waiters.sort((a, b) => a.lease.epoch - b.lease.epoch);
    return waiter;
  }
  remove(waiter) {
    this.#waiters.splice(this.#waiters.indexOf(waiter), 1);
    const [first] = this.#waiters;
    if (first) first.lease.changed.notify();
    else this.#unwatch?.();
    return first !== void 0;
  }
  beforeRelease() {
    const [first] = this.#waiters;
    if (first && !first.asking && this.#waiters.length > first.limit) ask(first, true);
  }
  afterRelease() {
    if (!this.#epochs?.length && this.#waiters[0]) hurry(this.#waiters[0]);
  }
  poll(waiter, now) {
    const isNext = this.#isNext(waiter);
    if (waiter.asking || !(isNext || waiter === this.#waiters[0])) return Infinity;
    waiter.pollAt ??= isNext ? now : now + nextPoll;
    if (now >= waiter.pollAt) {
      waiter.pollAt = now + (isNext ? backoff(++waiter.polls, nextPoll) : slowPoll);
      ask(waiter);
    }
    return waiter.pollAt;
  }
  #isNext({ lease, limit }) {
    return this.#epochs !== void 0 && lease.epoch <= Math.min(this.#epochs[limit - 1] ?? Infinity, this.#waiters[limit - 1]?.lease.epoch ?? Infinity);
  }
  #move(epochs) {
    this.#epochs = epochs;
    for (const waiter of this.#waiters) if (this.#isNext(waiter)) hurry(waiter);
  }
};
var occupied = /* @__PURE__ */ new WeakSet();
var storage;
var enclosing = () => storage?.getStore()?.filter((slot) => occupied.has(slot)) ?? [];
async function occupy(slot, run) {
  storage ??= asyncStorage();
  occupied.add(slot);
  try {
    return await (storage ? storage.run([...enclosing(), slot], run) : run());
  } finally {
    occupied.delete(slot);
  }
}
function refuseNested(name, wanted) {
  const own = enclosing().filter(({ key }) => key === wanted.key);
  if ([wanted, ...own].every(({ limit }) => own.length < limit)) return;
  throw new RollcallError("locked", `lead would wait for its own caller, which holds the lock ${name}: locks are not reentrant`);
}
var durations = ["ttl", "stopMargin", "wait", "minHold", "maxHold"];
var optionNames = [...durations, "limit", "health", "perRequest", "reportErrors", "signal", "address", "port", "meta"];
var releaseTimeout = 2e3;
var leaveQueueTimeout = 250;
var firstResponse = 1e3;
var Locks = class {
  #session;
  #watches;
  #timeout;
  #background;
  #scope;
  #leases = /* @__PURE__ */ new Set();
  #queues = /* @__PURE__ */ new Map();
  #calls = /* @__PURE__ */ new Set();
  #closed = new AbortController();
  constructor(options) {
    this.#session = new Session({ ...options, owner: void 0, ttl: 1e4, eager: true });
    this.#watches = new Watches(this.#session);
    this.#timeout = options.timeout;
    this.#background = options.background ?? false;
    this.#scope = `${[...options.urls].sort().join()} ${options.ns || "default"}`;
    void this.#session.run();
  }
  get usable() {
    return !this.#session.closed;
  }
  lead(name, run, options) {
    checkLockName(name);
    if (typeof run !== "function" || typeof (options.health ?? run) !== "function") throw new TypeError("the work of a lock and its health check must be functions");
    const unknown = Object.keys(options).find((key) => !optionNames.includes(key));
    if (unknown) throw new TypeError(`lead has no option ${unknown}: it takes ${optionNames.join(", ")}`);
    for (const key of durations) {
      const { [key]: ms = 1 } = options;
      if (typeof ms !== "number" || !(ms > 0 || ms === 0 && (key === "wait" || key === "minHold"))) throw new RangeError(`${key} is in ms, and must be positive`);
    }
    const call2 = this.#lead(name, run, options);
    this.#calls.add(call2);
    return call2.finally(() => this.#calls.delete(call2));
  }
  async close(reason) {
    this.#closed.abort(reason);
    for (const lease of this.#leases) lease.changed.notify();
    await Promise.allSettled(this.#calls);
    if (this.#session.isOpen || this.#background && this.#session.admission) await within(releaseTimeout, Promise.all([...this.#leases].map(({ done }) => done)), () => void 0);
    await this.#session.close(reason);
  }
  async #lead(name, run, options) {
    const { ttl, limit, address, port, meta, signal, wait = Infinity } = splitAddress(options);
    const spec = copy({ ttl_ms: ttl, lock_limit: limit, lock_try: wait === 0 || void 0, address, port, meta });
    const slot = { key: `${this.#scope} ${name}`, limit: Math.max(1, limit || 1) };
    if (wait === Infinity) refuseNested(name, slot);
    const deadline = performance.now() + this.#grantTimeout(options);
    const key = isKey(name) ? name : await hashedKey(name);
    if (key !== name) spec.meta = { ...spec.meta, lock_name: name };
    for (; ; ) {
      const lease = new Contender(this.#session, key, spec, options.perRequest, () => this.#queues.get(key)?.beforeRelease());
      this.#leases.add(lease);
      void lease.done.then(() => this.#leases.delete(lease) && lease.hasTurn && this.#queues.get(key)?.afterRelease());
      const wake = () => lease.changed.notify();
      signal?.addEventListener("abort", wake);
      let holds = false;
      try {
        await this.#awaitTurn(name, lease, options, deadline);
        holds = true;
        return await hold(name, lease, (lock) => occupy(slot, () => run(lock)), options, this.#closed.signal);
      } catch (error) {
        if (holds) throw error;
        lease.leave();
        if (hasCode(error, "id_taken") && error.problem?.reason === "locked") throw new RollcallError("locked", error.message.replace(key, () => name), { problem: error.problem });
        if (error !== lease.ended || !hasCode(error, "lease_ended")) throw error;
      } finally {
        signal?.removeEventListener("abort", wake);
        await within(holds && lease.ended ? releaseTimeout : leaveQueueTimeout, lease.done, () => void 0);
      }
    }
  }
  #grantTimeout({ wait = Infinity, minHold }) {
    const unrepeated = minHold && this.#background ? Math.max(minHold / 2, firstResponse) : Infinity;
    return wait || Math.min(this.#timeout, unrepeated);
  }
  async #awaitTurn(name, lease, options, deadline) {
    const { limit = 1, stopMargin, signal, wait } = options;
    const respondBy = Math.max(deadline, performance.now() + (wait ? firstResponse : 0));
    let place;
    try {
      for (; ; ) {
        signal?.throwIfAborted();
        this.#closed.signal.throwIfAborted();
        if (lease.ended) throw lease.ended;
        const [now, margin, queued] = [performance.now(), stopMargin ?? lease.ttl / 4, lease.epoch > 0 && !lease.hasTurn];
        if (lease.epoch && margin > lease.ttl / 2) throw new RangeError(`stopMargin must be at most ${lease.ttl / 2} ms, which is half of the TTL`);
        if (lease.hasTurn && lease.ttl - lease.age() > margin + lease.ttl / 12) return;
        const end = queued || this.#session.outage ? deadline : respondBy;
        if (now >= end) throw queued ? new RollcallError("locked", `the lock ${name} is not free after ${wait} ms`) : new RollcallError("timeout", `the cluster has not granted the lock ${name} within ${this.#grantTimeout(options)} ms`);
        const pollAt = queued ? (place ??= this.#enqueue(lease, limit || 1)).poll(now) : Infinity;
        await lease.changed.wait(Math.min(now < deadline ? deadline : end, pollAt) - now);
      }
    } finally {
      place?.leave();
    }
  }
  #enqueue(lease, limit) {
    const queue = this.#queues.get(lease.key) ?? new LockQueue(this.#watches, lease.key);
    this.#queues.set(lease.key, queue);
    queue.watch();
    const waiter = queue.add(lease, limit);
    const leave = () => {
      if (queue.remove(waiter)) return;
      this.#queues.delete(lease.key);
      for (const other of this.#queues.values()) if (this.#watches.full || other.watch()) break;
    };
    return { poll: (now) => queue.poll(waiter, now), leave };
  }
};
var Membership = class {
  host;
  name;
  lease;
  #views = /* @__PURE__ */ new Map();
  constructor(host, name, meta) {
    this.host = host;
    this.name = name;
    this.lease = new Lease(host.session, new Desired({ service: name, meta }, { dated: true }), { parent: host.device });
    this.lease.on("state", () => {
      for (const view of this.#views.values()) view.progress();
    });
  }
  acquire(people) {
    const view = this.#views.get(people) ?? new View(this.host, this.name, people, this);
    this.#views.set(people, view);
    view.users++;
    return view;
  }
  release(view) {
    if (--view.users > 0) return;
    this.#views.delete(view.hasPeople);
    if (this.#views.size === 0) void this.lease.stop();
    view.stop();
  }
};
var View = class extends Emitter {
  hasPeople;
  watch;
  ready = false;
  users = 0;
  #host;
  #membership;
  #opened = false;
  #stopped = false;
  #subscriptions;
  constructor(host, name, people, membership) {
    super(["ready", "failed"], host.session.report);
    this.hasPeople = people;
    this.watch = host.watches.acquire(name, people ? "people" : "count");
    this.#host = host;
    this.#membership = membership;
    this.ready = !membership && this.watch.socket !== void 0;
    const registered = Promise.resolve(membership?.lease.registered).catch(() => void 0);
    const fail = (error) => void registered.then(() => this.emit("failed", toError(error)));
    this.#subscriptions = [this.watch.on("failed", fail), this.watch.on("current", () => this.progress()), () => this.watch.release()];
    if (membership) this.#subscriptions.push(this.watch.keep(host.owner));
    const open = () => {
      if (this.#stopped) return;
      this.watch.open({ restart: membership && !people });
      this.#opened = true;
      this.progress();
    };
    (people ? Promise.resolve() : registered).then(open).catch(fail);
  }
  get current() {
    const lease = this.#membership?.lease;
    const { socket, roster } = this.watch;
    if (!this.#opened || !socket || socket.reason) return false;
    return !lease || lease.state === "connected" && (!this.hasPeople || roster.revision >= lease.epoch);
  }
  stop() {
    this.#stopped = true;
    for (const unsubscribe of this.#subscriptions) unsubscribe();
  }
  progress() {
    this.#host.onProgress();
    if (this.ready || !this.current) return;
    this.ready = true;
    this.emit("ready", void 0);
  }
};
var maxFragment = 47;
function tolerateBundling(WebSocket) {
  if (!WebSocket.prototype?.terminate) return WebSocket;
  return class extends WebSocket {
    send(text) {
      try {
        super.send(text);
      } catch (error) {
        if (!String(error).includes("mask is not a function")) throw error;
        const bytes = new TextEncoder().encode(text);
        for (let i = 0; i < bytes.length; i += maxFragment) super.send(bytes.subarray(i, i + maxFragment), { binary: false, fin: i + maxFragment >= bytes.length });
      }
    }
  };
}
var statuses = ["online", "away", "busy", "invisible"];
function checkStatus(status) {
  if (!statuses.includes(status)) throw new TypeError(`${String(status)} is not a status: want ${statuses.join(", ")}`);
}
var OwnStatus = class {
  #session;
  #watches;
  #device;
  #seq = 0;
  #idle = false;
  #writes = 0;
  #shown;
  #listeners = /* @__PURE__ */ new Set();
  #watching = false;
  constructor(session, watches, device) {
    this.#session = session;
    this.#watches = watches;
    this.#device = device;
  }
  choose(status, at = Date.now()) {
    checkStatus(status);
    this.#seq = Math.max(this.#seq + 1, Date.now());
    return this.#device.want({ choice: { status, seq: this.#seq, at } });
  }
  setIdle(idle) {
    if (idle === this.#idle || this.#session.closed) return;
    this.#idle = idle;
    this.#writeIdle();
  }
  watch(listener) {
    let last;
    const tell = () => {
      const status = this.#shown && (this.#shown.status ?? "online");
      if (status && status !== last && this.#listeners.has(tell)) call(listener, last = status, this.#session.report);
    };
    this.#watchDevice();
    this.#listeners.add(tell);
    queueMicrotask(tell);
    return () => void this.#listeners.delete(tell);
  }
  #writeIdle() {
    this.#writes++;
    this.#device.want({ idle: this.#idle }).finally(() => this.#writes--).then(() => this.#watchDevice()).catch((error) => this.#session.closed ?? this.#session.report(error));
  }
  #watchDevice() {
    if (this.#watching) return;
    const receive = (event) => {
      this.#shown = event.type === "snapshot" ? event.leases[0] : event.lease;
      if (this.#shown && this.#writes === 0 && (this.#shown.idle ?? false) !== this.#idle) this.#writeIdle();
      for (const tell of this.#listeners) tell();
    };
    this.#watches.start("leases", { id: this.#device.id }, receive, { net: true });
    this.#watching = true;
  }
};
function settingsFrom(urls, options) {
  const { getTicket, token, owner, ns, id, meta, ttl = 3e4, grace, timeout = defaultTimeout, status, idleAfter: idleAfter2 = Infinity, signal, onRetry, background, dialer } = options;
  const WebSocket = options.WebSocket ?? globalThis.WebSocket;
  if (!WebSocket) throw new RollcallError("no_websocket", "this runtime has no WebSocket: import WebSocket from 'ws', and pass it to connect");
  if (getTicket && token) throw new TypeError("connect takes getTicket or token, not both");
  if (getTicket !== void 0 && typeof getTicket !== "function") throw new TypeError("getTicket must be a function that returns a ticket");
  if (!(Number.isInteger(ttl) && ttl >= 500)) throw new RangeError("ttl is in ms, and must be an integer of at least 500");
  if (!(timeout > 0)) throw new RangeError("timeout is in ms, and must be positive");
  if (!(idleAfter2 > 0)) throw new RangeError("idleAfter is in ms, and must be positive");
  if (status !== void 0) checkStatus(status);
  const given = options.rooms ?? [];
  if (!Array.isArray(options.rooms ?? []) || given.some((room) => !(typeof room === "string" ? room : room?.name))) throw new TypeError("rooms takes an array of names, or of objects with a name");
  const rooms = given.map((room) => typeof room === "string" ? { name: room } : { ...room, meta: copy(room.meta) });
  const endpoints = (typeof urls === "string" ? urls.split(/,\s*(?=\w+:\/\/)/) : [urls].flat()).map(sessionURL);
  if (endpoints.length === 0) throw new TypeError("connect needs the URL of a node");
  return { urls: endpoints, WebSocket: tolerateBundling(WebSocket), getTicket, token, owner, ns, id, meta, rooms, ttl, grace, timeout, status, idleAfter: idleAfter2, signal, onRetry, background, dialer };
}
function sessionURL(node) {
  let url;
  try {
    url = new URL(node, typeof location === "undefined" ? void 0 : location.href);
  } catch {
  }
  if (!url || !(node instanceof URL || typeof node === "string") || !/^(http|ws)s?:$/.test(url.protocol)) {
    throw new TypeError(`${String(node)} is not the URL of a node, such as https://n1.example:7700`);
  }
  return `${url.protocol.replace("http", "ws")}//${url.host}${url.pathname.replace(/(\/v1\/session)?\/*$/, "")}/v1/session`;
}
var inputs = ["pointerdown", "pointermove", "keydown", "wheel"];
function followPage(session, signal) {
  if (typeof addEventListener === "undefined") return;
  for (const name of ["online", "offline"]) addEventListener(name, () => session.checkNetwork(), { signal });
  if (typeof document === "undefined") return;
  addEventListener("pagehide", () => session.suspend(), { signal });
  addEventListener("pageshow", () => session.resume(), { signal });
  document.addEventListener("resume", () => session.wake(), { signal });
  document.addEventListener("visibilitychange", () => document.hidden || session.wake(), { signal });
}
function detectIdleness(ms, setIdle, signal) {
  if (typeof document === "undefined" || typeof addEventListener === "undefined" || signal.aborted) return;
  let cancel = after(ms, () => setIdle(true));
  const onInput = () => {
    if (document.hidden) return;
    cancel();
    cancel = after(ms, () => setIdle(true));
    setIdle(false);
  };
  for (const name of inputs) addEventListener(name, onInput, { signal, capture: true, passive: true });
  document.addEventListener("visibilitychange", onInput, { signal });
  signal.addEventListener("abort", () => cancel());
}
var flagPrefix = "flag:";
var Roster = class {
  revision = 0;
  #reported = /* @__PURE__ */ new Map();
  #people = /* @__PURE__ */ new Map();
  #sorted;
  #member;
  constructor(member) {
    this.#member = member;
  }
  get people() {
    return this.#sorted ??= [...this.#people.values()].sort((a, b) => a.owner < b.owner ? -1 : 1);
  }
  apply({ people, revision, snapshot, more }) {
    const touched = new Set(snapshot ? this.#people.keys() : []);
    if (snapshot) this.#reported.clear();
    for (const change of people) {
      touched.add(change.owner);
      if (change.left) this.#reported.delete(change.owner);
      else this.#reported.set(change.owner, changed(this.#reported.get(change.owner), change));
    }
    if (!more) this.revision = revision;
    return [...touched].flatMap((owner) => this.show(owner));
  }
  show(owner) {
    const [before, after2] = [this.#people.get(owner), this.#reported.get(owner)];
    if (JSON.stringify(before) === JSON.stringify(after2) || !after2 && owner === this.#member?.()) return [];
    if (after2) this.#people.set(owner, after2);
    else this.#people.delete(owner);
    this.#sorted = void 0;
    return [[before, after2]];
  }
};
function changed(old, change) {
  const { owner, flags = old?.flags ?? [], status = old?.status ?? "online", profile = old?.profile } = change;
  const meta = Object.entries(patchMeta(old?.meta, change.meta)).sort(([a], [b]) => a < b ? -1 : 1);
  const person = { owner, meta: Object.fromEntries(meta), flags, ...profile && { profile } };
  return Object.defineProperty(person, "status", { value: status, enumerable: status !== "online" });
}
var flagTTL = 1e4;
var minFlagTime = 500;
var nobody = Object.freeze([]);
var Room = class extends Emitter {
  name;
  joined;
  handedOver = false;
  #host;
  #membership;
  #view;
  #subscriptions;
  #flags = /* @__PURE__ */ new Map();
  #joining;
  #missed = { reason: "joined" };
  #closed;
  constructor(host, name, { people = true }, membership) {
    super(["change", "join", "leave", "message", "missed", "closed"], host.session.report);
    this.name = name;
    this.#host = host;
    this.#membership = membership;
    this.joined = new Promise((resolve, reject) => this.#joining = { resolve, reject });
    const view = this.#view = membership?.acquire(people) ?? new View(host, name, people);
    if (view.ready) this.#joining.resolve();
    this.#subscriptions = [membership?.lease.on("closed", (reason) => this.close(reason)) ?? host.session.on("change", () => host.session.closed && this.close(host.session.closed)), view.on("failed", (reason) => this.close(reason)), view.on("ready", () => this.#joining.resolve()), view.watch.on("join", (person) => this.#closed ?? this.emit("join", person)), view.watch.on("leave", (person) => this.#closed ?? this.emit("leave", person)), view.watch.on("change", () => this.#closed ?? this.emit("change", this.people))];
    if (!membership) return;
    this.#subscriptions.push(membership.lease.on("lost", () => this.miss("rejoined")), membership.lease.on("state", () => this.#announceMissed()));
  }
  get people() {
    return this.#closed ? nobody : this.#view.watch.roster.people;
  }
  get count() {
    return this.#closed ? 0 : this.#view.watch.count?.owners ?? this.people.length;
  }
  get restoring() {
    return this.#view.ready && !this.#view.current;
  }
  get refusal() {
    return this.#membership?.lease.refusal;
  }
  on(name, listener) {
    if (name === "message") this.#host.device?.inbox.deliver();
    if (name === "missed") this.#announceMissed();
    if (name === "change") {
      queueMicrotask(() => {
        const added = this.listeners("change").find((other) => other === listener);
        if (added && !this.#closed) call(added, this.people, this.#host.session.report);
      });
    }
    return super.on(name, listener);
  }
  flag(name, ms) {
    if (!(ms >= 0)) throw new TypeError("flag takes a duration in ms, or 0 to clear the flag");
    if (!this.#membership) throw new TypeError("an observer has no flags: join the room");
    const { session, device } = this.#host;
    let lease = this.#flags.get(name)?.lease;
    this.#flags.get(name)?.cancel();
    if (ms === 0 || this.#closed) {
      this.#flags.delete(name);
      void lease?.stop();
      return;
    }
    if (!lease) {
      const spec = { service: this.name, tags: [flagPrefix + name], ttl_ms: flagTTL };
      lease = new Lease(session, spec, { parent: device });
      lease.registered.catch(() => void 0);
      lease.on("closed", (reason) => {
        if (reason && !this.#closed) session.report(reason);
      });
    }
    this.#flags.set(name, { lease, cancel: after(Math.max(ms, minFlagTime), () => this.flag(name, 0)) });
  }
  async update(meta) {
    if (this.#closed) throw this.#closed;
    if (!this.#membership) throw new TypeError("an observer has no meta: join the room");
    await this.#membership.lease.update({ meta }).catch((error) => {
      throw hasCode(error, "closed") && this.#closed || error;
    });
  }
  async send(body, options) {
    if (this.#closed) throw this.#closed;
    return this.#host.send({ room: this.name }, body, options);
  }
  async leave() {
    this.close(void 0);
    const lease = this.#membership?.lease;
    if (lease?.state === "disconnected") await lease.leave();
  }
  miss(reason) {
    this.#missed ??= { reason };
    this.#announceMissed();
  }
  #announceMissed() {
    queueMicrotask(() => {
      const missed = this.#missed;
      if (!missed || this.#closed || this.#membership?.lease.state !== "connected" || this.listeners("missed").length === 0) return;
      this.#missed = void 0;
      this.emit("missed", missed);
    });
  }
  close(reason) {
    if (this.#closed) return;
    this.#closed = reason ?? new RollcallError("closed", `left the room ${this.name}: join it again`);
    for (const unsubscribe of this.#subscriptions) unsubscribe();
    if (this.#membership) this.#membership.release(this.#view);
    else this.#view.stop();
    for (const name of this.#flags.keys()) this.flag(name, 0);
    this.#joining.reject(this.#closed);
    const failure = hasCode(reason, "closed") ? void 0 : reason;
    if (failure) this.emit("change", this.people);
    this.emit("closed", failure);
  }
};
var Merger = class {
  #owners = /* @__PURE__ */ new Map();
  #leases = /* @__PURE__ */ new Map();
  apply(event) {
    const snapshot = event.type === "snapshot";
    const leases = snapshot ? event.leases : event.lease && !event.leaves_filter ? [event.lease] : [];
    const entries = leases.map((lease) => this.#toEntry(lease));
    const touched = /* @__PURE__ */ new Set();
    for (const id of snapshot ? [...this.#owners.keys()] : [event.id]) {
      const owner = this.#owners.get(id);
      if (owner === void 0) continue;
      this.#owners.delete(id);
      this.#leases.get(owner)?.delete(id);
      touched.add(owner);
    }
    for (const entry of entries) {
      if (!entry.owner) continue;
      this.#owners.set(entry.id, entry.owner);
      this.#leases.set(entry.owner, (this.#leases.get(entry.owner) ?? /* @__PURE__ */ new Map()).set(entry.id, entry));
      touched.add(entry.owner);
    }
    return { type: "people", revision: event.revision, snapshot, people: [...touched].flatMap((owner) => [{ owner, left: true }, ...this.#merge(owner)]) };
  }
  #toEntry(lease) {
    const old = this.#leases.get(lease.owner ?? "")?.get(lease.id);
    const seenAt = (key) => old?.meta[key] === lease.meta[key] && old?.seen.get(key) || lease.revision;
    return { ...lease, seen: new Map(Object.keys(lease.meta).map((key) => [key, seenAt(key)])) };
  }
  #merge(owner) {
    const leases = [...this.#leases.get(owner)?.values() ?? []];
    if (leases.length === 0) this.#leases.delete(owner);
    const members = leases.filter((lease) => flagOf(lease) === void 0).sort((a, b) => b.revision - a.revision);
    if (!members[0]) return [];
    const writes = members.flatMap(({ meta: meta2, seen }) => [...seen].map(([key, revision]) => ({ key, revision, value: meta2[key] })));
    const meta = Object.fromEntries(writes.sort((a, b) => a.revision - b.revision).map(({ key, value }) => [key, value]));
    const flags = [...new Set(leases.flatMap((lease) => flagOf(lease) ?? []))].sort();
    return [{ owner, meta, flags, status: members[0].status, profile: members.find(({ profile }) => profile)?.profile }];
  }
};
function flagOf(lease) {
  return lease.tags.find((tag) => tag.startsWith(flagPrefix))?.slice(flagPrefix.length);
}
var RoomWatches = class {
  #session;
  #watches;
  #shared = /* @__PURE__ */ new Map();
  constructor(session, watches) {
    this.#session = session;
    this.#watches = watches;
  }
  checkLimit(name, kind) {
    if (this.#watches.full && !this.#shared.has(`${kind} ${name}`)) throw tooManyWatches();
  }
  acquire(name, kind) {
    const key = `${kind} ${name}`;
    const forget = () => this.#shared.get(key) === watch && this.#shared.delete(key);
    const watch = this.#shared.get(key) ?? new RoomWatch(this.#session, this.#watches, name, kind, forget);
    this.#shared.set(key, watch);
    watch.users++;
    if (kind === "once") queueMicrotask(forget);
    return watch;
  }
};
var RoomWatch = class extends Emitter {
  roster = new Roster(() => this.#members[0]?.());
  count;
  socket;
  users = 0;
  #watches;
  #name;
  #kind;
  #forget;
  #members = [];
  #stop;
  constructor(session, watches, name, kind, forget) {
    super(["current", "change", "count", "join", "leave", "failed"], session.report);
    this.#watches = watches;
    this.#name = name;
    this.#kind = kind;
    this.#forget = forget;
  }
  open({ restart = false } = {}) {
    if (this.#stop && !restart) return;
    const waitsForQuota = this.socket !== void 0;
    this.#stop?.();
    this.socket = void 0;
    const fail = (error) => {
      this.#forget();
      this.emit("failed", toError(error));
    };
    const onCurrent = (socket) => {
      this.socket = socket;
      this.emit("current", void 0);
    };
    const [filter, merger] = [{ service: this.#name || void 0 }, new Merger()];
    this.#stop = this.#kind === "people" ? this.#watches.start("people", filter, (event) => this.#announce(this.roster.apply(event.type === "people" ? event : merger.apply(event))), { fail, onCurrent, net: true }) : this.#watches.start("count", filter, (event) => this.#applyCount(event), { fail, onCurrent, waitsForQuota });
  }
  release() {
    if (--this.users > 0) return;
    this.#forget();
    this.#stop?.();
  }
  keep(owner) {
    this.#members.push(owner);
    return () => {
      const former = this.#members.pop()?.();
      if (former) this.#announce(this.roster.show(former));
    };
  }
  #announce(changes) {
    for (const [before, after2] of changes) {
      if (after2 && !before) this.emit("join", after2);
      if (before && !after2) this.emit("leave", before);
    }
    if (changes.length > 0) this.emit("change", void 0);
  }
  #applyCount(count) {
    const before = this.count;
    this.count = count;
    if (count.owners !== before?.owners) this.emit("change", void 0);
    if (count.owners !== before?.owners || count.leases !== before.leases) this.emit("count", count);
  }
};
var maxUnsettled = 1e5;
var maxSerialTime = 2e3;
var maxWindow = 1e3;
var TTL = class {
  #ms;
  #began = { wall: Date.now(), monotonic: performance.now() };
  #over = false;
  constructor(ms) {
    this.#ms = ms;
  }
  get left() {
    const waited = Math.max(Date.now() - this.#began.wall - 1, Math.floor(performance.now() - this.#began.monotonic));
    return this.#over ? 0 : Math.max(this.#ms - waited, 0);
  }
  error() {
    return new RollcallError("timeout", `send timed out: the message's ttl of ${this.#ms} ms ran out before the cluster confirmed it`);
  }
  limit(sent, entry) {
    let cancel;
    const lastChance = new Promise((resolve) => cancel = after(this.#ms, resolve)).then(() => {
      this.#over = true;
      if (!entry.response) throw this.error();
      return entry.response.catch((error) => {
        throw isOutOfTurn(error) || isTransient(error) || hasCode(error, "unauthenticated") ? this.error() : error;
      });
    });
    return Promise.race([sent, lastChance]).finally(() => cancel());
  }
};
function lacksAfter(error) {
  return hasCode(error, "invalid_request") && error.problem?.field === "after";
}
function isOutOfTurn(error) {
  return lacksAfter(error) || hasCode(error, "message_not_found");
}
var Outbox = class {
  changed = new Notifier();
  #session;
  #restored;
  #queues = /* @__PURE__ */ new Map();
  #unsettled = 0;
  constructor(session, restored) {
    this.#session = session;
    this.#restored = restored;
  }
  async send(from, to, body, { ttl, strict } = {}) {
    const { owner, room, id } = to;
    if ([owner, room, id].filter((name) => name !== void 0).length !== 1) {
      throw new TypeError("send takes one recipient: {owner}, {room} or {id}");
    }
    const json = JSON.stringify(body);
    if (json === void 0) throw new TypeError("the body of a message must be a JSON value");
    if (this.#unsettled >= maxUnsettled) throw new RollcallError("overloaded", `${maxUnsettled} messages are waiting to be sent: await some of them first`);
    const recipient = { owner, service: room, to: id };
    const request = { op: "send", id: uuid(), ...recipient, from, body: JSON.parse(json), ttl_ms: ttl, strict: strict || void 0 };
    const entry = { request, bodyLength: json.length, ttl: ttl && ttl > 0 && Number.isInteger(ttl) ? new TTL(ttl) : void 0 };
    const { recipients, skipped: skipped2 } = await this.#session.limit("send", (signal) => this.#enqueue(JSON.stringify(recipient), { ...entry, signal }));
    return recipients === void 0 ? { id: request.id } : { id: request.id, recipients, skipped: skipped2 ?? 0 };
  }
  async flush(wait) {
    for (let before = Infinity; this.#unsettled > 0 && this.#unsettled < before; ) {
      before = this.#unsettled;
      await wait([...this.#queues.values()].map(({ last }) => last));
    }
  }
  #enqueue(recipient, entry) {
    const { signal } = entry;
    const queue = this.#queues.get(recipient) ?? this.#newQueue();
    this.#queues.set(recipient, queue);
    this.#unsettled++;
    queue.entries.push(entry);
    this.#transmit(queue);
    const sent = Promise.resolve(queue.last).then(() => this.#session.retry((socket) => this.#attempt(queue, socket, signal), { signal }));
    queue.last = Promise.allSettled([sent]).then(() => {
      this.#unsettled--;
      queue.entries.shift();
      void queue.responses.shift();
      queue.window = Math.min(queue.window + 1, maxWindow);
      if (queue.entries.length === 0) this.#queues.delete(recipient);
    });
    return entry.ttl?.limit(sent, entry) ?? sent;
  }
  #newQueue() {
    const resume = () => {
      this.#transmit(queue);
      queue.resumed.notify();
    };
    const queue = { entries: [], responses: [], socket: this.#session.socket, window: maxWindow, resume, resumed: new Notifier() };
    return queue;
  }
  #transmit({ entries, responses, socket, window, resume }) {
    if (!socket || socket.usable() && !this.#restored()) return;
    const chained = !socket.lacks.has("after");
    const inFlight = chained || entries.length * (socket.roundTrip + 10) > maxSerialTime ? window : 1;
    while (responses.length < Math.min(inFlight, entries.length)) {
      for (const bound of [socket.uplink, socket.window]) if (bound.full) return bound.whenFree(resume);
      const entry = entries[responses.length];
      const { request, signal, ttl } = entry;
      const previous = chained ? entries[responses.length - 1]?.tail : void 0;
      const left = ttl?.left;
      const expired = left === 0 ? ttl?.error() : signal.reason;
      const response = expired ? Promise.reject(expired) : socket.call({ ...request, ttl_ms: left ?? request.ttl_ms, after: previous });
      if (!expired) socket.uplink.track(entry.bodyLength, socket.window.count(1 + entry.bodyLength / 1024, response), socket.roundTrip);
      entry.response = response;
      entry.tail = expired ? previous : request.id;
      response.catch(() => void 0);
      responses.push(response);
    }
  }
  async #attempt(queue, socket, signal) {
    if (queue.socket !== socket) queue.responses = [];
    while (queue.responses.length === 0 && !this.#restored() && !socket.reason) await this.changed.wait();
    signal.throwIfAborted();
    queue.socket = socket;
    this.#transmit(queue);
    if (queue.responses.length === 0) return queue.resumed.wait().then(() => this.#attempt(queue, socket, signal));
    return queue.responses[0].catch((error) => {
      const outOfTurn = isOutOfTurn(error);
      if (!outOfTurn && !isTransient(error)) throw error;
      if (lacksAfter(error)) socket.lacks.add("after");
      queue.socket = void 0;
      queue.window = hasCode(error, "rate_limited") ? 1 : Math.ceil(queue.window / 2);
      if (outOfTurn) return this.#attempt(queue, socket, signal);
      throw error;
    });
  }
};
var emptyGrace = 3e4;
var ticketID = /^[a-z2-7]{24}\./;
var View2 = class extends Emitter {
  #session;
  #latest = /* @__PURE__ */ new Map();
  #shown;
  #lists = {};
  #cancelGrace;
  #socket;
  #leaderless = false;
  #wasStale = true;
  #closed;
  #changed = new Notifier();
  #subscriptions;
  constructor(session, watches, filter) {
    super(["change"], session.report);
    this.#session = session;
    const onCurrent = (socket, event) => {
      this.#socket = socket;
      if (event && event.type !== "snapshot") this.#leaderless = false;
      this.#announce(event !== void 0 && event.type !== "bookmark" && this.#apply(event));
    };
    const onBreak = (error) => {
      this.#socket = void 0;
      this.#leaderless ||= hasCode(error, "too_stale");
      this.#announce();
    };
    const fail = (error) => {
      this.#close(toError(error));
      session.report(error);
    };
    this.#subscriptions = [watches.start("leases", filter, () => void 0, { onCurrent, onBreak, fail, waitsForQuota: true }), session.on("change", () => session.closed && this.#close(session.closed))];
  }
  get leases() {
    return this.#lists.leases ??= Object.freeze([...this.#shown?.values() ?? []].sort((a, b) => a.id < b.id ? -1 : 1));
  }
  get addresses() {
    return this.#lists.addresses ??= Object.freeze(this.leases.flatMap((lease) => readyAddress(lease) ?? []));
  }
  get loaded() {
    return this.#shown !== void 0;
  }
  get stale() {
    return !this.#socket || this.#leaderless || this.#shown !== this.#latest || this.#closed !== void 0;
  }
  ready({ signal } = {}) {
    const wait = async (abandoned) => {
      abandoned.addEventListener("abort", () => this.#changed.notify());
      while (!this.loaded && !abandoned.aborted) {
        if (this.#closed) throw this.#closed;
        await this.#changed.wait();
      }
      return this;
    };
    return this.#session.limit("view", wait, signal);
  }
  close() {
    this.#close(new RollcallError("closed", "the view is closed"));
  }
  #close(reason) {
    this.#closed ??= reason;
    this.#cancelGrace?.();
    for (const stop of this.#subscriptions) stop();
    this.#announce();
  }
  #apply(event) {
    if (event.type === "snapshot") this.#latest = new Map(event.leases.map((lease) => [lease.id, lease]));
    else if (event.lease && !event.leaves_filter) this.#latest.set(event.id, event.lease);
    else if (event.certificate || event.leaves_filter) this.#latest.delete(event.id);
    if (event.revision === 0) return false;
    if (this.#shown === this.#latest || !this.#lostAll()) return this.#publish();
    this.#cancelGrace ??= after(emptyGrace, () => this.#announce(this.#publish()));
    return false;
  }
  #lostAll() {
    return this.addresses.length > 0 ? ![...this.#latest.values()].some(readyAddress) : this.leases.length > 0 && this.#latest.size === 0;
  }
  #publish() {
    this.#cancelGrace?.();
    [this.#shown, this.#lists, this.#cancelGrace] = [this.#latest, {}, void 0];
    return true;
  }
  #announce(listChanged = false) {
    this.#changed.notify();
    if (!listChanged && this.stale === this.#wasStale) return;
    this.#wasStale = this.stale;
    this.emit("change", void 0);
  }
};
function readyAddress({ id, owner, address, port, state, was_draining }) {
  if (!port || state === "draining" || was_draining || owner && ticketID.test(id)) return void 0;
  const host = address.replace(/^(\[.*\]|[^:]*):\d*$/, "$1").replace(/^\[(.*)\]$/, "$1");
  if (["", "0.0.0.0", "::"].includes(host)) return void 0;
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}
var step = 250;
var probeAfter = 2e3;
var minSilence = 1750;
var maxSilence = 3e4;
var silentTrips2 = 3;
var slowestUplink = 2;
var forgiveAfter = 6e4;
var Watchdog = class {
  #expectsPushes;
  #silence = minSilence;
  constructor(expectsPushes) {
    this.#expectsPushes = expectsPushes;
  }
  guard(socket) {
    let [age, quiet, progress] = [0, 0, socket.progress];
    let cancel;
    const check = () => {
      cancel = after(step, check);
      quiet = socket.progress === progress && this.#expectsPushes() ? quiet + step : 0;
      progress = socket.progress;
      if ((age += step) === forgiveAfter) this.#silence = minSilence;
      if (quiet === probeAfter) socket.probe(Infinity).catch(() => void 0);
      if (quiet <= probeAfter) return;
      const upload = socket.unanswered / slowestUplink;
      if (quiet < probeAfter + Math.max(this.#silence, silentTrips2 * socket.roundTrip, upload)) return;
      this.#silence = Math.min(2 * this.#silence, maxSilence);
      socket.drop(`no response for ${quiet} ms`);
    };
    cancel = after(step, check);
    void socket.ended.then(() => cancel());
  }
};
var farewellTimeout = 2e3;
var kickPauses = [0, 1100, 2e3];
var reloadTrips = 10;
var joinWait = 2e3;
var pageSize = 1e3;
var maxUnheard = 100;
async function connect(urls, options = {}) {
  const client = new Client(settingsFrom(urls, options));
  if (options.background) client.connectInBackground();
  else await client.connect();
  return client;
}
function closedError() {
  return new RollcallError("closed", "the client is closed");
}
function needsOwner(method) {
  return new TypeError(`${method} needs an owner: pass getTicket or owner to connect`);
}
var Client = class extends Emitter {
  #settings;
  #session;
  #watches;
  #roomWatches;
  #follows = {};
  #outbox;
  #device;
  #status;
  #leases = /* @__PURE__ */ new Set();
  #locks;
  #rooms = /* @__PURE__ */ new Map();
  #initial = /* @__PURE__ */ new Map();
  #refusedMeta = /* @__PURE__ */ new Map();
  #expectsJoins = true;
  #open = /* @__PURE__ */ new Set();
  #state = "connecting";
  #pageListeners = new AbortController();
  #closing;
  constructor(settings) {
    super(["state", "message", "error"], (error) => this.#report(error));
    this.#settings = settings;
    const isServer = settings.background ?? (isNode() && !settings.getTicket && !settings.owner);
    const watchdog = isServer ? new Watchdog(() => this.#expectsPushes()) : void 0;
    this.#session = new Session({ ...settings, watchdog, report: (error) => this.#report(error) });
    this.#watches = new Watches(this.#session);
    this.#roomWatches = new RoomWatches(this.#session, this.#watches);
    const isReturning = ({ state, refusal: refusal2 }) => state === "reconnecting" && !refusal2 && !this.#device?.refusal;
    this.#outbox = new Outbox(this.#session, () => ![...this.#rooms.values()].some(({ membership }) => isReturning(membership.lease)));
    this.#session.on("retry", () => this.#outbox.changed.notify());
    this.#session.on("change", () => this.#updateState());
    this.#session.on("push", (push) => push.op === "missed" && push.to === this.id && this.#noteLoss(push.service, push.revision));
  }
  get owner() {
    return this.#session.admission?.owner ?? this.#settings.owner;
  }
  get id() {
    return this.#device?.id;
  }
  get state() {
    return this.#state;
  }
  get closed() {
    return this.#session.closed;
  }
  on(name, listener) {
    if (name === "message") this.#device?.inbox.deliver();
    return super.on(name, listener);
  }
  async join(name, meta, options = {}) {
    if (this.#session.closed) throw this.#session.closed;
    if (!name) throw new TypeError("join takes the name of a room");
    const inbox = this.#device?.inbox;
    if (!inbox) throw needsOwner("join");
    this.#roomWatches.checkLimit(name, options.people === false ? "count" : "people");
    const room = await this.#openRoom("join", options, (host) => {
      const existing = this.#rooms.get(name);
      const { membership, joins } = existing ?? this.#enter(host, name, meta ?? this.#refusedMeta.get(name));
      this.#refusedMeta.delete(name);
      const room2 = new Room(host, name, options, membership);
      joins.add(room2);
      room2.on("closed", () => {
        joins.delete(room2);
        inbox.deliver();
      });
      const initial = this.#initial.get(name);
      initial?.room.close(void 0);
      return [room2, existing && (!initial || initial.meta !== JSON.stringify(meta)) ? meta : void 0];
    });
    after(0, () => {
      room.handedOver = true;
      inbox.deliver();
    });
    return room;
  }
  async observe(name, options = {}) {
    if (this.#session.closed) throw this.#session.closed;
    if (!name) throw new TypeError("observe takes the name of a room");
    return this.#openRoom("observe", options, (host) => [new Room(host, name, options)]);
  }
  follow(owners, listener, options = {}) {
    const view = options.status ? "status" : "owners";
    return (this.#follows[view] ??= new Follows(this.#session, this.#watches, view)).add(owners, listener);
  }
  setStatus(status) {
    return this.#session.limit("setStatus", () => this.#statusFor("setStatus").choose(status));
  }
  setIdle(idle) {
    this.#statusFor("setIdle").setIdle(Boolean(idle));
  }
  watchStatus(listener) {
    return this.#statusFor("watchStatus").watch(listener);
  }
  send(to, body, options) {
    return this.#outbox.send(this.#session.tickets ? void 0 : this.owner, to, body, options);
  }
  async register(registration) {
    const lease = this.#addLease(registration);
    try {
      await this.#session.limit("register", () => lease.registered);
    } catch (error) {
      void lease.stop();
      throw error;
    }
    return this.#reportEnd(lease);
  }
  start(registration) {
    const lease = this.#addLease(registration, { waitsForQuota: true });
    lease.registered.catch(() => void 0);
    return this.#reportEnd(lease);
  }
  #addLease({ ttl, parent, ...registration }, options) {
    if (this.#session.closed) throw this.#session.closed;
    if (parent && !(parent.id && parent.epoch)) throw new TypeError("parent must be the lock that lead passes to its function");
    const child = parent && { id: registration.id ?? `${parent.id}.${uuid().slice(-6)}`, parent: { id: parent.id, epoch: parent.epoch } };
    const lease = new Lease(this.#session, { ...splitAddress(registration), ...child, ttl_ms: ttl }, options);
    this.#leases.add(lease);
    lease.on("closed", () => lease.stop().then(() => this.#leases.delete(lease)));
    return lease;
  }
  #reportEnd(lease) {
    lease.on("closed", (reason) => {
      if (reason && !this.#session.closed) this.#report(reason);
    });
    return lease;
  }
  async lead(name, run, options = {}) {
    if (this.#session.closed || this.#closing) throw this.#session.closed ?? closedError();
    if (this.#session.tickets) throw new RollcallError("forbidden", "a ticket cannot take locks: connect with a token of the role service");
    options.signal?.throwIfAborted();
    if (!this.#locks?.usable) this.#locks = new Locks({ ...this.#settings, report: this.#session.report });
    return this.#locks.lead(name, run, { ...options });
  }
  async list(filter = {}) {
    const leases = [];
    let cursor;
    do {
      const request = { ...filter, op: "list", limit: pageSize, cursor };
      const page = await this.#session.limit("list", (signal) => this.#session.request(request, { signal, weight: listWeight }));
      leases.push(...page.alive);
      cursor = page.next_cursor;
    } while (cursor);
    return leases;
  }
  view(service, { tag } = {}) {
    if (!service || typeof service !== "string") throw new TypeError("view takes the name of a service");
    return new View2(this.#session, this.#watches, { service, tag });
  }
  watch(filter, listener) {
    return this.#watches.start("leases", filter, listener);
  }
  count(room, listener) {
    if (listener) return this.#watchCount(room, "count", listener);
    let stop;
    const first = new Promise((resolve, reject) => {
      const stopWatch = this.#watchCount(room, "once", resolve, reject);
      const off = this.#session.on("change", () => this.#session.closed && reject(this.#session.closed));
      stop = () => {
        stopWatch();
        off();
      };
    });
    return this.#session.limit("count", () => first).finally(() => stop?.());
  }
  async refreshTicket() {
    const { tickets } = this.#session;
    if (!tickets) throw new TypeError("refreshTicket needs the option getTicket");
    const attempt = (socket) => tickets.refresh(socket).catch((error) => {
      if (!hasCode(error, "unauthenticated")) throw error;
      return error;
    });
    const refused = await this.#session.limit("refreshTicket", (signal) => this.#session.retry(attempt, { signal }));
    if (refused) throw refused;
  }
  close() {
    const session = this.#session;
    const leases = [...this.#leases, ...this.#device ? [this.#device] : []];
    session.stayAwake();
    return this.#closing ??= Promise.resolve().then(async () => {
      const briefly = (tasks) => within(farewellTimeout + 2 * session.roundTrip, Promise.allSettled(tasks), () => void 0);
      const farewells = leases.map((lease) => lease.inbox.close().then(() => lease === this.#device ? void 0 : lease.stop()));
      const unlocked = this.#locks && briefly([this.#locks.close(closedError())]);
      if (session.isOpen) await Promise.all([briefly(farewells), this.#outbox.flush(briefly)]);
      else if (this.#settings.background && session.admission) await briefly(farewells);
      const { socket } = session;
      const late = socket ? leases.filter(({ inbox }) => inbox.busy).map((lease) => lease.finish(socket)) : [];
      await session.close(closedError(), late.length > 0 ? briefly(late) : void 0);
      await unlocked;
    });
  }
  crash(reason) {
    for (const lease of this.#leases) lease.crash(reason);
  }
  async connect() {
    const session = this.#session;
    const { signal, onRetry, idleAfter: idleAfter2, rooms, grace } = this.#settings;
    const stopTelling = session.on("retry", (error) => onRetry?.(error));
    const arrive = async () => {
      const calledAt = Date.now();
      followPage(session, this.#pageListeners.signal);
      void session.run();
      const admitted = session.retry(() => Promise.resolve());
      const maxTrip = grace === void 0 ? minGrace / reloadTrips : Infinity;
      await (rooms?.length && (this.owner || session.tickets) ? Promise.race([admitted, session.pipeline(maxTrip)]) : admitted);
      if (this.owner || session.early) await this.#registerDevice(calledAt);
    };
    try {
      await session.limit("connect", arrive, signal).finally(stopTelling);
    } catch (error) {
      await session.close(toError(error));
      throw hasCode(error, "timeout") && this.#device?.refusal || error;
    }
    if (idleAfter2 < Infinity) detectIdleness(idleAfter2, (idle) => this.#status?.setIdle(idle), this.#pageListeners.signal);
    const stopExpecting = () => {
      this.#expectsJoins = false;
      this.#device?.inbox.deliver();
    };
    if (this.#initial.size > 0) this.#pageListeners.signal.addEventListener("abort", after(joinWait + 2 * session.roundTrip, stopExpecting));
    this.#setState("connected");
    this.#reportClose();
  }
  connectInBackground() {
    const session = this.#session;
    const { urls, onRetry } = this.#settings;
    let failures = 0;
    session.on("change", () => session.isOpen && (failures = 0));
    session.on("retry", onRetry ?? ((error) => !session.isOpen && ++failures === 2 * urls.length && this.#report(error)));
    this.#reportClose();
    void session.run();
    if (this.owner) this.#registerDevice(Date.now()).catch((error) => session.closed ?? this.#report(error));
  }
  #expectsPushes() {
    if (!this.#watches.empty || this.#device) return true;
    for (const lease of this.#leases) if (lease.listeners("message").length > 0) return true;
    return false;
  }
  #reportClose() {
    const session = this.#session;
    const off = session.on("change", () => {
      if (!session.closed) return;
      off();
      if (!hasCode(session.closed, "closed")) this.#report(session.closed);
    });
  }
  async #registerDevice(calledAt) {
    const { id, owner, meta, ttl, grace = Math.max(minGrace, Math.min(reloadTrips * this.#session.roundTrip, 2e4)), status } = this.#settings;
    const spec = { id, owner, meta, ttl_ms: ttl, leave_on_close_ms: grace };
    const device = this.#device = new Lease(this.#session, spec, { route: (room, waiting) => this.#handlersFor(room, waiting) });
    device.inbox.onDrop = (name) => this.#rooms.get(name)?.joins.forEach((room) => room.miss("dropped"));
    device.inbox.missingListener = (name) => this.#missingListener(name);
    device.on("state", () => this.#updateState());
    device.on("closed", (reason) => reason && this.#session.close(reason));
    this.#status = new OwnStatus(this.#session, this.#watches, device);
    for (const room of this.#settings.rooms ?? []) this.#enterInitial(room);
    await Promise.all([device.registered, status && this.#status.choose(status, calledAt)]);
  }
  #enterInitial({ name, meta, people, signal }) {
    if (signal?.aborted || this.#rooms.has(name)) return;
    const room = new Room(this.#host, name, { people }, this.#enter(this.#host, name, meta).membership);
    const leave = () => room.close(void 0);
    this.#initial.set(name, { room, meta: JSON.stringify(meta ?? {}) });
    signal?.addEventListener("abort", leave);
    room.on("closed", () => {
      this.#initial.delete(name);
      signal?.removeEventListener("abort", leave);
      this.#device?.inbox.deliver();
    });
    room.joined.catch(() => signal?.aborted || this.#rooms.get(name)?.joins.size || this.#refusedMeta.set(name, meta));
  }
  get #host() {
    return { session: this.#session, watches: this.#roomWatches, device: this.#device, owner: () => this.owner, onProgress: () => this.#updateState(), send: this.send.bind(this) };
  }
  #statusFor(method) {
    if (!this.#status) throw needsOwner(method);
    return this.#status;
  }
  async #openRoom(what, { signal }, create) {
    const session = this.#session;
    let room;
    const attempt = async (abandoned, [pause, ...pauses] = kickPauses) => {
      abandoned.throwIfAborted();
      let meta;
      [room, meta] = create(this.#host);
      this.#track(room);
      try {
        await room.joined;
        if (meta) await room.update(meta);
        return room;
      } catch (error) {
        if (!isKick(error) || pause === void 0) throw error;
        room.close(toError(error));
        for (const end = Date.now() + pause; Date.now() < end && !session.closed; ) await session.pause(end - Date.now());
        await this.refreshTicket();
        return attempt(abandoned, pauses);
      }
    };
    try {
      return await session.limit(what, attempt, signal);
    } catch (error) {
      room?.close(toError(error));
      throw hasCode(error, "timeout") && room?.refusal || error;
    }
  }
  #track(room) {
    this.#open.add(room);
    room.on("closed", () => {
      this.#open.delete(room);
      this.#updateState();
    });
  }
  #enter(host, name, meta) {
    const entry = { membership: new Membership(host, name, meta), joins: /* @__PURE__ */ new Set(), missedAt: 0 };
    this.#rooms.set(name, entry);
    entry.membership.lease.on("closed", () => this.#rooms.delete(name));
    entry.membership.lease.on("state", () => this.#outbox.changed.notify());
    return entry;
  }
  #noteLoss(service, revision) {
    for (const [name, entry] of this.#rooms) {
      if (name !== (service ?? name) || revision <= Math.max(entry.missedAt, entry.membership.lease.epoch)) continue;
      entry.missedAt = revision;
      for (const room of entry.joins) room.miss("dropped");
    }
  }
  #handlersFor(name, waiting) {
    const entry = name === void 0 ? void 0 : this.#rooms.get(name);
    const joins = [...entry?.joins ?? []];
    if (this.#isJoining(name, waiting)) return void 0;
    const handlers = [...joins.flatMap((room) => room.listeners("message")), ...this.listeners("message")];
    const drop = name !== void 0 && (!entry || waiting > maxUnheard);
    return handlers.length > 0 || drop ? handlers : void 0;
  }
  #isJoining(name, waiting = 0) {
    if (name === void 0) return false;
    if (this.#expectsJoins && this.#initial.has(name) && waiting <= maxUnheard) return true;
    return [...this.#rooms.get(name)?.joins ?? []].some((room) => !room.handedOver);
  }
  #missingListener(name) {
    if (this.#isJoining(name)) return void 0;
    const ofRoom = name && this.#rooms.get(name)?.joins.size ? "room.on('message'), the option onMessage of useRoom, or " : "";
    return `add a listener with ${ofRoom}client.on('message')`;
  }
  #watchCount(room, kind, listener, fail = this.#session.report) {
    if (this.#session.closed) throw this.#session.closed;
    const watch = this.#roomWatches.acquire(room || "", kind);
    try {
      watch.open();
    } catch (error) {
      watch.release();
      throw error;
    }
    let told;
    const tell = () => {
      if (subscriptions.length === 0 || !watch.count || watch.count === told) return;
      told = watch.count;
      call(listener, { people: told.owners, leases: told.leases }, this.#session.report);
    };
    const subscriptions = [watch.on("count", tell), watch.on("failed", (error) => fail(error)), () => watch.release()];
    queueMicrotask(tell);
    return () => subscriptions.splice(0).forEach((stop) => stop());
  }
  #updateState() {
    const { closed, suspended, isOpen } = this.#session;
    this.#outbox.changed.notify();
    if (closed) {
      this.#pageListeners.abort();
      void this.#locks?.close(closed);
    }
    if (this.#state === "connecting" && !this.#settings.background) return;
    if (closed || suspended) return this.#setState("disconnected");
    const restored = this.#state === "connected" || ![...this.#open].some((room) => room.restoring);
    if (isOpen && restored && (this.#device?.state ?? "connected") === "connected") this.#setState("connected");
    else if (this.#state !== "connecting") this.#setState("reconnecting");
  }
  #setState(state) {
    if (state !== this.#state) this.emit("state", this.#state = state);
  }
  #report(thrown) {
    const error = toError(thrown);
    const listeners = this.listeners("error");
    if (listeners.length === 0 && !hasCode(error, "logged_out")) console.error("rollcall:", error);
    for (const listener of listeners) call(listener, error, console.error);
  }
};
export {
  RollcallError,
  connect
};
