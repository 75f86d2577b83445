# Adds DNS to the three nodes: see docs/operating/containers.md. Compose does
# not load this file by itself, so the nodes publish these ports only on request.
#
# Name the file in every command, or once in .env:
#
#   COMPOSE_FILE=compose.yaml:deploy/compose.dns.yaml
#
# Compose then loads compose.override.yaml only if you add it to that list.
#
# An `up` without this file recreates the nodes without DNS, and keeps their data.
# `make up` and `make up-secured` are such commands. After them, add DNS with one of:
#
#   docker compose -p rollcall -f deploy/compose.yaml -f deploy/compose.dns.yaml up -d
#   docker compose -p rollcall -f deploy/compose.yaml -f deploy/compose.secured.yaml -f deploy/compose.dns.yaml up -d n1 n2 n3

x-dns: &dns
  ROLLCALL_DNS_ADDR: ":8600"
  # DNS has no tokens, so even secured nodes show these namespaces to everybody who reaches the port.
  ROLLCALL_DNS_NAMESPACES: ${ROLLCALL_DNS_NAMESPACES:-default}

# The host's port 8600 stays free for an agent.
services:
  n1:
    environment: *dns
    ports: ["127.0.0.1:8601:8600/udp", "127.0.0.1:8601:8600/tcp"]
  n2:
    environment: *dns
    ports: ["127.0.0.1:8602:8600/udp", "127.0.0.1:8602:8600/tcp"]
  n3:
    environment: *dns
    ports: ["127.0.0.1:8603:8600/udp", "127.0.0.1:8603:8600/tcp"]
