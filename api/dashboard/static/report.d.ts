// The availability report. docs/openapi.yaml describes its fields.

export interface Report {
  since: string;
  until: string;
  things: ReportRow[];
}

export interface ReportRow {
  ns: string;
  kind: string;
  name: string;
  watched?: boolean;
  percent?: number;
  outages: number;
  down_ms: number;
  longest_ms: number;
  silenced_ms: number;
  unknown_ms: number;
  excused_ms: number;
  observed_ms: number;
  runs?: { good: number; bad: number; known_since?: string };
}
