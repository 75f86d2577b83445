// Things and their states. docs/reference/status.md defines the words, and docs/openapi.yaml the fields.

import type { Incident } from './incident.js';

export interface ThingRef {
  ns?: string;
  kind: string;
  name: string;
  state?: string;
  watched?: boolean;
}

export interface Thing extends ThingRef {
  state: string;
  since?: string;
  reason?: string;
  notice?: string;
  severity?: 'critical' | 'warning';
  silenced?: boolean;
  incident?: number;
  cause?: ThingRef;
  id?: string;
  label?: string;
  service?: string;
  machine?: string;
  address?: string;
  count?: number;
  waiting?: number;
  mail_hidden?: boolean;
}

export interface KindCount {
  kind: string;
  total: number;
  trouble: number;
  silenced: number;
  states: { state: string; count: number }[];
}

export interface Things {
  things: Thing[];
  next_cursor?: string;
  kinds: KindCount[];
}

export interface Description extends Thing {
  incidents: Incident[];
  parts: Thing[];
  next_cursor?: string;
  agent?: { version?: string; problems?: string[] };
  checks?: Check[];
  mailboxes?: { id: string; pending: number; dead: number }[];
  history?: Outages;
}

export interface Check {
  name: string;
  instance?: string;
  status: string;
  output?: string;
}

export interface Outages {
  since: string;
  until: string;
  count: number;
  total_ms: number;
  silenced_ms?: number;
  outages: OutageSpan[];
  unknown: OutageSpan[];
  excused: OutageSpan[];
}

export interface OutageSpan {
  from: string;
  to?: string;
  incident?: number;
  silenced_ms?: number;
}
