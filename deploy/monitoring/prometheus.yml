global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

alerting:
  alertmanagers:
    - static_configs:
        - targets: ["localhost:9093"]

# One job for each cluster, under any name. Keep the forms that fit yours.
scrape_configs:
  # The port of --monitor-addr, which has no TLS and needs no token.
  - job_name: rollcall
    static_configs:
      - targets: ["n1.example:7703", "n2.example:7703", "n3.example:7703"]

  # The HTTP port of a cluster with a secret.
  - job_name: rollcall-secured
    scheme: https
    authorization: {credentials_file: reader.token}
    tls_config: {ca_file: ca.pem}
    static_configs:
      - targets: ["s1.example:7700", "s2.example:7700", "s3.example:7700"]

  # The --monitor-addr of agents, for their checks. The alerts take every target of a cluster's job for a node.
  - job_name: rollcall-agents
    static_configs:
      - targets: ["watcher1.example:7704", "watcher2.example:7704"]
