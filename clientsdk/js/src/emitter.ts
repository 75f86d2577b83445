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
  #names: (keyof Events)[];
  // In the order of names. Most events have one listener or none, and a client has dozens of events, so only a second listener costs a set.
  #listeners: (Listener<never> | Set<Listener<never>> | undefined)[];
  #report: Report;

  /** @internal */
  constructor(names: (keyof Events)[], report: Report) {
    this.#names = names;
    this.#listeners = names.map(() => undefined);
    this.#report = report;
  }

  /** @internal Vue and Pinia wrap only objects with the default tag in a proxy, through which private fields cannot be read. */
  get [Symbol.toStringTag](): string {
    return this.constructor.name;
  }

  /** Adds a listener, and returns a function that removes it. */
  on<Name extends keyof Events>(name: Name, listener: Listener<Events[Name]>): () => void {
    const index = this.#names.indexOf(name);
    if (index < 0) throw new TypeError(`${String(name)} is not an event: want ${this.#names.join(', ')}`);

    const known = this.#listeners[index];
    if (known instanceof Set) known.add(listener);
    else this.#listeners[index] = known ? new Set([known, listener]) : listener;
    return () => this.off(name, listener);
  }

  off<Name extends keyof Events>(name: Name, listener: Listener<Events[Name]>): void {
    const index = this.#names.indexOf(name);
    const known = this.#listeners[index];
    if (known instanceof Set) known.delete(listener);
    else if (known && known === listener) this.#listeners[index] = undefined;
  }

  /** @internal */
  listeners<Name extends keyof Events>(name: Name): Listener<Events[Name]>[] {
    const known = this.#listeners[this.#names.indexOf(name)];
    return (known instanceof Set ? [...known] : known ? [known] : []) as Listener<Events[Name]>[];
  }

  /** @internal */
  hasListeners(name: keyof Events): boolean {
    const known = this.#listeners[this.#names.indexOf(name)];
    return known instanceof Set ? known.size > 0 : known !== undefined;
  }

  /** @internal */
  emit<Name extends keyof Events>(name: Name, value: Events[Name]): void {
    const known = this.#listeners[this.#names.indexOf(name)] as Listener<Events[Name]> | Set<Listener<Events[Name]>> | undefined;
    if (known instanceof Set) for (const listener of [...known]) call(listener, value, this.#report);
    else if (known) call(known, value, this.#report);
  }
}
