// The summaries of services and namespaces. docs/openapi.yaml describes their fields.

import type { Instance, Window } from './browse.js';
import type { KindCount, Thing } from './thing.js';
import type { Certificate } from './wire.js';

export type Status = 'down' | 'degraded' | 'stopped' | 'recovered' | 'ok';
export type StatusCounts = Record<Status, number>;
export type Counts = Record<'alive' | 'draining' | 'critical' | 'held' | 'missing', number>;

export interface ServiceHealth {
  service: string;
  status: Status;
  status_since?: string;
  recovered_from?: string;
  counts: Counts;
  deaths: number;
  last_death?: Certificate;
  observed_ms: number;
  down_ms: number;
  excused_ms?: number;
  silenced_ms?: number;
  series?: number[];
  instances?: Instance[];
  thing: Thing;
}

export interface Overview {
  window: Window;
  counts: Counts;
  deaths: number;
  statuses: StatusCounts;
  services: ServiceHealth[];
  voters: { total: number; missing: number };
  verdict: { level: string; headline: string; details?: string; name?: string };
}

export interface NamespaceHealth {
  ns: string;
  kinds: KindCount[];
}

export interface Namespaces {
  namespaces: NamespaceHealth[];
  total: number;
}
