# An ordinary Compose file, and below it what adds rollcall: see docs/guides/docker.md.
#
#   DOCKER_GID=$(stat -c %g /var/run/docker.sock) docker compose up -d --scale web=2
#   dig @127.0.0.1 -p 8600 web.service.consul SRV
version: "2.4" # for docker-compose 1.29

services:
  web:
    image: ${WEB_IMAGE:-nginx:alpine}
    healthcheck:
      test: ["CMD", "wget", "-q", "--spider", "http://127.0.0.1/"]
      interval: 1s
      retries: 2
      start_period: 30s

  rollcall: # one node without tokens, for a trial
    image: ${ROLLCALL_IMAGE:-rollcall:local}
    command: server --node-id n1 --advertise rollcall
    labels: [rollcall.enable=false]
    ports: ["127.0.0.1:7700:7700"]
  agent: # containers reach it at agent:8500 (Consul API) and agent:8600 (DNS)
    image: ${ROLLCALL_IMAGE:-rollcall:local}
    command: agent --addr rollcall --node docker --data-dir /data --docker-project ${COMPOSE_PROJECT_NAME:-docker}
      --consul-addr :8500 --dns-addr :8600 --advertise agent --insecure
    depends_on: [rollcall] # so that it stops first, and can leave
    labels: [rollcall.enable=false]
    environment: ["ROLLCALL_HTTP_ADDR=:8500"] # where the image's health check asks
    group_add: ["${DOCKER_GID:-0}"]
    volumes: ["${DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock"]
    ports: ["127.0.0.1:8600:8600/udp"]
