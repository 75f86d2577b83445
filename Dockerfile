# The image holds one static binary and an empty data directory. `docker build .`
# compiles the binary in a container; `make image` compiles it on the host.
# Both BuildKit and the classic builder must understand this file.

# The default follows RELEASE_GO in tests/settings.sh.
ARG BUILDER_IMAGE=golang:1.26.10

FROM scratch AS runtime
USER 65532:65532
# These addresses are beyond loopback, so a node needs ROLLCALL_SECRET_FILE or ROLLCALL_INSECURE=true.
ENV ROLLCALL_DATA_DIR=/data \
    ROLLCALL_HTTP_ADDR=:7700 \
    ROLLCALL_RAFT_ADDR=:7701 \
    ROLLCALL_GOSSIP_ADDR=:7702
EXPOSE 7700 7701 7702 7702/udp
VOLUME /data
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=3s --start-period=10s --retries=5 CMD ["/rollcall", "healthcheck", "--ready"]
ENTRYPOINT ["/rollcall"]
CMD ["server"]

# The target of `make image`, whose context holds /rollcall and /data. The owner makes
# a new volume writable: the engine gives it the owner of the directory that it covers.
# The classic builder runs every stage up to its target, so this one precedes the
# first that pulls an image.
FROM runtime AS prebuilt
COPY --chown=65532:65532 . /

FROM ${BUILDER_IMAGE} AS build
WORKDIR /src
ARG GOPROXY
COPY go.mod go.sum ./
RUN go mod download
COPY . .
# The default version is the commit. The context holds only the references of the
# repository: HEAD is a hash, or names a branch that is a file or a line of packed-refs.
ARG BUILD_VERSION
RUN ref=$(sed 's/^ref: //' .git/HEAD 2>/dev/null); \
    commit=$(grep -hsE "^[0-9a-f]+( $ref)?$" .git/HEAD ".git/$ref" .git/packed-refs | sed -E 's/(.{7}).*/\1/; q'); \
    mkdir -p /tree/data && \
    CGO_ENABLED=0 go build -trimpath -buildvcs=false \
        -ldflags "-s -w -X main.version=${BUILD_VERSION:-$commit}" -o /tree/rollcall ./cmd/rollcall

FROM runtime
COPY --from=build --chown=65532:65532 /tree/ /
