// Incidents, silences and expectations. docs/openapi.yaml describes their fields.

import type { Timing } from './job.js';
import type { ThingRef } from './thing.js';

export interface Subject {
  kind: 'machine' | 'job' | 'instance' | 'service' | 'lock' | 'node' | 'namespace';
  name: string;
}

export interface Failure {
  id: string;
  cause: string;
  at: string;
  text: string;
  count: number;
  service?: string;
  machine?: string;
  host?: string;
  tags?: string[];
  with_machine?: boolean;
  back_at?: string;
  passes_again?: boolean;
  result?: string;
  output?: string;
}

export interface IncidentMailbox {
  id: string;
  failing?: number;
  held?: number;
  dead?: number;
  expired?: number;
}

export interface Incident {
  id: number;
  subject: Subject;
  thing: ThingRef;
  service?: string;
  cause: string;
  summary: string;
  advice?: string;
  severity?: 'critical' | 'warning';
  source?: string;
  machines?: string[];
  tags?: string[];
  since: string;
  ended_at?: string;
  outcome?: string;
  healthy: number;
  wanted: number;
  failures?: Failure[];
  unlisted?: number;
  mailboxes?: IncidentMailbox[];
  unlisted_mailboxes?: number;
  flapping?: boolean;
  silenced?: boolean;
  dismissal?: { author?: string; reason?: string; at: string };
}

export interface Incidents {
  incidents: Incident[];
  total: number;
  open: number;
}

export interface Silence {
  match: 'any' | 'id' | 'service' | 'machine' | 'tag';
  name: string;
  created_at: string;
  from?: string;
  until: string;
  schedule?: string;
  tz?: string;
  for_ms?: number;
  spares_cluster?: boolean;
  author?: string;
  reason?: string;
}

export interface Expectation extends Timing {
  subject: Subject;
  lock_name?: string;
  min?: number;
  tolerate?: number;
  created_at: string;
}
