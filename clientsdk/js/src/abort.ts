import { RollcallError } from './errors.js';

/** What the client uses of an AbortSignal. */
export interface Signal {
  readonly aborted: boolean;
  readonly reason: Error | undefined;
  throwIfAborted(): void;
  addEventListener(type: 'abort', listener: () => void): void;
  removeEventListener(type: 'abort', listener: () => void): void;
}

/**
 * An AbortController that is its own signal, for tasks that the application never sees. The real ones are slow to create in Node.js, and each
 * abort without a reason builds an exception with a stack.
 */
export class Abort implements Signal {
  aborted = false;

  #reason: Error | undefined;
  #listeners: Set<() => void> | undefined;

  get reason(): Error | undefined {
    if (this.aborted) this.#reason ??= new RollcallError('closed', 'the operation was aborted');
    return this.#reason;
  }

  abort(reason?: Error): void {
    if (this.aborted) return;
    this.aborted = true;
    this.#reason = reason;

    for (const listener of this.#listeners ?? []) listener();
    this.#listeners = undefined;
  }

  throwIfAborted(): void {
    if (this.aborted) throw this.reason as Error;
  }

  addEventListener(_: 'abort', listener: () => void): void {
    if (!this.aborted) (this.#listeners ??= new Set()).add(listener);
  }

  removeEventListener(_: 'abort', listener: () => void): void {
    this.#listeners?.delete(listener);
  }
}
