import type { Signal } from './abort.js';
import { extend } from './copy.js';
import { refusal, RollcallError, toError } from './errors.js';
import { batchWrites, type Connection } from './machine.js';
import { noteAwake, watchSleep } from './sleep.js';
import { after, deadline, within } from './time.js';
import { traceDial } from './undici.js';
import { Uplink } from './uplink.js';
import { sessionWindow, Window } from './window.js';
import type { Frame, Mail, Push, Request, WatchEvent } from './wire.js';

/** The constructor of a browser's WebSocket, or that of the package `ws`. */
export type WebSocketConstructor = new (url: string, protocol: string) => object;

export interface CallOptions<T> {
  /** How long the node may stay silent before the socket counts as dead, in ms. A slow link extends it. */
  silence?: number;
  /** For how much longer the node may delay a heartbeat, so that it shares a commit with others. */
  maxWait?: number;
  /** Runs before any later frame is handled, which code after an `await` may not. */
  accept?: (response: T) => void;
  /** Calls accept also if the response comes soon after the socket was left for its silence. */
  acceptsLate?: boolean;
}

interface Call {
  length: number;
  sentAt: number;
  acceptLate: ((response: never) => void) | undefined;
  resolve(response: unknown): void;
  reject(error: Error): void;
}

/** A piece of a long frame. */
interface Part {
  op: 'part';
  text: string;
  more?: boolean;
}

interface Stream {
  deliver: (event: WatchEvent, stop: () => void) => void;
  stop: () => void;
  end(error?: Error): void;
}

/** What a socket of the package `ws` has in addition. */
interface NodeWebSocket {
  terminate(): void;
  on(event: 'upgrade', listener: (response: { socket?: Connection }) => void): void;
  /** The request for the upgrade, until it has a response. */
  _req: { writableFinished: boolean } | null;
}

const subprotocol = 'rollcall.v1.json';
const defaultSilence = 8000; // a node responds within 5 s, if only with a problem
const silenceSteps = 4; // so that a process that is too busy to read its socket does not blame the node
const jitter = 500; // a message that is less late counts as on time
const silentTrips = 3; // round trips that a node may always stay silent
const samples = 4; // of the round trip
const maxFrame = 1 << 20;
const closeTimeout = 1000;
const lateFor = 2000; // a node that works responds to a heartbeat within this time
const closeNormal = 1000; // ends leases that leave on close
const closeFailover = 4000; // does not
const closeTooBig = 1009;

/** Adds the likely fix to the errors that the package `ws` gets from a secured cluster. */
function withAdvice(message: string, url: string): string {
  if (/self.signed|unable to (verify|get)/.test(message)) return `${message}; set NODE_EXTRA_CA_CERTS to a file with the output of rollcall secret show ca`;
  return url.startsWith('ws:') && message.endsWith('response: 400') ? `${message}; a secured cluster needs https://` : message;
}

/** Asks for long frames in parts, so that responses to heartbeats can pass them. A proxy may know only the plain subprotocol. */
function dial(WebSocket: WebSocketConstructor, url: string): WebSocket {
  try {
    return new (WebSocket as unknown as typeof globalThis.WebSocket)(url, [`${subprotocol}.parts`, subprotocol]);
  } catch {
    return new WebSocket(url, subprotocol) as WebSocket; // an application's own class need not take a list
  }
}

/** One WebSocket session. It matches responses and events with their requests, and never reconnects. */
export class Socket {
  /** Resolves with the reason when the socket can no longer be used. */
  readonly ended: Promise<RollcallError>;
  readonly url: string;
  reason: RollcallError | undefined;
  /** Only Node.js exposes it. */
  connection: Connection | undefined;
  /** Called once, when the handshake is done. */
  onOpen: (() => void) | undefined;
  /** When the last frame arrived. */
  heardAt = Date.now();
  /** When the program last came back from a long block, which this socket has outlasted. */
  resumedAt = 0;
  readonly uplink = new Uplink();
  readonly window = new Window(sessionWindow);

  #ws: WebSocket & Partial<NodeWebSocket>;
  #stopTrace: () => void;
  #ns: string | undefined;
  #onPush: (push: Push) => void;
  #resolveEnded!: (reason: RollcallError) => void;
  #unsent: string[] | undefined = []; // undefined once the handshake is done
  #calls = new Map<number, Call>();
  #streams = new Map<number, Stream>();
  #lastRID = 0;
  #received = 0;
  #dialedAt = performance.now();
  #openedAt = 0;
  #held: Frame[] | undefined;
  #parts: { text: string; askedAt: number } | undefined; // of a frame that is not complete yet
  #trips: number[] = [];
  #beganAt = 0; // when session_ms was 0, by this machine's clock
  #askedAt = 0; // when the request of the last response was sent
  #unwatchSleep: (() => void) | undefined;
  #cancelProbe: (() => void) | undefined;

  constructor(WebSocket: WebSocketConstructor, url: string, ns: string | undefined, onPush: (push: Push) => void) {
    this.url = url;
    this.#ns = ns;
    this.#onPush = onPush;
    this.ended = new Promise((resolve) => (this.#resolveEnded = resolve));

    const { ws, stop } = traceDial(() => dial(WebSocket, url), (connection) => (this.connection = connection));
    this.#ws = ws;
    this.#stopTrace = stop;
    this.#ws.on?.('upgrade', ({ socket }) => (this.connection = socket));

    this.#ws.onopen = () => {
      stop();
      this.#openedAt = performance.now();
      this.#beganAt = Date.now();
      batchWrites(this.connection); // the credential, and the requests that follow it at once
      for (const text of this.#unsent ?? []) this.#ws.send(text);
      this.#unsent = undefined;
      this.onOpen?.();
      this.onOpen = undefined;
    };
    this.#ws.onmessage = ({ data }) => this.#receive(data as string);
    this.#ws.onerror = (event) => {
      // Browsers do not say why a handshake failed.
      const hint = this.#unsent ? "cannot connect; is the node running, and is this page's origin in its allowed-origins?" : 'the connection failed';
      this.drop(withAdvice((event as ErrorEvent).message || hint, url));
    };
    this.#ws.onclose = ({ code, reason }) => {
      if (code === closeTooBig) {
        const [longest] = [...this.#calls.values()].sort((a, b) => b.length - a.length);
        longest?.reject(new RollcallError('too_large', `the node does not accept a request of ${longest.length} bytes`));
      }
      this.drop(`closed with code ${code} ${reason}`.trim());
    };
  }

  /** The shortest of the latest response times, in ms: the longer ones include waits in the node. */
  get roundTrip(): number {
    return this.#trips.length > 0 ? Math.min(...this.#trips) : 0;
  }

  /** An estimate of roundTrip before the first response. TCP, TLS and the upgrade take one each. */
  get handshakeTrip(): number {
    return Math.round((this.#openedAt - this.#dialedAt) / (this.url.startsWith('wss:') ? 3 : 2));
  }

  /** The connection may still lack its TLS handshake. Only the package `ws` shows that the upgrade was sent. */
  get awaitsTLS(): boolean {
    return this.url.startsWith('wss:') && !this.#openedAt && !this.#ws._req?.writableFinished;
  }

  /** Changes whenever something arrives. In Node.js, a piece of a frame is enough. */
  get progress(): number {
    return this.#received + (this.connection?.bytesRead ?? 0);
  }

  /** The length of the requests that have no response yet. */
  get unanswered(): number {
    return [...this.#calls.values()].reduce((sum, { length }) => sum + length, 0);
  }

  /** Keeps back all frames but the response to the first request, until release. */
  hold(): void {
    this.#held = [];
  }

  release(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const frame of held) if (!this.reason) this.#handle(frame);
  }

  /** Sends a request once. If the socket ends first, the error has the code `disconnected`. */
  call<T>(request: Request, { silence = defaultSilence, maxWait = 0, accept, acceptsLate }: CallOptions<T> = {}): Promise<T> {
    const rid = ++this.#lastRID;
    silence = Math.max(silence, silentTrips * this.roundTrip) + maxWait;
    let cancel: (() => void) | undefined;
    const expectFrame = () => {
      const received = this.#received;
      cancel = deadline(silence, () => (this.#received === received ? this.#leave(`no response for ${silence} ms`) : expectFrame()), silenceSteps);
    };
    return new Promise<T>((resolve, reject) => {
      if (this.reason) throw this.reason;
      const text = JSON.stringify(extend(request, { rid, ns: this.#ns }));
      if (text.length > maxFrame) throw new RollcallError('too_large', `a request has at most ${maxFrame} bytes`);

      const finish = () => {
        cancel?.();
        this.#calls.delete(rid);
      };
      const succeed = (response: T) => {
        finish();
        accept?.(response);
        resolve(response);
      };
      const fail = (error: Error) => {
        finish();
        reject(error);
      };
      this.#calls.set(rid, { length: text.length, sentAt: performance.now(), acceptLate: acceptsLate ? accept : undefined, resolve: succeed, reject: fail });
      expectFrame();

      try {
        if (this.#unsent) this.#unsent.push(text);
        else this.#ws.send(text);
      } catch (error) {
        fail(toError(error));
      }
    });
  }

  /** Delivers the events of a watch. It resolves when signal aborts or deliver calls stop, and rejects when the watch fails. */
  async watch(query: object, deliver: Stream['deliver'], signal: Signal, onOpen?: () => void): Promise<void> {
    const opened = this.call(extend(query, { op: 'watch' }), { accept: onOpen });
    const rid = this.#lastRID;
    let stop!: () => void;
    const ended = new Promise<Error | undefined>((end) => {
      stop = () => end(undefined);
      this.#streams.set(rid, { deliver, stop, end });
      signal.addEventListener('abort', stop);
    });
    try {
      await opened;
      const error = await ended;
      if (error) throw error;
      await this.call({ op: 'unwatch', watch: rid }).catch((refused: unknown) => {
        const hasEnded = refused instanceof RollcallError && refused.problem?.field === 'watch'; // the node may have ended it meanwhile
        if (!hasEnded) throw refused;
      });
    } finally {
      this.#streams.delete(rid);
      signal.removeEventListener('abort', stop);
    }
  }

  /** Asks for any response. Scripts cannot send pings, and `missed` is the cheapest valid request: it only subscribes to the pushes of that name. */
  async probe(silence: number): Promise<void> {
    await this.call({ op: 'missed' }, { silence });
  }

  /** Probes the socket whenever it has received nothing for a whole interval. */
  keepAlive(interval: number, silence: number, received = this.#received): void {
    if (this.reason) return;
    this.#cancelProbe = after(interval, () => {
      if (this.#received === received) this.probe(silence).catch(() => undefined);
      this.keepAlive(interval, silence);
    });
  }

  /**
   * Drops the socket when the program has not run for ms. Its buffered frames are history by then, and it may be dead.
   * If the machine has stayed awake, it outlasts a block of up to maxBlock ms: a busy process can least afford to reconnect all its clients.
   */
  dropAfterSleep(ms: number, maxBlock: number): void {
    this.#unwatchSleep = watchSleep(ms, (gap, unnoticed) => {
      if (gap > maxBlock || unnoticed > jitter) this.drop('the client has slept');
      else this.resumedAt = Date.now();
    });
  }

  stayAwake(): void {
    this.#unwatchSleep?.();
  }

  usable(): boolean {
    noteAwake();
    return !this.reason;
  }

  /** Abandons the socket without ending any lease. */
  drop(why: string, cause?: Error): void {
    if (this.#end(why, cause)) this.#disconnect();
  }

  /** Like drop, but the node may only be slow, so calls that accept a late response still get it. */
  #leave(why: string): void {
    const late = new Map([...this.#calls].filter(([, call]) => call.acceptLate));
    if (late.size === 0) return this.drop(why);

    this.#end(why);
    this.#ws.onmessage = ({ data }) => {
      try {
        const frame = JSON.parse(data as string) as Frame;
        if (frame.op === 'ok') late.get(frame.rid)?.acceptLate?.(frame as never);
      } catch {
        // The socket has ended anyway.
      }
    };
    after(lateFor, () => this.#disconnect());
  }

  #disconnect(): void {
    this.#ws.close(closeFailover);
    this.#terminate();
  }

  /** A WebSocket that waits for a frozen node would keep the process alive. */
  #terminate(): void {
    this.#stopTrace();
    if (this.#ws.terminate) return this.#ws.terminate();

    // Other requests share a connection of HTTP/2. Without an error, undici would keep waiting for a pending one.
    if (this.connection?.alpnProtocol !== 'h2') this.connection?.destroy?.(this.reason as Error);
  }

  /** Tells the node that the client is going away. */
  async close(): Promise<void> {
    if (!this.#end('closed by the client')) return;
    const closed = new Promise<void>((resolve) => (this.#ws.onclose = () => resolve()));
    this.#ws.close(closeNormal);
    await within(closeTimeout, closed, () => this.#terminate());
  }

  #end(why: string, cause?: Error): boolean {
    if (this.reason) return false;
    this.reason = new RollcallError('disconnected', `${this.url}: ${why}`, { cause });
    this.#cancelProbe?.();
    this.#unwatchSleep?.();
    this.#resolveEnded(this.reason);
    for (const call of this.#calls.values()) call.reject(this.reason);
    for (const stream of this.#streams.values()) stream.end(this.reason);
    return true;
  }

  #receive(text: string, askedAt?: number): void {
    if (!this.usable()) return;
    this.heardAt = Date.now();
    this.#received++;
    let frame: Frame | Part;
    try {
      frame = JSON.parse(text) as Frame | Part;
    } catch (error) {
      return this.drop('the peer does not speak the protocol of rollcall', toError(error));
    }
    if (frame.op === 'part') this.#receivePart(frame);
    else if (this.#held && !('rid' in frame && (frame.rid ?? 1) === 1)) this.#held.push(frame);
    else this.#handle(frame, askedAt);
  }

  #receivePart({ text, more }: Part): void {
    // The responses that pass a frame say nothing about its age.
    const parts = (this.#parts ??= { text: '', askedAt: this.#askedAt });
    parts.text += text;
    if (more) return;

    this.#parts = undefined;
    this.#receive(parts.text, parts.askedAt);
  }

  /** Deducts the time that a message has spent in the network and in buffers, and reports whether any is left. */
  #deductDelay(mail: Mail, askedAt: number, sessionMS: number): boolean {
    const sentAt = Math.min(Math.max(this.#beganAt + sessionMS, askedAt), Date.now()); // the bounds correct a clock that drifts
    this.#beganAt = sentAt - sessionMS;
    return Date.now() - sentAt < jitter || mail.expires_in_ms === undefined || (mail.expires_in_ms -= Date.now() - sentAt) > 0;
  }

  #handle(frame: Frame, askedAt = this.#askedAt): void {
    const call = frame.op === 'ok' || frame.op === 'error' ? this.#calls.get(frame.rid ?? 0) : undefined;
    if (call) {
      const trip = performance.now() - Math.max(call.sentAt, this.#openedAt) - ((frame.op === 'ok' && frame.waited_ms) || 0);
      this.#trips = [...this.#trips, Math.max(0, Math.round(trip))].slice(-samples);
      this.#askedAt = Date.now() - (performance.now() - call.sentAt);
    }
    switch (frame.op) {
      case 'ok':
        call?.resolve(frame);
        break;
      case 'error':
        if (frame.rid === null) return this.drop(frame.detail, refusal(frame));
        call?.reject(refusal(frame));
        this.#streams.get(frame.rid)?.end(refusal(frame));
        break;
      case 'event': {
        const stream = this.#streams.get(frame.rid);
        stream?.deliver(frame.event, stream.stop);
        break;
      }
      case 'draining':
        this.drop('the node is shutting down');
        break;
      case 'message':
        if (this.#deductDelay(frame.message, askedAt, frame.session_ms) || frame.message.service) this.#onPush(frame);
        else this.drop('a message has expired on its way'); // the next socket gets the message if it is still pending; a room reports it as missed
        break;
      case 'missed':
      case 'lost':
        this.#onPush(frame);
    }
  }
}
