// A spread, JSON.stringify and structuredClone copy only the own enumerable properties of an object, and the getters of a class are not its own.

/** Returns getters for Object.defineProperties that a copy includes. A class keeps them in a static field, so that its instances share one shape. */
export function fields<T>(getters: { [Name in keyof T]?: () => T[Name] } & ThisType<T>): PropertyDescriptorMap {
  return Object.fromEntries(Object.entries(getters).map(([name, get]) => [name, { get: get as () => unknown, enumerable: true, configurable: true }]));
}

/** Keeps internal properties out of copies. structuredClone would refuse some of them. */
export function hide<T>(object: T, ...names: (keyof T)[]): void {
  for (const name of names) Object.defineProperty(object, name, { enumerable: false });
}
