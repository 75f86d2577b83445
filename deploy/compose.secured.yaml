# Gives the nodes of compose.yaml a secret: `make up-secured` runs
# up-secured.sh with both files.
version: "2.4"

x-secured: &secured
  environment:
    ROLLCALL_SECRET_FILE: /secret/cluster.secret
    ROLLCALL_INSECURE: "false"
  volumes: ["secret:/secret:ro"]

services:
  n1: *secured
  n2: *secured
  n3: *secured
  # Runs `rollcall secret …` and ends. It mounts the volume at /data, because a
  # new volume gets the owner of the directory that it covers: the nodes' user.
  secret:
    image: ${ROLLCALL_IMAGE:-rollcall:local}
    entrypoint: ["/rollcall", "secret"]
    command: ["--help"]
    environment:
      ROLLCALL_SECRET_FILE: /data/cluster.secret
    volumes: ["secret:/data"]
    network_mode: none
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    healthcheck: {disable: true}

volumes:
  secret: {}
