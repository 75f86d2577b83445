// The lists of instances, outages, events and locks. docs/openapi.yaml describes their fields.

import type { ServiceHealth } from './health.js';
import type { Certificate, Lease, LeaseEvent } from './wire.js';

export interface Window {
  since: string;
  until: string;
  kept_since?: string;
}

export interface Instance {
  id: string;
  service: string;
  state: string;
  epoch: number;
  ttl_ms: number;
  address?: string;
  port?: number;
  tags?: string[];
  owner?: string;
  parent?: string;
  children?: number;
  pinged?: boolean;
  flapping?: boolean;
  held_reason?: string;
  check?: { status: string; output?: string };
  certificate?: Certificate;
  periods: Period[];
  kept_since?: string;
}

export interface Period {
  state: string;
  from: string;
  to?: string;
  cause?: string;
}

export interface Instances {
  window: Window;
  instances: Instance[];
  total: number;
  states: Record<string, number>;
}

export interface Availability {
  window: Window;
  health: ServiceHealth;
  outages: Outage[];
  outage_count: number;
}

export interface Outage {
  from: string;
  to?: string;
  down_ms: number;
  silenced_ms?: number;
  before: number;
  fewest: number;
  deaths: number;
}

export interface Events {
  events: LeaseEvent[];
  next_cursor?: string;
  kept_since?: string;
}

export interface Lock {
  name: string;
  holders: Lease[];
  waiters: Lease[];
  waiting: number;
  blocked: { id: string; epoch: number; ends_in_ms: number }[];
}
