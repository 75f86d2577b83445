# An ordinary Compose file, and below it what adds rollcall: see docs/guides/docker.md.
#
#   DOCKER_GID=$(stat -c %g /var/run/docker.sock) docker compose up -d --scale web=2
#   dig @127.0.0.1 -p 8600 web.service.consul SRV

services:
  web:
    image: ${WEB_IMAGE:-nginx:alpine}
    restart: always # with unless-stopped, containers stay down after Docker has crashed
    healthcheck:
      test: ["CMD", "wget", "-q", "--spider", "http://127.0.0.1/"]
      interval: 1s
      retries: 2
      start_period: 30s

  rollcall: # one node without tokens, for a trial, and so published only on loopback
    image: ${ROLLCALL_IMAGE:-rollcall:local}
    command: server --node-id n1 --advertise rollcall --dashboard-url http://localhost:7700
    restart: always
    labels: [rollcall.enable=false]
    environment:
      - ROLLCALL_INSECURE=true
      - ROLLCALL_NOTIFY # the receivers of alerts, such as slack=URL, from your shell or .env
    volumes: ["rollcall:/data"]
    ports: ["127.0.0.1:7700:7700"]
  agent: # containers reach it at agent:8500 (Consul API) and 10.86.0.2:8600 (DNS)
    image: ${ROLLCALL_IMAGE:-rollcall:local}
    command: agent --addr rollcall --node docker --data-dir /data --docker-project ${COMPOSE_PROJECT_NAME:-docker}
      --docker-keep-listed --ttl 1m --consul-addr :8500 --dns-addr :8600 --advertise agent --insecure
    restart: always
    depends_on: [rollcall] # so that it stops first, and can leave
    stop_grace_period: 70s # it waits while other containers are stopping
    labels: [rollcall.enable=false]
    environment: ["ROLLCALL_HTTP_ADDR=:8500"] # where the image's health check asks
    group_add: ["${DOCKER_GID:-0}"]
    volumes: ["agent:/data", "${DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock"]
    ports: ["127.0.0.1:8600:8600/udp", "127.0.0.1:8600:8600/tcp"] # HAProxy queries over TCP
    networks:
      default: {ipv4_address: 10.86.0.2} # nginx and HAProxy look up their resolver only when they start

networks:
  default: # any free subnet will do; the range keeps other containers off the agent's address
    ipam:
      config: [{subnet: 10.86.0.0/24, gateway: 10.86.0.1, ip_range: 10.86.0.128/25}]

volumes:
  rollcall: {}
  agent: {}
