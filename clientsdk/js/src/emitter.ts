export type Report = (error: unknown) => void;
export type Listener<T> = (value: T) => unknown;

/** Calls the application's function, so that its failure cannot disturb the client. */
export function call<T>(listener: Listener<T>, value: T, report: Report): void {
  try {
    const result = listener(value);
    if (result instanceof Promise) result.catch(report);
  } catch (error) {
    report(error);
  }
}

/** Events maps the name of each event to the argument of its listeners. */
export class Emitter<Events> {
  #listeners = new Map<keyof Events, Set<Listener<never>>>();
  #report: Report;

  /** @internal */
  constructor(names: (keyof Events)[], report: Report) {
    for (const name of names) this.#listeners.set(name, new Set());
    this.#report = report;
  }

  /** @internal Vue and Pinia wrap only objects with the default tag in a proxy, through which private fields cannot be read. */
  get [Symbol.toStringTag](): string {
    return this.constructor.name;
  }

  /** Adds a listener, and returns a function that removes it. */
  on<Name extends keyof Events>(name: Name, listener: Listener<Events[Name]>): () => void {
    const listeners = this.#listeners.get(name);
    if (!listeners) throw new TypeError(`${String(name)} is not an event: want ${[...this.#listeners.keys()].join(', ')}`);
    listeners.add(listener);
    return () => this.off(name, listener);
  }

  off<Name extends keyof Events>(name: Name, listener: Listener<Events[Name]>): void {
    this.#listeners.get(name)?.delete(listener);
  }

  /** @internal */
  listeners<Name extends keyof Events>(name: Name): Listener<Events[Name]>[] {
    return [...(this.#listeners.get(name) ?? [])] as Listener<Events[Name]>[];
  }

  /** @internal */
  emit<Name extends keyof Events>(name: Name, value: Events[Name]): void {
    for (const listener of this.listeners(name)) call(listener, value, this.#report);
  }
}
