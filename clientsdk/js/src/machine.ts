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

interface UDPSocket {
  on(event: 'connect' | 'error', listener: () => void): UDPSocket;
  connect(port: number, host: string): void;
  address(): { address: string };
  close(): void;
}

interface Modules {
  dgram: { createSocket(type: 'udp4' | 'udp6'): UDPSocket };
  os: OS;
  async_hooks: { AsyncLocalStorage: new <T>() => AsyncStorage<T> };
}

const runtime = globalThis as { process?: { platform?: string; nextTick?(f: () => void): void; getBuiltinModule?<Name extends keyof Modules>(name: Name): Modules[Name] } };
const os = () => runtime.process?.getBuiltinModule?.('os');

/** Returns a variable whose value follows asynchronous calls. */
export function asyncStorage<T>(): AsyncStorage<T> | undefined {
  const hooks = runtime.process?.getBuiltinModule?.('async_hooks');
  return hooks && new hooks.AsyncLocalStorage<T>();
}

/** Reports whether this is Node.js, or a runtime that imitates it. Bundlers give a page a process without a platform. */
export function isNode(): boolean {
  return runtime.process?.platform !== undefined && typeof document === 'undefined';
}

/** Makes one system call of all writes until no promise is left to continue. Node.js runs a tick that a microtask has queued after the last microtask. */
export function batchWrites(stream: { cork?(): void; uncork?(): void } | undefined): void {
  if (!stream?.cork || !runtime.process?.nextTick) return;
  stream.cork();
  void Promise.resolve().then(() => runtime.process?.nextTick?.(() => stream.uncork?.()));
}

/** Returns the address from which this machine reaches a host. Connecting a UDP socket sends no packet, so any port will do. */
export async function addressTowards(host: string): Promise<string | undefined> {
  for (const type of ['udp4', 'udp6'] as const) {
    const udp = runtime.process?.getBuiltinModule?.('dgram').createSocket(type);
    if (!udp) return;

    const address = await new Promise<string | void>((resolve) => udp.on('connect', () => resolve(udp.address().address)).on('error', () => resolve()).connect(7700, host));
    udp.close();
    if (address) return address;
  }
}

/** Returns a mark and the end of the host's name, which is where the names of pods differ. */
export function hostLabel(mark: string): string {
  return mark + (os()?.hostname().replace(/\..*|[^\w-]/g, '').slice(mark.length - 26) || 'host');
}

/**
 * Returns a function that measures the ms since this call. The monotonic clock may stand still while the machine sleeps, so the greater of two
 * clocks counts. Without Linux's uptime the second is the wall clock, on which a step forward looks like a sleep.
 */
export function stopwatch(): () => number {
  const linux = runtime.process?.platform === 'linux' ? os() : undefined;
  const withSleep = () => (linux ? linux.uptime() * 1000 : Date.now());
  const [began, beganWithSleep] = [performance.now(), withSleep()];
  return () => Math.max(performance.now() - began, withSleep() - beganWithSleep);
}
