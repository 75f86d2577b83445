// Code generated from clientsdk/js/src by make js. DO NOT EDIT.

// src/node/index.ts
import { connect, RollcallError as RollcallError3 } from "@rollcall/client";

// src/fields.ts
function hide(object, ...names) {
  for (const name of names) Object.defineProperty(object, name, { enumerable: false });
}

// src/time.ts
var defaultTimeout = 3e4;
var lateBy = 20;
var maxDelay = 2 ** 31 - 1;
var doNothing = () => void 0;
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
  if (ms > maxDelay) return doNothing;
  if (typeof document === "undefined") {
    const timer2 = setTimeout(f, ms);
    return () => clearTimeout(timer2);
  }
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
function stepsOf(wanted) {
  return typeof document !== "undefined" && document.hidden ? 1 : wanted;
}
function deadline(ms, f, steps = 1) {
  const step = ms / stepsOf(steps);
  let left = stepsOf(steps);
  let due = performance.now() + step;
  const next = () => {
    const now = performance.now();
    if (--left > 0) cancel = after(step, next);
    else if (now > due + lateBy) cancel = after(lateBy, f);
    else f();
    due = now + step;
  };
  let cancel = after(step, next);
  return () => cancel();
}
function within(ms, promise, late) {
  return new Promise((resolve2) => {
    const cancel = deadline(ms, () => resolve2(Promise.resolve().then(late)));
    const settle = () => {
      cancel();
      resolve2(promise);
    };
    promise.then(settle, settle);
  });
}
function unlessAborted(promise, signal) {
  if (!signal) return promise;
  return new Promise((resolve2, reject) => {
    const abort = () => reject(signal.reason);
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort);
    void promise.then(resolve2, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}
function backoff(failures, max = 5e3) {
  return Math.min(max, 100 * 2 ** failures) * (0.25 + 0.75 * Math.random());
}
var Notifier = class {
  #waiters;
  /** Resolves at the next notify, or after ms. */
  wait(ms = Infinity) {
    return new Promise((resolve2) => {
      const wake = () => {
        cancel();
        this.#waiters?.delete(wake);
        resolve2();
      };
      const cancel = after(ms, wake);
      (this.#waiters ??= /* @__PURE__ */ new Set()).add(wake);
    });
  }
  notify() {
    for (const wake of this.#waiters ?? []) wake();
    this.#waiters = void 0;
  }
};

// src/reason.ts
var ownReason = /* @__PURE__ */ Symbol.for("rollcall.Failure");
var maxReason = 256;
var identifier = /^[A-Za-z_$][\w$]{0,63}$/;
var systemCode = /^E[A-Z][A-Z0-9_]{1,48}$/;
var clientFile = /(^|\/)(rollcall|(js|client)\/dist\/node)\.js$/;
function describe(thrown) {
  try {
    if (!isError(thrown)) return `a thrown ${thrown === null ? "null" : typeof thrown}`;
    if (ownReason in thrown) return thrown.message;
    const place = placeOf(thrown);
    const code = codeOf(thrown);
    return `${typeOf(thrown)}${place ? ` at ${place}` : ""}${code ? ` (${code})` : ""}`;
  } catch {
    return "a thrown object";
  }
}
function textOf(reason) {
  return isError(reason) ? describe(reason) : String(reason);
}
function fitReason(reason) {
  const printable = textOf(reason).slice(0, maxReason).replace(new RegExp("\\p{Cc}", "gu"), " ").replace(new RegExp("\\p{Cs}", "gu"), "");
  const { read } = new TextEncoder().encodeInto(printable, new Uint8Array(maxReason));
  return printable.slice(0, read);
}
function isError(value) {
  return value instanceof Error || Object.prototype.toString.call(value) === "[object Error]";
}
function typeOf({ name, constructor }) {
  return [name, constructor.name].find((type) => type !== "Error" && identifier.test(type)) ?? "Error";
}
function codeOf({ name, code, status, pid, cmd }) {
  if (typeof code === "string") return (name === "RollcallError" ? identifier : systemCode).test(code) ? code : void 0;
  if (pid !== void 0 && typeof status === "number") return `exit code ${status}`;
  if (cmd !== void 0 && typeof code === "number") return `exit code ${code}`;
  return void 0;
}
function placeOf(error) {
  const places = framesOf(error).flatMap(locate).filter(({ path }) => !clientFile.test(path));
  const best = places.find(({ path }) => !path.includes("/node_modules/")) ?? places[0];
  return best && `${best.path.slice(best.path.lastIndexOf("/") + 1)}:${best.line}`;
}
function framesOf({ stack = "", message }) {
  if (/^[^:\n]*@/.test(stack)) return stack.split("\n");
  const header = message ? `: ${message}` : /^[\w$]+/.exec(stack)?.[0] ?? "";
  const start = stack.indexOf(`${header}
    at `);
  if (start < 0 || !message && start > 0) return [];
  const frames = /^(\n {4}at .*)+/.exec(stack.slice(start + header.length));
  return frames?.[0].split("\n") ?? [];
}
function locate(frame) {
  const [, location = "", line = ""] = /(?:^ {4}at (?:async )?(?:[^(]* \()?|^[^@]*@)(.*):(\d+):\d+\)?$/.exec(frame) ?? [];
  const path = location.replaceAll("\\", "/").replace(/[?#].*/, "");
  return /^(\/|[A-Za-z]:\/|[\w-]+:\/\/.*\/)/.test(path) ? [{ path, line }] : [];
}

// src/node/blocking.ts
import { Worker } from "node:worker_threads";
var program = `
const { once } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');
const { batches, done } = require('node:worker_threads').workerData;

const maxSockets = 8;
const headStart = 300; // ms without a response, after which the next node is tried too

async function sendTo({ url, token, ca }, method, pending) {
  const { protocol, pathname } = new URL(url);
  const http = require(protocol === 'https:' ? 'node:https' : 'node:http');
  const secureContext = ca && require('node:tls').createSecureContext({ ca, allowPartialTrustChain: true });
  const agent = new http.Agent({ keepAlive: true, maxSockets, secureContext });
  const headers = { 'user-agent': 'rollcall-js', ...(token && { authorization: 'Bearer ' + token }) };

  await Promise.all([...pending].map(async (path) => {
    const request = http.request(url, { method, path: pathname.replace(/[/]+$/, '') + path, headers, agent });
    const [response] = await once(request.on('error', () => {}).end(), 'response');
    const { statusCode } = response.resume();
    if (statusCode >= 500 || statusCode === 429) throw new Error('HTTP ' + statusCode);
    pending.delete(path);
  }));
}

async function whileResponsesArrive(pending) {
  for (let size; size !== pending.size; await sleep(headStart)) size = pending.size;
}

function sendToAny([target, ...others], method, pending) {
  const sent = sendTo(target, method, pending);
  if (others.length === 0) return sent;

  const next = Promise.race([sent.catch(() => {}), whileResponsesArrive(pending)]).then(() => pending.size > 0 && sendToAny(others, method, pending));
  return Promise.any([sent, next]);
}

Promise.allSettled(batches.map(async ({ targets, method, paths }) => sendToAny(targets, method, new Set(paths)))).then(() => {
  Atomics.store(done, 0, 1);
  Atomics.notify(done, 0);
});
`;
function sendBlocking(batches, timeout) {
  try {
    const done = new Int32Array(new SharedArrayBuffer(4));
    const thread = new Worker(program, { eval: true, execArgv: [], env: {}, workerData: { batches, done } });
    thread.on("error", () => void 0).unref();
    Atomics.wait(done, 0, 0, timeout);
  } catch {
  }
}

// src/node/crash.ts
var maxExitDelay = 5e3;
var reportTimeout = 3e3;
var orderlyCodes = [0, 130, 143];
var clients = /* @__PURE__ */ new Map();
var uncaught;
function reportCrashes(client, access) {
  if (clients.size === 0) process.on("uncaughtExceptionMonitor", noteError).on("exit", leaveAsFailed);
  clients.set(client, access);
  client.on("state", () => {
    if (!client.closed || !clients.delete(client) || clients.size > 0) return;
    process.off("uncaughtExceptionMonitor", noteError).off("exit", leaveAsFailed);
  });
}
function noteError(error, origin) {
  uncaught = { reason: `${origin === "unhandledRejection" ? "unhandled rejection" : "uncaught exception"}: ${describe(error)}`, at: performance.now() };
}
function reasonFor(code) {
  if (code !== 0 && uncaught && performance.now() - uncaught.at <= maxExitDelay) return fitReason(uncaught.reason);
  return orderlyCodes.includes(code) ? void 0 : `exit code ${code}`;
}
function leaveAsFailed(code) {
  const reason = reasonFor(Number(code));
  if (reason === void 0) return;
  const batches = [];
  for (const [client, access] of clients) {
    const leaves = leavesOf(client, reason);
    if (leaves.length === 0) continue;
    sendOnSession(client, leaves);
    batches.push({ method: "DELETE", paths: leaves.map((leave) => pathOf(leave, access.ns)), targets: access.targets() });
  }
  if (batches.length > 0) sendBlocking(batches, reportTimeout);
}
function leavesOf(client, reason) {
  const granted = [...client.leases].filter(({ isGranted }) => isGranted);
  return granted.map(({ id, epoch, state, failure }) => {
    const why = state === "disconnected" ? failure : reason;
    return why === void 0 ? { id, epoch } : { id, epoch, failed: true, reason: why };
  });
}
function sendOnSession({ socket }, leaves) {
  if (!socket) return;
  socket.connection?.cork?.();
  for (const leave of leaves) socket.call({ op: "leave", ...leave }).catch(() => void 0);
  socket.connection?.uncork?.();
}
function pathOf({ id, ...fields }, ns) {
  const query = Object.entries({ ...fields, ns: ns ?? "default" }).map(([name, value]) => `${name}=${encodeURIComponent(value)}`);
  return `/v1/leases/${encodeURIComponent(id)}?${query.join("&")}`;
}

// src/node/credentials.ts
import { readFileSync, statSync } from "node:fs";
import { resolve } from "node:path";
var tokenLike = /^rc_\w*_|_[a-z2-7]{52}|rcsecret_/;
var tokenFormat = /^(rc_[a-z0-9]{1,16}_[a-z2-7]{52}(?:_([a-z2-7]{32}))?)_([0-9a-f]{8})$/;
var base32 = "abcdefghijklmnopqrstuvwxyz234567";
var Credentials = class {
  #trust;
  #tokenFile;
  #cacert;
  #readAt = performance.now();
  constructor(token = "", tokenFile = "", cacert = "") {
    if (token && tokenFile) throw new TypeError("both a token and a token file are given: set only one");
    if (tokenLike.test(tokenFile) || tokenLike.test(cacert)) throw new TypeError("a token is given in place of a path");
    this.#trust = { ...parseToken(token), authorities: "" };
    this.#read(tokenFile, cacert);
    const rereadable = (path) => path && statSync(path).isFile() ? resolve(path) : "";
    this.#tokenFile = rereadable(tokenFile);
    this.#cacert = rereadable(cacert);
  }
  get reloads() {
    return this.#tokenFile !== "";
  }
  /** Reads the files unless that was done within maxAge ms. It returns the same object until one of them changes. */
  current(maxAge = 0) {
    if (performance.now() - this.#readAt < maxAge) return this.#trust;
    this.#readAt = performance.now();
    try {
      this.#read(this.#tokenFile, this.#cacert);
    } catch {
    }
    return this.#trust;
  }
  #read(tokenFile, cacert) {
    if (tokenFile) {
      const token = readFileSync(tokenFile, "utf8").trim();
      if ("rc_".startsWith(token)) throw new TypeError(`${tokenFile} holds no token`);
      if (token !== this.#trust.token) this.#trust = { ...this.#trust, ...parseToken(token) };
    }
    if (cacert) {
      const authorities = readFileSync(cacert, "utf8");
      if (!authorities.includes("-----END CERTIFICATE-----")) throw new TypeError(`${cacert} holds no PEM certificate`);
      if (authorities !== this.#trust.authorities) this.#trust = { ...this.#trust, authorities };
    }
  }
};
function parseToken(token) {
  if (token.includes("rcsecret_")) throw new TypeError("this is the secret of the nodes: rollcall secret show admin-token prints a token");
  const [, body, pin, checksum = ""] = tokenFormat.exec(token) ?? [];
  if (body ? crc32(body) !== parseInt(checksum, 16) : tokenLike.test(token) || /[^ -~]/.test(token)) {
    throw new TypeError("the token is cut off or mistyped: copy the whole line that rollcall token create printed");
  }
  return { token, pin: pin?.split("").reduce((sum, digit) => sum * 32n + BigInt(base32.indexOf(digit)), 0n) };
}
function crc32(text) {
  let sum = ~0;
  for (const byte of Buffer.from(text)) {
    sum ^= byte;
    for (let bit = 0; bit < 8; bit++) sum = sum >>> 1 ^ (sum & 1 ? 3988292384 : 0);
  }
  return ~sum >>> 0;
}

// src/node/endpoint.ts
import { createHash, X509Certificate } from "node:crypto";
import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import net from "node:net";
import tls from "node:tls";
import { RollcallError } from "@rollcall/client";

// src/window.ts
var Window = class {
  limit;
  inFlight = 0;
  #latency = 0;
  // a moving average, in ms
  #waiting;
  constructor(limit) {
    this.limit = limit;
  }
  get full() {
    return this.inFlight >= this.limit;
  }
  noteLatency(ms) {
    this.#latency += (ms - this.#latency) / 8;
  }
  /**
   * Reports whether a caller that has waited since then would probably give up before the response. Under overload that goes for the head of
   * the queue all the time, so sending such requests would leave none that succeeds. Only the last quarter of a wait is at stake, because the
   * latency may stem from a stall that is over.
   */
  isTooLate(since, deadline2) {
    return deadline2 - performance.now() < Math.min(2 * this.#latency, (deadline2 - since) / 4);
  }
  /** Calls resume once, when there is free space and the earlier callers have had their turn. */
  whenFree(resume) {
    (this.#waiting ??= /* @__PURE__ */ new Set()).add(resume);
  }
  /** Calls send, which must not throw, in its turn. If signal aborts before that, the result never settles. */
  run(weight, send, signal) {
    if (!this.full) return this.count(weight, send());
    return new Promise((resolve2) => {
      const resume = () => resolve2(this.run(weight, send));
      this.whenFree(resume);
      signal?.addEventListener("abort", () => this.#waiting?.delete(resume));
    });
  }
  /** Counts a request that has just been sent until its response settles. */
  count(weight, response) {
    const release = () => {
      this.inFlight -= weight;
      for (const resume of this.#waiting ?? []) {
        if (this.full) return;
        this.#waiting?.delete(resume);
        resume();
      }
    };
    this.inFlight += weight;
    response.then(release, release);
    return response;
  }
};

// src/node/endpoint.ts
var maxIdleTime = 3e4;
var handshakeLinger = 2e3;
var exitLinger = 250;
var maxConnections = 32;
function parseEndpoints(list, trust) {
  if (tokenLike.test(list) || /[@?]/.test(list)) throw new TypeError("an address must not contain a token, a password or a query");
  const texts = (list || `${trust.pin ? "https" : "http"}://127.0.0.1:7700`).split(",").map((text) => text.trim()).filter(Boolean);
  if (texts.length === 0) throw new TypeError("the list of addresses is empty: name the nodes, or leave out addr and ROLLCALL_ADDR");
  return texts.map((text) => new Endpoint(parseAddress(text, trust), trust));
}
function targetsOf(endpoints, trust, preferred) {
  const pinned = endpoints.map((endpoint) => endpoint.authorityFor(trust)).find(Boolean) ?? "";
  const ca = pinned + trust.authorities || void 0;
  const host = preferred && new URL(preferred).host;
  const isPreferred = ({ url }) => Number(url.host === host);
  const allowed = endpoints.filter((endpoint) => endpoint.mayGet(trust));
  return allowed.sort((a, b) => isPreferred(b) - isPreferred(a)).map(({ url }) => ({ url: url.href, token: trust.token, ca }));
}
function parseAddress(text, { pin, authorities }) {
  let full = net.isIPv6(text) ? `[${text}]` : text;
  if (!text.includes("://")) {
    const port = authorities && !pin ? 443 : 7700;
    full = `${pin || authorities ? "https" : "http"}://${full.replace(/^(\[.*\]|[^:/]+)(?=\/|$)/, `$1:${port}`)}`;
  }
  const url = /^https?:\/\/[^/?#][^?#]*$/i.test(full) && URL.canParse(full) ? new URL(full) : void 0;
  if (!url || url.port === "0") throw new TypeError(`${text} is not the address of a node: want HOST, HOST:PORT or an http or https URL`);
  return url;
}
var Endpoint = class {
  url;
  /** Each request in flight has a connection. Those that keep or release a lease do not wait behind the others, and a long poll would block them all. */
  lanes = { lease: new Window(maxConnections), short: new Window(maxConnections), poll: new Window(Infinity) };
  #protocol;
  #address;
  #verified;
  #pool;
  constructor(url, trust) {
    this.url = url;
    this.#protocol = url.protocol === "https:" ? https : http;
    this.#address = { host: url.hostname.replace(/[[\]]/g, ""), port: Number(url.port) || (this.#protocol === https ? 443 : 80) };
    this.#refusePlainText(trust);
  }
  /** Returns a class for one WebSocket to this endpoint. */
  bind(WebSocket, trust) {
    const closed = new AbortController();
    const options = { agent: this.#agent(trust), dialSignal: closed.signal };
    return class extends WebSocket {
      constructor(url, protocol) {
        super(url, protocol, options);
        this.once("close", () => closed.abort());
      }
    };
  }
  request(method, target, headers, trust, signal) {
    if (this.#pool?.trust !== trust) this.#pool = { trust, agent: this.#agent(trust, { keepAlive: true, timeout: maxIdleTime }) };
    if (trust.token) headers = { authorization: `Bearer ${trust.token}`, ...headers };
    const options = { method, path: this.url.pathname.replace(/\/+$/, "") + target, headers, agent: this.#pool.agent, signal, dialSignal: signal };
    return this.#protocol.request(this.url, options);
  }
  /** Returns the PEM of the CA that the token names, if this node has been verified with it. */
  authorityFor({ pin }) {
    return this.#verified?.trust.pin === pin ? this.#verified?.pinned : void 0;
  }
  /** A token that names a CA travels in plain text only within this machine. */
  mayGet({ pin }) {
    return !pin || this.#protocol === https || /^(localhost|::1|127(\.\d+){3})$/.test(this.#address.host);
  }
  close() {
    this.#pool?.agent.destroy();
  }
  /** An agent does not see the signal of a request, so that comes as dialSignal. */
  #agent(trust, options) {
    const createConnection = ({ dialSignal }, done) => void this.#connect(trust, dialSignal).then((socket) => done(null, socket.setNoDelay()), done);
    return Object.assign(new this.#protocol.Agent(options), { createConnection });
  }
  #refusePlainText(trust) {
    if (this.mayGet(trust)) return;
    throw new RollcallError("untrusted", `the token is not sent in plain text to another machine: write https://${this.url.host}`);
  }
  async #connect(trust, signal) {
    this.#refusePlainText(trust);
    if (this.#protocol === http) return opened(net.connect(this.#address), "connect", signal);
    if (this.#verified?.trust === trust) {
      const socket2 = await this.#handshake(this.#verified.context, signal).catch(() => void 0);
      if (socket2) return socket2;
    }
    const pinned = trust.pin ? takeAuthority(await this.#handshake("unverified", signal), trust.pin) : "";
    const context = tls.createSecureContext({ ca: pinned + trust.authorities || void 0, allowPartialTrustChain: true });
    const socket = await this.#handshake(context, signal);
    this.#verified = { trust, pinned, context };
    return socket;
  }
  async #handshake(context, signal) {
    const { host, port } = this.#address;
    const checks = context === "unverified" ? { rejectUnauthorized: false } : { rejectUnauthorized: true, secureContext: context };
    const socket = tls.connect({ host, port, servername: net.isIP(host) ? void 0 : host, ...checks });
    return opened(socket, "secureConnect", signal).catch((cause) => {
      if (cause.code === "ERR_SSL_WRONG_VERSION_NUMBER") throw new RollcallError("untrusted", "the node does not speak HTTPS: start it with --secret-file, or use http:// and no token", { cause });
      if (!socket.authorizationError) throw cause;
      const advice = cause.code === "ERR_TLS_CERT_ALTNAME_INVALID" ? `add ${host} to the node's --allowed-hosts` : "set ROLLCALL_TOKEN to a token of this cluster, or ROLLCALL_CACERT to a file with its CA";
      throw new RollcallError("untrusted", `the certificate of the node is not trusted (${cause.code}): ${advice}`, { cause });
    });
  }
};
async function opened(socket, event, signal) {
  try {
    await once(socket, event, { signal });
    return socket;
  } catch (error) {
    const isAbandonedHandshake = signal.aborted && socket instanceof tls.TLSSocket && !socket.connecting;
    if (isAbandonedHandshake) closeAfterHandshake(socket);
    else socket.destroy();
    throw error instanceof AggregateError ? error.errors[0] : error;
  }
}
function closeAfterHandshake(socket) {
  socket.on("error", () => void 0);
  socket.once("secureConnect", () => socket.destroySoon());
  socket.setTimeout(handshakeLinger, () => socket.destroy());
  setTimeout(() => socket.unref(), exitLinger).unref();
}
function takeAuthority(socket, pin) {
  const chain = /* @__PURE__ */ new Set([socket.getPeerCertificate(true)]);
  socket.on("error", () => void 0).destroySoon();
  for (const { issuerCertificate } of chain) {
    if (!issuerCertificate) break;
    chain.add(issuerCertificate);
    const authority = new X509Certificate(issuerCertificate.raw);
    const digest = createHash("sha256").update(authority.publicKey.export({ type: "spki", format: "der" })).digest("hex");
    if (authority.ca && BigInt(`0x${digest.slice(0, 40)}`) === pin) return authority.toString();
  }
  return "";
}

// src/node/request.ts
import { randomUUID } from "node:crypto";
import { once as once2 } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { RollcallError as RollcallError2 } from "@rollcall/client";
var maxResponse = 32 << 20;
var maxStaleness = 1e4;
var maxPause = 2e3;
var checkEvery = 1e3;
var checkSteps = 10;
var fileAge = 1e3;
var namespaced = /^\/v1\/(?!tokens|access|ticket-keys|session|node|cluster(?!\/release$))/;
var idempotent = /^\/v1\/(jobs\/(?!.*\/runs$)|incidents\/|(silences|expectations)$)/;
var renewal = /^\/v1\/(leases\/[^/]+\/heartbeat|heartbeats)$/;
var withoutEffect = ["overloaded", "rate_limited", "too_stale"];
var over = new Error("the request is over");
function prepare(method, target, ns, { query = {}, body, headers }) {
  const [, path, search = ""] = /^(\/[^?#]*)(\?[^#]*)?$/.exec(target) ?? [];
  if (!path || /[^!-~]/.test(path)) throw new TypeError("the path must begin with /, and names in it need encodeURIComponent");
  const params = new URLSearchParams(search.replaceAll("+", "%2B"));
  for (const [name, values] of Object.entries(query)) for (const value of [values ?? []].flat()) params.append(name, String(value));
  if (ns && !params.has("ns") && namespaced.test(path)) params.set("ns", ns);
  const data = body === void 0 || body instanceof Uint8Array ? body : Buffer.from(JSON.stringify(body));
  const reads = method === "GET" && namespaced.test(path) || path === "/v1/lookup";
  if (method === "PUT") headers = { "idempotency-key": randomUUID(), ...headers };
  const wait = Math.max(0, Number(params.get("wait_ms")) || 0);
  const keepsLease = method === "DELETE" ? path.startsWith("/v1/leases/") : renewal.test(path);
  return {
    method,
    target: params.size > 0 ? `${path}?${String(params).replaceAll("+", "%20")}` : path,
    headers: { accept: "application/json", "user-agent": "rollcall-js", ...data && { "content-type": "application/json", "content-length": String(data.length) }, ...headers },
    data,
    wait,
    lane: keepsLease ? "lease" : wait > 0 ? "poll" : "short",
    repeatable: reads || ["GET", "HEAD", "PUT"].includes(method) || method === "DELETE" && !params.has("evict") || idempotent.test(path),
    wantsFresh: reads && !["max_stale_ms", "consistency", "at", "at_revision"].some((name) => params.has(name))
  };
}
var Requests = class {
  #endpoints;
  #credentials;
  #ns;
  #timeout;
  #current;
  // the index of an endpoint
  #pending = /* @__PURE__ */ new Set();
  #checks = /* @__PURE__ */ new Map();
  // that are under way
  #closed;
  constructor(endpoints, credentials, ns, timeout) {
    this.#endpoints = endpoints;
    this.#credentials = credentials;
    this.#ns = ns;
    this.#timeout = timeout;
    this.#current = Math.floor(Math.random() * endpoints.length);
  }
  async send(method, path, options = {}) {
    if (this.#closed) throw this.#closed;
    options.signal?.throwIfAborted();
    const unknown = Object.keys(options).find((key) => !["query", "body", "headers", "timeout", "signal"].includes(key));
    if (unknown) throw new TypeError(`request has no option ${unknown}: pass { body } or { query }`);
    const call = prepare(method.toUpperCase(), path, this.#ns, options);
    const { timeout = this.#timeout + call.wait } = options;
    if (!(timeout > 0)) throw new RangeError("timeout is in ms, and must be positive; Infinity means no limit");
    const ended = new AbortController();
    this.#pending.add(ended);
    try {
      const response = unlessAborted(this.#retry(call, ended.signal), ended.signal);
      return await within(timeout, unlessAborted(response, options.signal), () => {
        throw new RollcallError2("timeout", `${method} ${path} timed out after ${timeout} ms${call.failure ? `: ${call.failure.message}` : ""}`, { cause: call.failure });
      });
    } finally {
      this.#pending.delete(ended);
      ended.abort(over);
    }
  }
  close(reason) {
    this.#closed = reason;
    for (const request of this.#pending) request.abort(reason);
    for (const endpoint of this.#endpoints) endpoint.close();
  }
  async #retry(call, signal) {
    const nodes = this.#endpoints.length;
    const revision = (response) => Number(response?.headers["rollcall-revision"] ?? 0);
    let stale;
    for (let tries = 1, index = this.#current; ; tries++, index = (index + 1) % nodes) {
      const trust = this.#credentials.current(fileAge);
      let response;
      try {
        response = await this.#attempt(call, index, trust, signal);
        if (response.status >= 300 && response.status !== 304) throw refusal(response);
        const staleness = Number(response.headers["rollcall-staleness-ms"] ?? 0);
        if (!call.wantsFresh || staleness <= maxStaleness) return response;
        if (revision(response) > revision(stale)) stale = response;
        throw new RollcallError2("too_stale", "the node has not heard of a leader");
      } catch (error) {
        if (signal.aborted && !call.queued) this.#avoid(index);
        if (signal.aborted || !(error instanceof RollcallError2)) throw error;
        if (error.problem || !call.failure?.problem) call.failure = error;
        const retryable = error.problem ? error.problem.retryable && error.code !== "quota_exceeded" : error.code !== "too_large";
        if (retryable) this.#avoid(index);
        if (stale && tries >= nodes) return stale;
        if (error.code === "unauthenticated" && this.#credentials.current().token !== trust.token) continue;
        const safe = call.repeatable || !call.sent || withoutEffect.includes(error.code);
        if (!retryable || !safe || error.code === "untrusted" && tries >= nodes) throw error;
      }
      const asked = 1e3 * Number(response?.headers["retry-after"]) || 0;
      if (tries % nodes === 0) await sleep(Math.min(maxPause, Math.max(asked, backoff(tries / nodes - 1, maxPause))), void 0, { signal });
    }
  }
  #avoid(index) {
    if (this.#current === index) this.#current = (index + 1) % this.#endpoints.length;
  }
  /** Waits for a slow node as long as the caller does. It gives up on one that fails a health check which another node passes. */
  async #attempt(call, index, trust, signal) {
    const endpoint = this.#endpoints[index];
    const ended = new AbortController();
    const responds = (node) => this.#responds(node, trust);
    const send = () => {
      call.queued = false;
      return exchange(endpoint, call, trust, ended.signal);
    };
    const supervise = async () => {
      for (; ; ) {
        await sleep(checkEvery, void 0, { signal: ended.signal });
        const others = this.#endpoints.filter((node) => node !== endpoint);
        if (others.length === 0 || await responds(endpoint) || ended.signal.aborted || !(await Promise.all(others.map(responds))).includes(true)) continue;
        this.#avoid(index);
        if (call.repeatable || !call.sent) throw new RollcallError2("disconnected", `${endpoint.url.host} does not respond`);
      }
    };
    [call.sent, call.queued] = [false, true];
    const response = endpoint.lanes[call.lane].run(1, send, ended.signal);
    return unlessAborted(Promise.race([response, supervise()]), signal).finally(() => ended.abort(over));
  }
  /** Reports whether a node passes a health check, which all requests share. */
  #responds(node, trust) {
    const check = this.#checks.get(node) ?? checkHealth(node, trust).finally(() => this.#checks.delete(node));
    this.#checks.set(node, check);
    return check;
  }
};
async function checkHealth(node, trust) {
  const overdue = new AbortController();
  let steps = 0;
  const timer = setInterval(() => ++steps === checkSteps && overdue.abort(), checkEvery / checkSteps);
  const passed = await exchange(node, prepare("GET", "/healthz", void 0, {}), trust, overdue.signal).then(() => true, () => false);
  clearInterval(timer);
  return passed;
}
async function exchange(endpoint, call, trust, signal) {
  const request = endpoint.request(call.method, call.target, call.headers, trust, signal);
  request.on("socket", () => call.sent = true).on("error", () => void 0);
  try {
    const [response] = await once2(request.end(call.data), "response");
    const { statusCode: status = 0, headers } = response;
    const chunks = [];
    let length = 0;
    for await (const chunk of response) {
      if ((length += chunk.length) > maxResponse) throw new RollcallError2("too_large", `a response has at most ${maxResponse} bytes`);
      chunks.push(chunk);
    }
    return { status, headers, body: length > 0 ? decode(Buffer.concat(chunks), headers["content-type"]) : void 0 };
  } catch (cause) {
    const doubt = call.sent && !call.repeatable ? "; the request may have taken effect" : "";
    throw new RollcallError2(cause instanceof RollcallError2 ? cause.code : "disconnected", `${endpoint.url.host}: ${cause.message}${doubt}`, { cause });
  }
}
function decode(data, type = "") {
  if (/[/+]json\b/.test(type)) return JSON.parse(String(data));
  return type.startsWith("text/") ? String(data) : data;
}
function refusal({ status, body }) {
  let problem = body;
  if (!problem?.code || !problem.detail) {
    problem = { code: "http_error", status, retryable: status >= 500 || status === 429, detail: `HTTP ${status} ${typeof body === "string" ? body.slice(0, 200) : ""}`.trim() };
  }
  return new RollcallError2(problem.code, problem.detail, { problem });
}

// src/node/serve.ts
import { once as once3 } from "node:events";

// src/address.ts
function splitAddress(fields) {
  const [, ipv6, host = ipv6, digits] = /^\s*(?:\[([^\]]+)\]|([\w.-]*)):(\d+)\s*$/.exec(String(fields.address)) ?? [];
  const port = Number(digits);
  return port > 0 && port < 65536 && port === (fields.port || port) ? { ...fields, address: host, port } : fields;
}
function lacksHost({ address, port }) {
  return Boolean(port) && /^(0\.0\.0\.0|\[?[0:]*::[0:]*\]?)?$/.test(address ?? "");
}

// src/node/serve.ts
var signals = ["SIGTERM", "SIGINT"];
var reportTimeout2 = 5e3;
var leaveTimeout = 1e3;
var listenTimeout = 2e3;
var idleCheck = 100;
async function serve(client, registration, source, options = {}) {
  const { drainDelay = 5e3, shutdownTimeout = 3e4, ...unknown } = options;
  if (Object.keys(unknown).length > 0) throw new TypeError(`serve has no option ${Object.keys(unknown).join(", ")}: it takes drainDelay and shutdownTimeout`);
  if (!(drainDelay >= 0 && shutdownTimeout >= 0)) throw new RangeError("drainDelay and shutdownTimeout are in ms, and must not be negative");
  registration = splitAddress(registration);
  const server = await listen(source, registration.port).catch(async (error) => {
    await within(reportTimeout2, reportFailedStart(client, registration, error), () => void 0).catch(() => void 0);
    throw error;
  });
  const stop = new Notifier();
  const notify = () => stop.notify();
  const connections = trackConnections(server);
  const lease = client.closed ? void 0 : client.start(withLocation(registration, server));
  for (const signal of signals) process.on(signal, notify);
  server.on("close", notify);
  await stop.wait();
  lease?.update({ state: "draining" }).catch(() => void 0);
  server.prependListener("request", refuseKeepAlive);
  if (server.listening) await stop.wait(drainDelay);
  if (server.listening) await shutDown(server, connections, stop.wait(shutdownTimeout));
  for (const signal of signals) process.off(signal, notify);
  if (lease) await within(leaveTimeout, lease.stop(), () => void 0);
}
async function listen(source, port) {
  const server = typeof source === "function" && !("listen" in source) ? await source() : source;
  if (typeof server?.closeIdleConnections !== "function") throw new TypeError("serve takes a server of node:http or node:https, such as createServer(app), or a function that returns one");
  const mayHaveBegun = server._listeningId !== 1;
  if (!server.listening && mayHaveBegun) await within(listenTimeout, once3(server, "listening"), () => void 0);
  if (!server.listening) await once3(server.listen(port), "listening");
  return server;
}
function withLocation(registration, server) {
  const bound = server.address();
  if (!bound || typeof bound === "string") return registration;
  const address = registration.address || (lacksHost(bound) ? void 0 : bound.address);
  return { ...registration, address, port: registration.port || bound.port };
}
async function reportFailedStart(client, registration, error) {
  const isTaken = registration.id && (await client.list({ service: registration.service, prefix: registration.id })).some(({ id }) => id === registration.id);
  if (isTaken) registration = { ...registration, id: void 0 };
  const critical = { ...registration, check: { status: "critical" } };
  const lease = await client.register(critical).catch(() => client.register({ ...critical, address: void 0, port: void 0 }));
  await lease.leave({ failed: true, reason: `cannot start: ${describe(error)}` });
}
function trackConnections(server) {
  const connections = /* @__PURE__ */ new Set();
  server.on("connection", (socket) => connections.add(socket.once("close", () => connections.delete(socket))));
  return connections;
}
function refuseKeepAlive(_, response) {
  response.setHeader("connection", "close");
}
async function shutDown(server, connections, grace) {
  server.close();
  for (const socket of connections) if (socket.bytesRead === 0) socket.destroy();
  const timer = setInterval(() => server.closeIdleConnections(), idleCheck);
  await grace;
  clearInterval(timer);
  server.closeAllConnections();
  for (const socket of connections) socket.destroy();
}

// src/node/index.ts
import { Failure, GiveUp, RollcallError as RollcallError4 } from "@rollcall/client";

// src/node/ticket.ts
import { createPrivateKey, KeyObject, sign } from "node:crypto";
var lists = ["join", "listen", "see", "follow", "send"];
function signTicket(key, claims) {
  const { owner, ns = process.env.ROLLCALL_NS, ttl = 3e5, profile, ...permissions } = claims;
  if (!owner || typeof owner !== "string") throw new TypeError("a ticket needs an owner, which is a string");
  if (!(ttl >= 1e3 && ttl <= 36e5)) throw new RangeError("ttl is in ms, and must be from a second to an hour");
  for (const [name, list = []] of Object.entries(permissions)) {
    if (!lists.includes(name)) throw new TypeError(`signTicket has no option ${name}: it takes owner, ns, ttl, profile, ${lists.join(", ")}`);
    if (Array.isArray(list) ? list.some((entry) => typeof entry !== "string") : name !== "send" || list !== "follow") throw new TypeError(`${name} takes an array of strings`);
  }
  const secret = privateKey(key);
  const [alg, hash] = secret.asymmetricKeyType === "ec" ? ["ES256", "sha256"] : ["EdDSA", null];
  const iat = Math.floor(Date.now() / 1e3);
  const payload = { aud: `rollcall:${ns || "default"}`, sub: owner, iat, exp: iat + Math.ceil(ttl / 1e3), ...permissions, public_profile: profile };
  const signed = [{ alg, typ: "JWT" }, payload].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${sign(hash, Buffer.from(signed), { key: secret, dsaEncoding: "ieee-p1363" }).toString("base64url")}`;
}
function privateKey(given) {
  let cause;
  try {
    const key = given instanceof KeyObject ? given : createPrivateKey(given);
    if (key.type === "private" && (key.asymmetricKeyType === "ed25519" || key.asymmetricKeyDetails?.namedCurve === "prime256v1")) return key;
  } catch (error) {
    cause = error;
  }
  throw new TypeError("signTicket needs the content of a private Ed25519 or P-256 key, such as openssl genpkey -algorithm ed25519 prints", { cause });
}

// src/node/index.ts
var optionNames = ["addr", "ns", "token", "tokenFile", "cacert", "timeout", "onRetry", "owner", "id", "meta", "ttl", "grace", "status"];
async function connectFromEnv(options = {}) {
  const unknown = Object.keys(options).find((key) => !optionNames.includes(key));
  if (unknown) throw new TypeError(`connectFromEnv has no option ${unknown}: it takes an object with ${optionNames.join(", ")}`);
  const { env } = process;
  const { addr = env.ROLLCALL_ADDR, cacert = env.ROLLCALL_CACERT, timeout = defaultTimeout } = options;
  const ns = options.ns || env.ROLLCALL_NS || void 0;
  const { token, tokenFile } = (options.token ?? options.tokenFile) === void 0 ? { token: env.ROLLCALL_TOKEN, tokenFile: env.ROLLCALL_TOKEN_FILE } : options;
  const credentials = new Credentials(token?.trim(), tokenFile, cacert);
  const endpoints = parseEndpoints(String(addr ?? ""), credentials.current());
  const WebSocket = await importWS();
  const dial = (index) => {
    const trust = credentials.current();
    return { WebSocket: endpoints[index].bind(WebSocket, trust), token: trust.token };
  };
  const client = await connect(endpoints.map(({ url }) => url), { ...options, ns, WebSocket, background: true, dialer: { dial, reloads: credentials.reloads } });
  const requests = new Requests(endpoints, credentials, ns, timeout);
  client.on("state", () => client.closed && requests.close(client.closed));
  reportCrashes(client, { ns, targets: () => targetsOf(endpoints, credentials.current(), client.socket?.url) });
  const extended = Object.assign(client, { request: requests.send.bind(requests), serve: serve.bind(void 0, client) });
  hide(extended, "request", "serve");
  return extended;
}
async function importWS() {
  try {
    const ws = await import(
      /* webpackIgnore: true */
      "ws"
    ).catch(() => import("ws"));
    if (typeof ws.default !== "function") throw new TypeError("the bundler has replaced ws with an empty module");
    return ws.default;
  } catch (cause) {
    throw new RollcallError3("no_websocket", "connectFromEnv needs the package ws: run npm install ws", { cause });
  }
}
export {
  Failure,
  GiveUp,
  RollcallError4 as RollcallError,
  connectFromEnv,
  signTicket
};
