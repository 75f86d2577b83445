// What the client needs to know about the machine. Only Node.js 20.16 and later expose it.

interface OS {
  hostname(): string;
  uptime(): number;
}

export interface AsyncStorage<T> {
  getStore(): T | undefined;
  run<R>(store: T, f: () => R): R;
  disable(): void;
}

/** The connection below a WebSocket. */
export interface Connection {
  bytesRead: number;
  localAddress?: string;
  alpnProtocol?: unknown;
  cork?(): void;
  uncork?(): void;
  destroy?(error: Error): void;
}

type Subscribe = (channel: string, listener: (message: never) => void) => void;

interface Modules {
  diagnostics_channel: { subscribe: Subscribe; unsubscribe: Subscribe };
  os: OS;
  async_hooks: { AsyncLocalStorage: new <T>() => AsyncStorage<T> };
}

const runtime = globalThis as { process?: { platform?: string; nextTick?(f: () => void): void; getBuiltinModule?<Name extends keyof Modules>(name: Name): Modules[Name] } };

/** Returns a module of Node.js without an import, which a bundler would try to resolve. */
export function builtin<Name extends keyof Modules>(name: Name): Modules[Name] | undefined {
  return runtime.process?.getBuiltinModule?.(name);
}

/** Returns a variable whose value follows asynchronous calls. */
export function asyncStorage<T>(): AsyncStorage<T> | undefined {
  const hooks = builtin('async_hooks');
  return hooks && new hooks.AsyncLocalStorage<T>();
}

/** Reports whether this is Node.js, or a runtime that imitates it. Bundlers give a page a process without a platform. */
export function isNode(): boolean {
  return runtime.process?.platform !== undefined && typeof document === 'undefined';
}

/** Makes one system call of all writes until no promise is left to continue. Node.js runs a tick that a microtask has queued after the last microtask. */
export function batchWrites(stream: Connection | undefined): void {
  if (!stream?.cork || !runtime.process?.nextTick) return;
  stream.cork();
  void Promise.resolve().then(() => runtime.process?.nextTick?.(() => stream.uncork?.()));
}

/** Returns a mark and the end of the host's name, which is where the names of pods differ. */
export function hostLabel(mark: string): string {
  return mark + (builtin('os')?.hostname().replace(/\..*|[^\w-]/g, '').slice(mark.length - 26) || 'host');
}

/**
 * Returns a function that measures the ms since this call. The monotonic clock may stand still while the machine sleeps, so the greater of two
 * clocks counts. Without Linux's uptime the second is the wall clock, on which a step forward looks like a sleep.
 */
export function stopwatch(): () => number {
  const linux = runtime.process?.platform === 'linux' ? builtin('os') : undefined;
  const withSleep = () => (linux ? linux.uptime() * 1000 : Date.now());
  const [began, beganWithSleep] = [performance.now(), withSleep()];
  return () => Math.max(performance.now() - began, withSleep() - beganWithSleep);
}
