# Lets a proxy or Prometheus reach the three nodes under further host names, which they would
# refuse with 403: see docs/operating/proxies.md. Name this file and the hosts in .env:
#
#   COMPOSE_FILE=compose.yaml:deploy/compose.hosts.yaml
#   ROLLCALL_ALLOWED_HOSTS=rollcall.example
#
# The notes in compose.dns.yaml on COMPOSE_FILE apply here too. The list may name both files.

x-hosts: &hosts
  environment:
    ROLLCALL_ALLOWED_HOSTS: ${ROLLCALL_ALLOWED_HOSTS:?set it to the host names, separated by commas}

services:
  n1: *hosts
  n2: *hosts
  n3: *hosts
