// Jobs and their runs. docs/openapi.yaml describes their fields.

export interface Timing {
  schedule?: string;
  tz?: string;
  ttl_ms?: number;
  grace_ms?: number;
  max_duration_ms?: number;
}

export interface Job extends Timing {
  id: string;
  service?: string;
  tags?: string[];
  state: 'failed' | 'hung' | 'late' | 'running' | 'waiting' | 'ok' | 'paused';
  declared?: boolean;
  warning?: string;
  due_at?: string;
  running_since?: string;
  retry_until?: string;
  succeeded_at?: string;
  last_run?: Run;
  runs?: Run[];
}

export interface Run {
  id?: string;
  result: 'running' | 'ok' | 'failed' | 'stopped' | 'missed' | 'hung' | 'unknown' | 'log';
  reason?: string;
  host?: string;
  started_at?: string;
  ended_at?: string;
  duration_ms?: number;
  output?: string;
}

export interface Jobs {
  jobs: Job[];
  total: number;
  counts: Partial<Record<Job['state'], number>>;
}
