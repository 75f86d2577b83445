/** Returns a deep copy of an argument. structuredClone alone refuses a proxy, such as the reactive state of Vue or Svelte. */
export function copy<T>(value: T): T {
  if (Array.isArray(value)) return value.map(copy) as T;
  if (Object.prototype.toString.call(value) !== '[object Object]') return structuredClone(value);
  return Object.fromEntries(Object.entries(value as object).map(([key, field]) => [key, copy(field)])) as T;
}
