/** Returns a deep copy of an argument. structuredClone alone refuses a proxy, such as the reactive state of Vue or Svelte. */
export function copy<T>(value: T): T {
  if (value === undefined || typeof value === 'string' || typeof value === 'number') return value; // structuredClone is slow even for these
  if (Array.isArray(value)) return value.map(copy) as T;
  if (Object.prototype.toString.call(value) !== '[object Object]') return structuredClone(value);
  return Object.fromEntries(Object.entries(value as object).map(([key, field]) => [key, copy(field)])) as T;
}

/** Returns `{ ...a, ...b }` for a frequent call. Node.js 20 gives each result of that a shape of its own, which slows down all code that reads it. */
export function extend<A extends object, B extends object>(a: A, b: B): Omit<A, keyof B> & B {
  return Object.assign({}, a, b);
}

export function isRecord(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
