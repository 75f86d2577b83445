import { RollcallError } from './errors.js';

export type Signal = Abort | AbortSignal;

/**
 * An AbortController that is its own signal, for tasks that the application never sees. The real ones are slow to create in Node.js, and each
 * abort without a reason builds an exception with a stack.
 */
export class Abort {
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
