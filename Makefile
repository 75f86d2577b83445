# Targets for people and for .ci/run. `make help` lists them.

GO          ?= go
VERSION     ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
IMAGE       ?= rollcall:local
PROJECT     ?= rollcall
COMPOSE     ?= $(shell docker compose version >/dev/null 2>&1 && echo docker compose || echo docker-compose)
FUZZTIME    ?= 10s
FUZZJOBS    ?= 1
SEEDS       ?= 100000
HOURS       ?= 100
BENCH       ?= .
RACED       ?= ./...
BENCHMARKS  ?= dist/benchmarks.txt
BENCHTIME   ?= 200ms
COUNT       ?= 6
CUTS        ?= 100
SEED        ?= 1
GOLANGCI    := github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
BENCHSTAT   := golang.org/x/perf/cmd/benchstat@v0.0.0-20260908200009-22c9c6c9d4da
# Files of tests that test no disk: in memory where that has room, else where the system keeps such.
SCRATCH     := $(shell test -w /dev/shm && ! grep -q ' /dev/shm .*noexec' /proc/mounts \
	&& test "$$(df -k --output=avail /dev/shm 2>/dev/null | tail -1)" -gt 4194304 2>/dev/null && echo /dev/shm || echo $${TMPDIR:-/tmp})
LDFLAGS     := -s -w -X main.version=$(VERSION)
COMPOSING   := ROLLCALL_IMAGE=$(IMAGE) $(COMPOSE) -p $(PROJECT) -f deploy/compose.yaml
SECURED     := $(COMPOSING) -f deploy/compose.secured.yaml
BROWSER_DIR := api/dashboard/browser

# As the program is released. With one value everywhere, each package is compiled only once.
export CGO_ENABLED := 0

.DEFAULT_GOAL := build

.PHONY: help
help: ## this list
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 16

.PHONY: build
build: ## the binary, in bin/
	$(GO) build -ldflags '$(LDFLAGS)' -o bin/rollcall ./cmd/rollcall

.PHONY: cross
cross: ## compile for the other systems
	GOOS=darwin GOARCH=arm64 $(GO) build -o /dev/null ./cmd/rollcall
	GOOS=windows GOARCH=amd64 $(GO) build -o /dev/null ./cmd/rollcall
	GOOS=linux GOARCH=arm64 $(GO) build -o /dev/null ./cmd/rollcall
	GOOS=linux GOARCH=arm $(GO) build -o /dev/null ./cmd/rollcall

.PHONY: test
test: ## every test that needs nothing but Go
	TMPDIR=$(SCRATCH) $(GO) test ./...

.PHONY: race
race: ## the same under the race detector; RACED= are the packages
	TMPDIR=$(SCRATCH) CGO_ENABLED=1 $(GO) test -race -vet=off $(RACED)

.PHONY: flakes
flakes: ## repeat the tests, shuffled and beside busy loops: ROUNDS (5), BUSY (one per CPU), TESTS (./...; also flags of go test)
	TMPDIR=$(SCRATCH) GO='$(GO)' .ci/flakes $(or $(ROUNDS),5) $(or $(BUSY),$$(getconf _NPROCESSORS_ONLN)) $(or $(TESTS),./...)

.PHONY: scratch
scratch:
	@echo $(SCRATCH)

.PHONY: e2e
e2e: ## real processes: crashes, pauses, partitions
	$(GO) test -tags e2e -count 1 -timeout 20m ./cmd/rollcall/e2e_test

.PHONY: test-clients
test-clients: ## Debian's promtool, vmagent, dig and HAProxy follow a service through failovers; as root
	$(GO) test -tags e2e,clients -count 1 -timeout 10m -v -run '^TestIntegrations' ./cmd/rollcall/e2e_test

.PHONY: interop
interop: build ## clients built from source: the tests of consul/api, consul-template, Traefik's providers, grpc-go
	$(GO) test -C internal/tools/interop -count 1 -parallel 4 -timeout 30m -v .
	$(GO) test -C grpcresolver -count 1 -v ./...

$(BROWSER_DIR)/node_modules: $(BROWSER_DIR)/package-lock.json
	cd $(BROWSER_DIR) && npm ci && touch node_modules

.PHONY: test-dashboard
test-dashboard: build $(BROWSER_DIR)/node_modules ## the dashboard's types, then Chromium against real nodes; needs Node.js 20 and chromium (or CHROMIUM=)
	cd $(BROWSER_DIR) && npm run -s types && TMPDIR=$(SCRATCH) npm -s test

.PHONY: bench-dashboard
bench-dashboard: build $(BROWSER_DIR)/node_modules ## frames a second with 5,000 leases, and what 20 dashboards cost a node; Linux
	cd $(BROWSER_DIR) && npm run -s bench

.PHONY: pictures
pictures: build $(BROWSER_DIR)/node_modules ## take docs/images/*.png from real nodes; six minutes, needs pngquant
	cd $(BROWSER_DIR) && npm run -s pictures

.PHONY: powercut
powercut: ## cut the power of one, two, three nodes, CUTS times, from SEED (needs root and loop devices)
	ROLLCALL_POWERCUTS=$(CUTS) ROLLCALL_POWERCUT_SEED=$(SEED) $(GO) test -tags e2e -count 1 -timeout 24h -v -run '^TestPowerCut' ./cmd/rollcall/e2e_test

.PHONY: failpoints
failpoints: ## kill at every named failpoint of raftstore (builds with the tag failpoint)
	$(GO) vet -tags failpoint ./raftstore ./internal/cli
	$(GO) test -tags failpoint -count 1 -timeout 10m -run '^(TestFailpoints|TestFailuresAreRead|TestVersionTellsOfFailpoints)$$' ./raftstore ./internal/cli

.PHONY: planted
planted: ## plant one bug after another; the simulator and the histories must catch each (builds with the tag planted)
	$(GO) vet -tags planted ./registry/... ./internal/node
	TMPDIR=$(SCRATCH) $(GO) test -tags planted -run '^TestPlantedBugsAreCaught$$' ./registry/sim ./internal/node

.PHONY: e2e-docker
e2e-docker: ## three containers; starts an engine of its own where none runs
	.ci/with-docker $(GO) test -tags e2e_docker -count 1 -timeout 10m ./cmd/rollcall/e2e_test

.PHONY: nemesis
nemesis: build ## real processes, broken under a fleet of clients; as root. SEED=, SCENARIOS=kill,pause+delay,all,pairs, DURATION=, NODES=
	$(GO) build -o bin/nemesis ./internal/tools/nemesis
	bin/nemesis $(if $(SEED),--seed $(SEED)) $(if $(SCENARIOS),--scenarios $(SCENARIOS)) $(if $(DURATION),--duration $(DURATION)) \
		$(if $(NODES),--nodes $(NODES))

.PHONY: sim
sim: ## the simulator, SEEDS of them
	$(GO) test -count 1 -timeout 60m ./registry/sim -run '^TestSeeds$$' -args -seeds $(SEEDS)

.PHONY: virtual
virtual: ## whole nodes under faults for HOURS of virtual time; what clients were told is checked
	$(GO) test -c -o dist/node.test ./internal/node
	TMPDIR=$(SCRATCH) .ci/virtual dist/node.test $(HOURS)

.PHONY: fuzz
fuzz: ## every fuzz target for FUZZTIME, FUZZJOBS packages at once; FUZZDEPS=no collects no coverage in dependencies
	@grep -rl --include='*_test.go' '^func Fuzz' . | xargs -n 1 dirname | sort -u | \
		TMPDIR=$(SCRATCH) GO='$(GO)' xargs -P $(FUZZJOBS) -I PACKAGE .ci/fuzz PACKAGE $(FUZZTIME)

.PHONY: torture
torture: build ## all that breaks it on purpose, at length, as root: SEEDS, HOURS, CUTS, SEED, FUZZTIME; the nemesis in pairs for DURATION (30m)
	$(MAKE) flakes
	$(MAKE) sim
	$(MAKE) virtual
	$(MAKE) planted
	$(MAKE) failpoints
	$(MAKE) powercut
	$(MAKE) nemesis SCENARIOS=pairs DURATION=$(or $(DURATION),30m)
	$(MAKE) fuzz

.PHONY: bench
bench: build ## how many heartbeats a second, on three processes on this machine (docs/benchmarks.md)
	internal/tools/scripts/bench.sh

.PHONY: bench-secured
bench-secured: build ## heartbeats without and with TLS and tokens, in turns; ROUNDS=, DURATION=
	internal/tools/scripts/bench-secured.sh

.PHONY: soak
soak: build ## three processes under a mixed load for DURATION (1h); fails where memory, files or goroutines of one grow
	DURATION='$(or $(DURATION),1h)' internal/tools/scripts/soak.sh

.PHONY: bench-million
bench-million: build ## a million leases: memory, restart, and a tenth of them buried at once; ten minutes
	internal/tools/scripts/million.sh

.PHONY: benchmarks
benchmarks: ## the Go benchmarks of every hot path, into a file; BENCH is a pattern
	@mkdir -p $(dir $(BENCHMARKS))
	$(GO) test -run '^$$' -bench '$(BENCH)' -count $(COUNT) -benchtime $(BENCHTIME) -p 1 -timeout 120m ./... >$(BENCHMARKS) || { cat $(BENCHMARKS); exit 1; }
	@echo 'They stand in $(BENCHMARKS); make benchstat OLD=… NEW=… compares two such files.'

.PHONY: benchstat
benchstat: ## compare two files of make benchmarks: OLD=… NEW=…
	@test -n "$(OLD)" && test -n "$(NEW)" || { echo 'make benchstat OLD=before.txt NEW=after.txt'; exit 2; }
	$(GO) run $(BENCHSTAT) $(OLD) $(NEW)

.PHONY: bench-peers
bench-peers: build ## the same work against etcd and Redis; writes the table of docs/benchmarks.md. PEERS=, WORKS=, ROUNDS=, DURATION=, PORTS=
	$(GO) build -C internal/tools/peers -o ../../../bin/peers .
	bin/peers --write docs/benchmarks.md $(if $(PEERS),--peers $(PEERS)) $(if $(WORKS),--works $(WORKS)) \
		$(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(DURATION),--duration $(DURATION)) $(if $(PORTS),--ports $(PORTS))

.PHONY: test-peers
test-peers: ## tests of what bench-peers runs, against those of rollcall, etcd and Redis that are there
	$(GO) test -C internal/tools/peers ./...

.PHONY: lint
lint: ## golangci-lint, with vet, staticcheck and gofumpt in it; .golangci.yml says what it checks
	$(GO) run $(GOLANGCI) run --build-tags e2e,e2e_docker,clients
	$(GO) run $(GOLANGCI) run --build-tags e2e,e2e_docker,clients,failpoint,planted ./raftstore ./registry/... ./cmd/... ./internal/cli ./internal/node
	cd internal/tools/peers && $(GO) run $(GOLANGCI) run
	cd internal/tools/interop && $(GO) run $(GOLANGCI) run
	cd internal/tools/interop/traefik && $(GO) run $(GOLANGCI) fmt --diff # its types would need all of Traefik compiled
	cd grpcresolver && $(GO) run $(GOLANGCI) run

.PHONY: image
image: ## the container image, without pulling anything; a binary that is up to date is not linked anew
	mkdir -p dist/image/tree/data
	GOOS=linux $(GO) build -ldflags '$(LDFLAGS)' -o dist/image/tree/rollcall ./cmd/rollcall
	docker build --quiet --tag $(IMAGE) --file deploy/Dockerfile dist/image

.PHONY: up
up: image ## three nodes in containers, and wait until they are healthy
	$(COMPOSING) up -d
	@deploy/wait-healthy.sh $$($(COMPOSING) ps -q)
	@echo 'Try: ROLLCALL_ADDR=http://127.0.0.1:7700,http://127.0.0.1:7710,http://127.0.0.1:7720 go run ./cmd/rollcall cluster status'

.PHONY: up-secured
up-secured: image ## the same with a secret, TLS and tokens; prints the line that lets the CLI in
	@deploy/up-secured.sh env $(SECURED)

.PHONY: down
down: ## stop them and forget their data
	$(SECURED) down --volumes --timeout 15
