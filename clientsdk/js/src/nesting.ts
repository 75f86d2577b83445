import { RollcallError } from './errors.js';
import { type AsyncStorage, asyncStorage } from './machine.js';

/** A slot of the lock that key identifies among all clusters and namespaces. */
interface Slot {
  key: string;
  limit: number;
}

const occupied = new Set<Slot>(); // while their functions run: a timer keeps its context for longer
let storage: AsyncStorage<Slot[]> | undefined;
const enclosing = () => storage?.getStore()?.filter((slot) => occupied.has(slot)) ?? [];

/** Runs the function of a holder, so that refuseNested knows the calls that come from it. */
export async function occupy<T>(slot: Slot, run: () => T): Promise<Awaited<T>> {
  storage ??= asyncStorage();
  occupied.add(slot);
  try {
    return await (storage ? storage.run([...enclosing(), slot], run) : run());
  } finally {
    occupied.delete(slot);
    if (occupied.size === 0) storage?.disable(); // until Node.js 24, it slows down every promise of the process
  }
}

/** Throws if the functions around the caller occupy all slots of a lock. */
export function refuseNested(name: string, wanted: Slot): void {
  const own = enclosing().filter(({ key }) => key === wanted.key);
  if ([wanted, ...own].every(({ limit }) => own.length < limit)) return;
  throw new RollcallError('locked', `lead would wait for its own caller, which holds the lock ${name}: locks are not reentrant`);
}
