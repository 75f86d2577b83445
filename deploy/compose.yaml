# Three nodes on one machine: `make up` builds the image and starts them. The
# nodes know each other by host name, so that addresses may change at every
# restart. Format 2.4 is understood by docker-compose 1.29 and, as obsolete but
# harmless, by Compose v2.
version: "2.4"

x-environment: &environment
  ROLLCALL_BOOTSTRAP_EXPECT: "3"
  ROLLCALL_JOIN: n1,n2,n3
  # No secret, so the ports below are published only on loopback. compose.secured.yaml adds a secret.
  ROLLCALL_INSECURE: "true"
  ROLLCALL_LOG_FORMAT: json
  # A removed node that exited would be restarted forever.
  ROLLCALL_WHEN_REMOVED: wait
  # Receivers of alerts, from your environment: see docs/reference/receivers.md.
  ROLLCALL_NOTIFY: ${ROLLCALL_NOTIFY:-}
  ROLLCALL_DASHBOARD_URL: ${ROLLCALL_DASHBOARD_URL:-http://localhost:7700}

x-node: &node
  image: ${ROLLCALL_IMAGE:-rollcall:local}
  restart: always # with unless-stopped, the nodes stay down after Docker has crashed
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 15s
  healthcheck:
    test: ["CMD", "/rollcall", "healthcheck", "--ready"]
    interval: 1s
    timeout: 3s
    retries: 10
    start_period: 20s

services:
  n1:
    <<: *node
    hostname: n1
    environment:
      <<: *environment
      ROLLCALL_NODE_ID: n1
      ROLLCALL_ADVERTISE: n1
    volumes: ["n1:/data"]
    ports: ["127.0.0.1:7700:7700"]
  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *environment
      ROLLCALL_NODE_ID: n2
      ROLLCALL_ADVERTISE: n2
    volumes: ["n2:/data"]
    ports: ["127.0.0.1:7710:7700"]
  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *environment
      ROLLCALL_NODE_ID: n3
      ROLLCALL_ADVERTISE: n3
    volumes: ["n3:/data"]
    ports: ["127.0.0.1:7720:7700"]

volumes:
  n1: {}
  n2: {}
  n3: {}
