// A silent node and a slow one look the same to a single socket. This file holds the other evidence that a client has.

import { after, deadline, stepsOf } from './time.js';

interface Queue {
  pending: number;
  admitted: number;
}

const turns = 8; // of the event loop, which TCP, TLS, the upgrade and the credential may need
const dialsPerTurn = 100;
const storageKey = 'rollcall.node';
const queues = new Map<string, Queue>(); // by URL, while any client of this process has a pending handshake

let dials = 0;
let lastTurn = Promise.resolve();

/** Spreads the dials of a process over turns of its event loop. Thousands at once would block it until the nodes give up on their TLS. */
export function whenMayDial(): Promise<void> {
  if (++dials % dialsPerTurn === 0) lastTurn = lastTurn.then(() => new Promise((resolve) => after(0, resolve)));
  return lastTurn;
}

/** One socket's way from the dial to its admission. */
export class Handshake {
  #url: string;
  #queue: Queue;
  #lastInLine: number; // the value of queue.admitted by which this socket must have had its turn
  #opened = false;
  #timers: (() => void)[] = [];

  constructor(url: string) {
    this.#url = url;
    this.#queue = queues.get(url) ?? { pending: 0, admitted: 0 };
    queues.set(url, this.#queue);
    // A busy node admits the oldest and the newest client in turn.
    this.#lastInLine = this.#queue.admitted + 2 * this.#queue.pending++;
  }

  noteOpen(): void {
    this.#opened = true;
  }

  /**
   * Calls f when the node has shown no progress for ms, unless the handshake ends first. The result cancels the call.
   * The time passes in steps, so a process that is too busy to read its sockets does not blame the node.
   * Progress counts only during the first extendFor ms.
   */
  afterSilence(ms: number, f: () => void, extendFor = Infinity): () => void {
    const until = performance.now() + extendFor;
    const steps = stepsOf(turns);
    let cancelStep: () => void;
    const step = (left: number, progress: number) => {
      cancelStep = after(ms / steps, () => {
        if (this.#progress !== progress && performance.now() < until) step(Math.max(1, steps - 1), this.#progress);
        else if (left > 1) step(left - 1, progress);
        else f();
      });
    };
    const cancel = () => cancelStep();
    step(steps, this.#progress);
    this.#timers.push(cancel);
    return cancel;
  }

  /** Calls f after ms, whatever the progress, unless the handshake ends first. This time passes in steps too. */
  afterLimit(ms: number, f: () => void): () => void {
    const cancel = deadline(ms, f, turns);
    this.#timers.push(cancel);
    return cancel;
  }

  /** It must be called once. */
  end(admitted: boolean): void {
    for (const cancel of this.#timers.splice(0)) cancel();
    if (admitted) this.#queue.admitted++;
    if (--this.#queue.pending === 0) queues.delete(this.#url);
  }

  /** Grows when the socket opens, and when the node admits a socket that may be ahead of it. */
  get #progress(): number {
    return Number(this.#opened) + Math.min(this.#queue.admitted, this.#lastInLine);
  }
}

/** Reports whether this is a page that may have replaced another, whose device is then in its grace period. */
export function mayBeReload(): boolean {
  if (typeof document === 'undefined') return false;
  const [navigation] = (performance.getEntriesByType?.('navigation') ?? []) as PerformanceNavigationTiming[];
  return recallNode() !== null || navigation?.type !== 'navigate';
}

/** Returns the URL of the node that this tab used last, null if none is stored, or undefined if that cannot be known. */
export function recallNode(): string | null | undefined {
  try {
    return typeof document === 'undefined' ? undefined : sessionStorage.getItem(storageKey);
  } catch {
    return undefined; // the browser blocks storage
  }
}

export function rememberNode(url: string): void {
  try {
    if (typeof document !== 'undefined') sessionStorage.setItem(storageKey, url);
  } catch {
    // The storage is blocked or full.
  }
}
