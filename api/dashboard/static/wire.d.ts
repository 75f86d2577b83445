// The answers of the API that the page reads. docs/openapi.yaml describes their fields.

export interface Lease {
  ns: string;
  id: string;
  service: string;
  address: string;
  port: number;
  tags: string[];
  meta: Record<string, string>;
  state: string;
  held_reason?: string;
  was_draining?: boolean;
  epoch: number;
  seq: number;
  ttl_ms: number;
  expires_in_ms: number;
  granted_at: string;
  renewed_at: string;
  renewals: number;
  missed: number;
  flapping: boolean;
  rtt_ms: RTT | null;
  revision: number;
  certificate?: Certificate;
  owner?: string;
  parent?: { id: string; epoch: number };
  check?: Check;
  pinged?: boolean;
  contends?: boolean;
  status?: string;
  idle?: boolean;
}

export interface Check {
  status: string;
  output?: string;
}

export interface RTT {
  mean: number;
  p95: number;
}

export interface Certificate {
  ns: string;
  id: string;
  service: string;
  epoch: number;
  cause: string;
  at: string;
  revision: number;
  judge: string;
  last_seq: number;
  last_renewal_age_ms: number;
  last_renewed_at?: string;
  ttl_ms: number;
  overdue_ms: number;
  missed: number;
  judge_stall_ms: number;
  evicted_by?: string;
  parent?: { id: string; epoch: number };
  with_parent?: boolean;
  address?: string;
  port?: number;
  tags?: string[];
  meta?: Record<string, string>;
  owner?: string;
  failed?: boolean;
  reason?: string;
  check?: Check;
  pinged?: boolean;
  contends?: boolean;
}

export interface LeaseEvent {
  revision: number;
  type: string;
  ns: string;
  id: string;
  service: string;
  epoch: number;
  at: string;
  lease?: Lease;
  certificate?: Certificate;
}

export interface Cluster {
  leader: string;
  term: number;
  revision: number;
  protection: Protection;
  nodes: ClusterNode[];
}

export interface Protection {
  holds?: Hold[];
}

export interface Hold {
  ns: string;
  service?: string;
  held: number;
  reason: string;
  since_ms: number;
  ends_ms: number;
}

export interface ClusterNode {
  id: string;
  http_addr: string;
  raft_addr: string;
  gossip_addr: string;
  role: string;
  gossip: string;
  applied: number;
  last_contact_ms: number;
  version: string;
  disk_full?: boolean;
  disk_slow?: boolean;
  blocks_mail?: boolean;
  staleness_ms?: number;
}

export interface Token {
  id: string;
  name?: string;
  role: string;
  state: string;
  namespaces?: string[];
  ids?: string[];
  services?: string[];
  expires_at?: string;
}

export interface Access {
  mode: string;
  token?: Token;
  permissions: string[];
}

export interface NodeInfo {
  id: string;
  dns?: { port: number; zone: string };
  demo?: boolean;
}

export interface SilentPage {
  silent: Pick<Lease, 'id' | 'epoch' | 'ttl_ms' | 'expires_in_ms'>[];
  total: number;
}

export interface Problem {
  code?: string;
  detail?: string;
  reason?: string;
}
