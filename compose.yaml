# `docker compose up` builds the image and starts the three nodes of
# deploy/compose.yaml. It needs Compose v2 or later: see docs/operating/containers.md.

# The project of `make up`, and so the same volumes, whatever this directory is called.
name: rollcall

services:
  n1:
    extends: {file: deploy/compose.yaml, service: n1}
    pull_policy: never
    # Only one service builds, because parallel builds of one tag can collide.
    build:
      context: .
      # Each comes from the environment, if it is set there.
      args: [BUILDER_IMAGE, BUILD_VERSION, GOPROXY]
  n2:
    extends: {file: deploy/compose.yaml, service: n2}
    pull_policy: never
  n3:
    extends: {file: deploy/compose.yaml, service: n3}
    pull_policy: never

volumes:
  n1: {}
  n2: {}
  n3: {}
