# Targets for people and for .ci/run. `make help` lists the everyday ones, and `make help-all` all.

GO          ?= go
MODULE      := github.com/rollcall/rollcall
VERSION     ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
IMAGE       ?= rollcall:local
PROJECT     ?= rollcall
COMPOSE     ?= $(shell docker compose version >/dev/null 2>&1 && echo docker compose || echo docker-compose)
FUZZTIME    ?= 10s
FUZZJOBS    ?= 1
E2EJOBS     ?= 4
RECIPEJOBS  ?= 4
SEEDS       ?= 100000
HOURS       ?= 100
DRAWS       ?= 4000
MODELS      ?= 200
BENCH       ?= .
RACED       ?= ./...
BENCHMARKS  ?= dist/benchmarks.txt
BENCHTIME   ?= 200ms
COUNT       ?= 6
CUTS        ?= 100
SEED        ?= 1
PLATFORMS   ?= linux_amd64 linux_arm64 linux_armv7 darwin_arm64 windows_amd64
VULNDB      ?= golang.org/x/vulndb@v0.0.0-20261105234957-e22db6528018
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.10.0
GOLANGCI    := 2.12.2
ACTIONLINT  := 1.7.12
BENCHSTAT   := golang.org/x/perf/cmd/benchstat@v0.0.0-20260908200009-22c9c6c9d4da
# The last release. The tests upgrade from it, roll back to it, and run its clients against new nodes.
RELEASED    := 868c2b80
ETCD        := v3.7.5
REDIS       := 8.8.0
NATS        := v2.15.3
CENTRIFUGO  := v6.9.1
CONSUL      := 1.7.3
# Debian builds Prometheus without consul_sd_configs.
PROMETHEUS  := dist/prometheus-2.34.0/bin
# The toolchain of releases and images: the newest patch release of the Go version in go.mod.
RELEASE_GO  := go1.26.10
# The TMPDIR of tests that do not test a disk: /dev/shm if it has 4 GiB free, else the system's.
SCRATCH     := $(shell test -w /dev/shm && ! grep -q ' /dev/shm .*noexec' /proc/mounts \
	&& test "$$(df -k --output=avail /dev/shm 2>/dev/null | tail -1)" -gt 4194304 2>/dev/null && echo /dev/shm || echo $${TMPDIR:-/tmp})
CPUS        := $(shell getconf _NPROCESSORS_ONLN 2>/dev/null || echo 2)
# Many tests wait, so more of them run at once than there are CPUs.
PARALLEL    ?= -p $(shell expr $(CPUS) + 2) -parallel $(shell expr $(CPUS) + 2)
# The packages of make test: the core, and three real nodes. They start in this order: first those
# that compile in seconds and give early results, then the longest.
QUICK       := ./api/wire ./gossip/... ./tests/cluster ./api ./raftstore/... ./internal/incident ./clientsdk ./registry/... ./clientsdk/outbox \
	./internal/collector ./internal/node/leader ./internal/job ./internal/tools/planted
# The longest packages of make test-all.
SLOWEST     := ./internal/node ./internal/cli ./api
LDFLAGS     := -s -w -X main.version=$(VERSION)
COMPOSING   := ROLLCALL_IMAGE=$(IMAGE) $(COMPOSE) -p $(PROJECT) -f deploy/compose.yaml
SECURED     := $(COMPOSING) -f deploy/compose.secured.yaml
BROWSER_DIR := api/dashboard/browser
JS_DIR      := clientsdk/js
PEOPLE_DIR  := internal/tools/peers/people
GENERATORS  := tests/guides/testdata/generated
# The modules beside the main one.
MODULES     := grpcresolver docs/examples/traced internal/tools/interop internal/tools/peers

# .ci/run sets these to the programs of conda-forge, which saves their compilation.
RUN_GOLANGCI   ?= $(GO) run github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$(GOLANGCI)
RUN_ACTIONLINT ?= $(GO) run github.com/rhysd/actionlint/cmd/actionlint@v$(ACTIONLINT)

# $(call tagged,TAG,FILES) lists the packages in which files of that pattern depend on a build tag.
tagged = $(sort $(dir $(shell grep -rlE --include='$(2)' '^//go:build .*$(1)' .)))
# $(call packages,PATTERNS) lists the packages that match, each once and in order, as relative paths.
packages = $(patsubst $(MODULE)/%,./%,$(shell $(GO) list -find $(1)))
# With COVER set, go test counts statements. Targets that record no coverage then share the compiled packages of those that do.
COUNTERS = $(if $(COVER),-coverpkg=$(MODULE)/...)
# $(call profile,NAME) are the flags with which go test writes dist/NAME.cover, if COVER is set.
profile = $(if $(COVER),$(COUNTERS) -coverprofile='$(CURDIR)/dist/$(1).cover')

# Without inlining, the project compiles in 60 % of the time. INLINE=no is for work that mostly compiles.
NO_INLINING := '-gcflags=$(MODULE)/...=-l -dwarf=false'
ifeq ($(INLINE),no)
export GOFLAGS += $(NO_INLINING)
endif

# The everyday tests leave cgo as the user has it, and so share compiled packages with a plain go run
# and go test. All other targets turn it off, as in a release.
USER_CGO := $(CGO_ENABLED)
export CGO_ENABLED := 0
test test-all test-rest flakes: CGO_ENABLED := $(USER_CGO)

# These targets keep every CPU busy, so they leave the tests that bound real time to make test-timing.
test test-all test-rest e2e race flakes: export SKIP_TIMING := 1

.DEFAULT_GOAL := build

LIST_TARGETS = awk -F ':.*\#\# ' '/^\#\#@ / { print gap substr($$0, 5) ":"; gap = "\n" } /^[a-z0-9-]+:.*\#\# / { printf "  %-20s%s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Every day

.PHONY: build
build: ## the binary, in bin/
	$(GO) build -ldflags '$(LDFLAGS)' -o bin/rollcall ./cmd/rollcall

# These targets use the same flags, so without COVER each takes from Go's cache what another has passed.
# -vet=off saves an analysis of every dependency; make lint runs go vet. The timeout allows for a busy machine.
RUN_TESTS = mkdir -p dist && TMPDIR=$(SCRATCH) GOGC=400 $(GO) run ./internal/tools/progress -vet=off -timeout 30m $(PARALLEL) $(TESTFLAGS)

.PHONY: test
test: ## after each change: the core, and three real nodes
	@$(RUN_TESTS) $(call profile,quick) $(QUICK)
	@echo 'The quick suite has passed. To test every package, run make test-all'

.PHONY: test-all
test-all: ## before a commit: all tests that need only Go
	@$(RUN_TESTS) $(call profile,main) $(SLOWEST) ./...

.PHONY: lint
lint: lint-go ## golangci-lint, actionlint, and shellcheck if installed
	@if command -v shellcheck >/dev/null; then \
		set -x; shellcheck --severity warning --external-sources --source-path SCRIPTDIR .ci/* deploy/*.sh deploy/package/*.sh tests/bench/*.sh clientsdk/python/*.sh \
			internal/tools/kubernetes/* tests/kubernetes/testdata/*.sh tests/e2e/testdata/*/*.sh; \
	else \
		echo 'shellcheck is not installed: the shell scripts were not checked'; test -z "$$CI"; \
	fi

# Cached findings hold absolute paths, so checkouts cannot share a cache: the exclusions of
# .golangci.yml would look for their lines in another directory.
.PHONY: lint-go
lint-go: export GOLANGCI_LINT_CACHE := $(CURDIR)/dist/golangci-lint
lint-go:
	$(RUN_GOLANGCI) run --build-tags e2e,e2e_docker,clients,deploy
	$(RUN_GOLANGCI) run --build-tags failpoint,e2e $(call tagged,failpoint,*.go)
	for module in $(MODULES); do (cd $$module && $(RUN_GOLANGCI) run) || exit 1; done
	$(RUN_ACTIONLINT) .github/workflows/*.yml

.PHONY: up
up: image ## three nodes in containers, and wait until they are healthy
	$(COMPOSING) up -d
	@deploy/wait-healthy.sh $$($(COMPOSING) ps -q)
	@echo 'Try: ROLLCALL_ADDR=http://127.0.0.1:7700,http://127.0.0.1:7710,http://127.0.0.1:7720 go run ./cmd/rollcall cluster status'

.PHONY: down
down: ## stop the containers and delete their data
	$(SECURED) down --volumes --timeout 15

.PHONY: help
help:
	@$(LIST_TARGETS) | sed '/^$$/,$$d'
	@printf '\n%s\n' 'For test and test-all, TESTFLAGS= go to go test, FULL=1 runs the long forms,'
	@echo 'and COVER=1 records coverage. .ci/run --help lists the stages of CI.'

.PHONY: help-all
help-all: ## all targets: more tests, benchmarks and releases
	@$(LIST_TARGETS)

##@ More tests

.PHONY: test-rest
test-rest: ## the packages of test-all that test leaves out
	@$(RUN_TESTS) $(call profile,rest) $(filter-out $(call packages,$(QUICK)),$(call packages,$(SLOWEST) ./...))

.PHONY: test-grpc
test-grpc: ## the tests of the module grpcresolver, with grpc-go against real nodes
	@mkdir -p dist
	$(GO) test -C grpcresolver -count 1 $(if $(COVER),-coverprofile='$(CURDIR)/dist/grpc.cover') ./...

.PHONY: test-traced
test-traced: ## the test of the example docs/examples/traced, which is a module of its own
	$(GO) test -C docs/examples/traced -count 1 .

.PHONY: test-modules
test-modules: ## go install, the SDK and the gRPC resolver from outside the checkout, through a local git URL
	$(GO) test -tags deploy -count 1 ./tests/modules

.PHONY: cover
cover: ## run test-all and test-grpc, print statement coverage per package, and fail below the floors in .ci/cover
	$(MAKE) test-all test-grpc COVER=1 FULL=1
	GO='$(GO)' .ci/cover dist/main.cover dist/grpc.cover

.PHONY: race
race: ## the tests under the race detector, which needs a C compiler; RACED= selects packages, SHORT=1 runs fewer repetitions
	TMPDIR=$(SCRATCH) GOGC=400 GO='$(GO)' .ci/race $(GO) test -vet=off -timeout 30m $(if $(SHORT),-short) $(RACED)

.PHONY: race-concurrent
race-concurrent: ## the race detector on the tests that have concurrency, as .ci/concurrent selects them
	@selections=$$(.ci/concurrent) && printf '%s\n' "$$selections" | while read -r selection; do $(MAKE) race SHORT=1 RACED="$$selection" </dev/null || exit 1; done

.PHONY: flakes
flakes: ## repeat each test for an equal share of DURATION (45m), at most ROUNDS (500) times, beside BUSY (one per CPU) busy loops; TESTS= packages, RUN= names, TAGS=, RACE=1
	TMPDIR=$(SCRATCH) GOGC=400 GO='$(GO)' $(if $(RACE),.ci/race) $(GO) run ./internal/tools/flakes $(DURATION:%=-duration %) $(ROUNDS:%=-rounds %) $(BUSY:%=-busy %) \
		$(TAGS:%=-tags %) $(if $(value RUN),-run '$(value RUN)') $(or $(TESTS),./...)

.PHONY: fuzz
fuzz: ## every fuzz target for FUZZTIME (10s, or a count such as 3000x), FUZZJOBS packages at once; FUZZGUIDED=no saves compiling, and mutates blindly
	@grep -rl --include='*_test.go' '^func Fuzz' . | xargs -n 1 dirname | sort -u | \
		TMPDIR=$(SCRATCH) GOGC=400 GO='$(GO)' xargs -P $(FUZZJOBS) -I PACKAGE .ci/fuzz PACKAGE $(FUZZTIME) $(if $(filter no,$(FUZZGUIDED)),$(COUNTERS),-fuzz=.)

.PHONY: e2e
e2e: ## end-to-end tests of real processes: crashes, pauses, disk faults, upgrades; E2EJOBS (4) at once
	$(GO) test -tags e2e -count 1 -p 1 -parallel $(E2EJOBS) -timeout 20m $(TESTFLAGS) ./tests/e2e ./tests/locks

.PHONY: sim
sim: ## the deterministic simulator, for SEEDS seeds
	$(GO) test $(COUNTERS) -count 1 -timeout 60m ./registry/sim -run '^TestSeeds$$' -args -seeds $(SEEDS)

.PHONY: incident-model
incident-model: ## incidents, messages, metrics and the overview against a model, and generated crash loops and timelines, for MODELS (200) seeds
	$(GO) test $(COUNTERS) -count 1 -timeout 60m ./internal/incident ./api/internal/scenario_test -run '^(TestModel|TestCrashLoops|TestProperty.*)$$' -args -seeds $(MODELS)

.PHONY: virtual
virtual: dist/node.test ## whole nodes under faults for HOURS of virtual time, then DRAWS actions of an operator, each with a fault; checks the histories for linearizability
	TMPDIR=$(SCRATCH) internal/node/virtual.sh dist/node.test TestVirtualHours $$((($(HOURS) + 1) / 2))
	TMPDIR=$(SCRATCH) internal/node/virtual.sh dist/node.test TestRoutineUnderFaults $$((($(DRAWS) + 19) / 20))
	TMPDIR=$(SCRATCH) internal/node/virtual.sh dist/node.test TestVotesOfAbsentNodesUnderFaults $$((($(DRAWS) + 79) / 80))

.PHONY: conditions
conditions: conditions-virtual ## default settings across regions, on slow disks and under pauses: in virtual time, from SEED and with QUIET (1h) without faults; then real processes
	$(GO) test -tags e2e -count 1 -parallel $(E2EJOBS) -timeout 20m -run '^TestConditions' ./tests/e2e

# One process for each half of the matrix is faster than one for both, see internal/node/virtual.sh.
.PHONY: conditions-virtual
conditions-virtual: dist/node.test ## the part of conditions that runs in virtual time
	printf '%s\n' true false | TMPDIR=$(SCRATCH) GOGC=400 GOMAXPROCS=1 xargs -P 2 -I PAUSES dist/node.test -test.timeout 2h $(TESTFLAGS) \
		-test.run '^TestConditions$$/pauses=PAUSES' -conditions -conditions-seed $(SEED) -quiet $(or $(QUIET),1h)

.PHONY: planted
planted: ## plant one bug after another; the simulator, the histories and the lock test must catch each. SHORT=1 plants a few, BUG= one
	TMPDIR=$(SCRATCH) ROLLCALL_PLANTED=$(or $(BUG),$(if $(SHORT),few,all)) $(GO) test -tags e2e -count 1 -timeout 2h -v -run '^TestPlantedBugsAreCaught$$' ./internal/tools/planted ./tests/locks

.PHONY: failpoints
failpoints: ## kill at every named failpoint of raftstore (builds with the tag failpoint)
	$(GO) test -tags failpoint -count 1 -timeout 10m -run '^(TestFailpoints|TestFailuresAreRead|TestVersionTellsOfFailpoints)$$' $(call tagged,failpoint,*_test.go)

##@ Tests with other programs, or as root

.PHONY: test-timing
test-timing: build build-chat $(BROWSER_DIR)/node_modules ## the tests that bound real time, for an idle machine; as root, with Docker, strace, Node.js 20 and chromium
	MAKEFLAGS= GO='$(GO)' .ci/with-docker .ci/timing
	cd $(BROWSER_DIR) && SKIP_TIMING= TMPDIR=$(SCRATCH) npm run -s test-timing

.PHONY: test-js
test-js: build $(JS_DIR)/node_modules ## lint and pack the JavaScript client, and test the tarball against real nodes; needs Node.js 20
	TMPDIR=$(SCRATCH) node $(JS_DIR)/test/run.js

.PHONY: test-js-short
test-js-short: build $(JS_DIR)/node_modules ## the JavaScript tests that depend most on the version of Node.js, with the node in PATH; no linter or compiler
	TMPDIR=$(SCRATCH) node $(JS_DIR)/test/run.js --short

.PHONY: test-python
test-python: build ## lint the Python client, and test its wheel against real nodes on Python 3.10, and with FULL=1 on 3.14; needs micromamba (or PYTHONS=) and openssl
	TMPDIR=$(SCRATCH) clientsdk/python/check.sh $(PYTHONS)

# First what depends on the version of Python, and then one pass over each feature.
PYTHON_SHORT := test_cleanup.py test_pickling.py test_exits.py test_processes.py test_reasons.py test_aio.py test_security.py \
	test_parsers.py test_hosts.py test_views.py test_package.py::test_readme

.PHONY: test-python-short
test-python-short: build ## a short form of the Python client's tests, with the interpreter PYTHON (python3); needs pytest and openssl
	cd clientsdk/python && TMPDIR=$(SCRATCH) PYTHONPATH=$$PWD/src PYTHONDONTWRITEBYTECODE= \
		$(if $(findstring /,$(PYTHON)),'$(abspath $(PYTHON))',$(or $(PYTHON),python3)) -m pytest --quiet $(PYTHON_SHORT:%=tests/%) $(TESTFLAGS)

# No version is pinned, so that a fresh clone finds out what a new release breaks.
dist/newest:
	$(CONDA_CREATE) $(CURDIR)/$@ nodejs python pytest || { rm -rf dist/newest; false; }

.PHONY: test-newest
test-newest: build dist/newest ## the short forms of both clients' tests on conda-forge's newest Node.js and Python; needs micromamba
	dist/newest/bin/node --version && dist/newest/bin/python --version
	PATH='$(CURDIR)/dist/newest/bin':$$PATH $(MAKE) -o build test-js-short test-python-short

.PHONY: test-python-servers
test-python-servers: build ## the recipes of the Python client; needs Debian's celery, gunicorn, uwsgi-plugin-python3 and python3-{fastapi,pytest,uvicorn}
	cd clientsdk/python && TMPDIR=$(SCRATCH) PYTHONPATH=$$PWD/src /usr/bin/python3 -m pytest --quiet tests/servers.py $(TESTFLAGS)

.PHONY: test-conformance
test-conformance: build $(JS_DIR)/node_modules dist/endings ## the Go, Python and JavaScript clients under the same faults and endings; needs Python, Node.js 20 and micromamba. TESTFLAGS= go to go test
	$(JS_DIR)/node_modules/.bin/eslint -c $(JS_DIR)/eslint.config.js tests/conformance/testdata tests/e2e/testdata tests/locks/testdata
	TMPDIR=$(SCRATCH) $(GO) test -tags deploy -count 1 -skip '^TestRunningHoldersSurvive$$' $(TESTFLAGS) ./tests/conformance

.PHONY: test-crowd
test-crowd: build $(JS_DIR)/node_modules ## 12,000 people return after a restart of all nodes and after a follower's death, also on half a core each; for an idle machine; as root, with Node.js 20; 20 minutes
	ROLLCALL_PEOPLE=12000 TMPDIR=$(SCRATCH) $(GO) test -tags e2e -count 1 -timeout 1h -v -run '^TestNobodyLeavesWhileACrowdReturns$$' ./tests/e2e

.PHONY: test-survival
test-survival: build $(JS_DIR)/node_modules ## the table of every kind of holder, path and fault; needs Python, Node.js 20, nginx, haproxy, caddy and strace. FULL=1 runs all faults with twice the clients, RUN=FAULT some of them, FROM=RELEASE takes that release's proxies
	ROLLCALL_UPGRADE_FROM='$(FROM)' TMPDIR=$(SCRATCH) $(if $(RUN),FULL=1) $(GO) test -tags deploy -count 1 -timeout 30m -v \
		-run '^TestRunningHoldersSurvive$$/($(RUN))' $(TESTFLAGS) ./tests/conformance

# The oldest and the newest Python for TestEndings, which runs the frameworks of the first with both.
CONDA_CREATE = micromamba create --quiet --yes --override-channels --channel conda-forge --prefix
dist/endings:
	$(CONDA_CREATE) $(CURDIR)/$@/3.10 python=3.10 celery=5.6 click=8 django=5.2 exceptiongroup flask=3.1 gunicorn=23 && \
		$(CONDA_CREATE) $(CURDIR)/$@/3.14 python=3.14 || { rm -rf dist/endings; false; }

.PHONY: test-thinlink
test-thinlink: build $(JS_DIR)/node_modules ## a backlog reaches each client over 64 kbit/s, directly and behind nginx; needs Python, Node.js 20 and nginx
	$(JS_DIR)/node_modules/.bin/eslint -c $(JS_DIR)/eslint.config.js tests/thinlink/testdata
	ROLLCALL_UPGRADE_FROM=$(RELEASED) TMPDIR=$(SCRATCH) $(GO) test -tags deploy -count 1 $(TESTFLAGS) ./tests/thinlink

.PHONY: test-metered
test-metered: build $(JS_DIR)/node_modules ## the bytes of an idle device with each client, also behind a NAT and the manual's proxies; as root, with iptables, nginx, haproxy and caddy; eight minutes
	FULL=1 TMPDIR=$(SCRATCH) $(GO) test -tags deploy -count 1 -timeout 20m -v -run '^TestMeteredDevices$$' ./tests/thinlink

.PHONY: test-generated
test-generated: build $(GENERATORS)/node_modules ## generate Go and TypeScript clients from docs/openapi.yaml, and run them against a node; needs Node.js 20
	TMPDIR=$(SCRATCH) $(GO) test -tags deploy -count 1 -run '^TestGenerated' ./tests/guides

.PHONY: test-guides
test-guides: build $(JS_DIR)/node_modules ## the code of the README and the guides, on a plain node and a secured cluster; needs Python, Node.js 20, curl, jq and dig
	TMPDIR=$(SCRATCH) $(GO) test -tags deploy -count 1 -parallel 16 -run '^TestGuides' ./tests/guides

# Users keep the files that they copied from a manual, so the recipes and proxies of this commit are upgraded.
UPGRADED := $(or $(FROM),$(RELEASED))

.PHONY: test-recipes
test-recipes: build $(JS_DIR)/node_modules dist/rollcall-$(UPGRADED)/rollcall ## the manual's servers behind its load balancers, through deploys, crashes, outages and upgrades; as root, with haproxy, nginx, traefik and Docker. FULL=1 runs every cell, RUN=ROW/CELL some, FROM=RELEASE every upgrade from that release's manual
	ROLLCALL_UPGRADE_FROM=$(UPGRADED) TMPDIR=$(SCRATCH) $(GO) test -tags deploy -count 1 -parallel $(RECIPEJOBS) -timeout 60m \
		-run '^TestRecipes$(if $(RUN),/$(RUN),$(if $(FROM),/./^from_))' $(TESTFLAGS) ./tests/recipes

.PHONY: test-dashboard
test-dashboard: build build-backdate $(BROWSER_DIR)/node_modules ## the dashboard's types, then Chromium against real nodes; needs Node.js 20 and chromium (or CHROMIUM=)
	cd $(BROWSER_DIR) && npm run -s types && TMPDIR=$(SCRATCH) npm -s test

.PHONY: test-presence
test-presence: build build-chat $(BROWSER_DIR)/node_modules $(JS_DIR)/node_modules ## the chat example and the React hooks in Chromium, and the snippets of docs/guides/presence.md; also needs python3-jwt and openssl
	cd $(BROWSER_DIR) && TMPDIR=$(SCRATCH) npm run -s test-presence

.PHONY: test-clients
test-clients: dist/rollcall-$(UPGRADED)/rollcall ## Debian's promtool, vmagent, dig and HAProxy follow a service through failovers, and the proxies of docs/operating/proxies.md work; as root. FROM=RELEASE only upgrades behind that release's proxies
	ROLLCALL_UPGRADE_FROM=$(UPGRADED) $(if $(FROM),FULL=1) $(GO) test -tags e2e,clients -count 1 -timeout 10m -v \
		-run '^Test$(if $(FROM),ProxiesSurviveAnUpgrade,(Integrations|Proxies))' ./tests/e2e

.PHONY: test-consul
test-consul: build $(PROMETHEUS) ## consul/api's published tests, replays of Spring, Nomad, Ocelot and APISIX, and traffic through agents under faults; needs consul, traefik and haproxy
	PATH='$(CURDIR)/$(PROMETHEUS)':$$PATH TMPDIR=$(SCRATCH) $(GO) test -C internal/tools/interop -count 1 -parallel 8 -timeout 30m -skip '^TestClients' .

.PHONY: test-oracle
test-oracle: build ## the same requests to Consul and to rollcall, from SEEDS (10) seeds; needs consul 1.7.3
	TMPDIR=$(SCRATCH) $(GO) test -C internal/tools/interop/oracle -count 1 -parallel 2 -timeout 24h . $(if $(filter file,$(origin SEEDS)),,-seeds $(SEEDS))

.PHONY: interop
interop: build $(PROMETHEUS) ## test-consul and test-grpc, and consul-template and Traefik through failovers; prints their delays
	PATH='$(CURDIR)/$(PROMETHEUS)':$$PATH $(GO) test -C internal/tools/interop -count 1 -parallel 8 -timeout 30m -v .
	$(GO) test -C grpcresolver -count 1 -v ./...

.PHONY: test-alerts
test-alerts: build ## the alert rules and the Grafana dashboard's queries, with real Prometheus and Alertmanager; SPEEDUP=1 keeps their durations
	TMPDIR=$(SCRATCH) $(GO) test -tags deploy -count 1 -parallel 3 -timeout 30m -v ./tests/alerts $(if $(SPEEDUP),-args -speedup $(SPEEDUP))

.PHONY: test-kubernetes
test-kubernetes: export PATH := $(CURDIR)/dist/tools/bin:$(PATH)
test-kubernetes: build $(if $(FULL),dist/rollcall-$(RELEASED)/rollcall) ## the Helm chart, its guide and deploy/kubernetes in a real Kubernetes; as root, after .ci/run install. FULL=1 runs all scenarios, RUN= some
	ROLLCALL_UPGRADE_FROM=$(RELEASED) TMPDIR=$(SCRATCH) $(GO) test -tags deploy -count 1 -parallel 3 -timeout 60m -run '$(RUN)' $(TESTFLAGS) ./tests/kubernetes

.PHONY: test-closed
test-closed: export PATH := $(CURDIR)/dist/tools/bin:$(PATH)
test-closed: build ## try each documented way to start a node or an agent from another network namespace; as root, with Helm, Compose v2, iptables and nginx
	TMPDIR=$(SCRATCH) $(GO) test -tags deploy -count 1 -parallel 6 $(TESTFLAGS) ./tests/closed

.PHONY: test-packages
test-packages: dist ## install, upgrade and remove the .deb and the .rpm in a clean Debian that runs systemd; as root
	$(GO) test -tags deploy -count 1 ./tests/packages

.PHONY: e2e-docker
e2e-docker: ## end-to-end tests of three containers; starts a private Docker engine if none is running. FULL=1 also builds the Dockerfile from source. TESTFLAGS= go to go test
	MAKEFLAGS= .ci/with-docker $(GO) test -tags e2e_docker -count 1 -timeout 10m $(TESTFLAGS) ./tests/e2e

.PHONY: test-peers
test-peers: $(JS_DIR)/node_modules $(if $(shell command -v centrifugo),$(PEOPLE_DIR)/node_modules) ## run each workload of bench-peers briefly, on rollcall and on the peers that are in PATH; needs Node.js 20
	$(JS_DIR)/node_modules/.bin/eslint -c $(JS_DIR)/eslint.config.js $(PEOPLE_DIR)
	$(GO) test -C internal/tools/peers ./...

.PHONY: nemesis
nemesis: build $(FROM:%=dist/rollcall-%/rollcall) ## inject faults into real processes under client load; as root. SEED=, SCENARIOS=kill,pause+delay,all,pairs,routine,shrinks, DURATION=, NODES=, DEAD_AFTER=, SPARES=, EDGES=, FROM=RELEASE (upgrades from it first)
	$(GO) build -o bin/nemesis ./internal/tools/nemesis
	bin/nemesis $(if $(SEED),--seed $(SEED)) $(if $(SCENARIOS),--scenarios $(SCENARIOS)) $(if $(DURATION),--duration $(DURATION)) \
		$(if $(NODES),--nodes $(NODES)) $(DEAD_AFTER:%=--dead-node-after %) $(SPARES:%=--spares %) $(EDGES:%=--edges %) $(FROM:%=--upgrade-from dist/rollcall-%/rollcall)

.PHONY: locks
locks: $(JS_DIR)/node_modules ## 20 processes contend for a lock for DURATION (2m), under the faults of SEED; as root, with Python and Node.js 20
	$(GO) test -tags e2e -count 1 -timeout 24h -v ./tests/locks -args -seed $(SEED) -duration $(or $(DURATION),2m)

.PHONY: powercut
powercut: ## cut the power of one, two, three nodes, CUTS times, from SEED (needs root and loop devices)
	ROLLCALL_POWERCUTS=$(CUTS) ROLLCALL_POWERCUT_SEED=$(SEED) $(GO) test -tags e2e -count 1 -timeout 24h -v -run '^TestPowerCut' ./tests/e2e

.PHONY: soak-limits
soak-limits: ## a chat, a fleet and unread mail on small disks and in little memory: four setups (RUN=NAME picks one) for DURATION (10m) each; needs root, loop devices and cgroups
	ROLLCALL_SOAK=$(or $(DURATION),10m) $(GO) test -tags e2e -count 1 -timeout 24h -v -run '^TestSoakWithinLimits$$/$(RUN)' ./tests/e2e

# .ci/run installs Consul, Compose and other programs into dist/tools.
.PHONY: torture
torture: export PATH := $(PATH):$(CURDIR)/dist/tools/bin
torture: build ## the other platforms, and the long runs of what .ci/run keeps short, as root: ROUNDS, SEEDS, MODELS, HOURS, DRAWS, QUIET, CUTS, SEED, FUZZTIME; three runs of the nemesis for DURATION (30m) each, and one of its shrinks
	$(MAKE) dist PLATFORMS=all
	$(MAKE) -o dist vulncheck
	$(MAKE) test-modules FULL=1
	$(MAKE) test-all FULL=1 TESTFLAGS='-shuffle on'
	$(MAKE) flakes DURATION=
	$(MAKE) race FULL=1
	$(MAKE) sim incident-model
	$(MAKE) virtual
	$(MAKE) conditions
	$(MAKE) planted
	$(MAKE) failpoints
	$(MAKE) e2e FULL=1
	$(MAKE) test-timing FULL=1
	$(MAKE) test-crowd
	$(MAKE) test-survival FULL=1
	$(MAKE) test-metered
	$(MAKE) test-recipes test-dashboard test-presence test-python e2e-docker FULL=1
	$(MAKE) test-kubernetes FULL=1
	$(MAKE) test-oracle SEEDS=10
	$(MAKE) powercut
	$(MAKE) soak-limits
	$(MAKE) locks
	$(MAKE) nemesis SCENARIOS=pairs DURATION=$(or $(DURATION),30m)
	$(MAKE) nemesis SCENARIOS=routine DURATION=$(or $(DURATION),30m) FROM=$(RELEASED)
	$(MAKE) nemesis SCENARIOS=routine DURATION=$(or $(DURATION),30m) FROM=$(RELEASED) SPARES=1 EDGES=1
	$(MAKE) nemesis SCENARIOS=shrinks DURATION= NODES=5 DEAD_AFTER=5s
	$(MAKE) benchmarks-once
	$(MAKE) bench-sizing
	$(MAKE) fuzz

##@ Benchmarks

.PHONY: bench
bench: build ## heartbeats per second, on three processes on this machine (docs/internals/benchmarks.md)
	tests/bench/bench.sh

.PHONY: bench-secured
bench-secured: build ## heartbeats without and with TLS and tokens, in turns; ROUNDS=, DURATION=
	tests/bench/bench-secured.sh

# The server of each peer, and those that a run needs: Centrifugo needs Redis, and ROUNDS=0 none.
server_etcd       := dist/etcd-$(ETCD)/etcd
server_redis      := dist/redis-$(REDIS)/bin/redis-server
server_nats       := dist/nats-$(NATS)/nats-server
server_centrifugo := dist/centrifugo-$(CENTRIFUGO)/centrifugo $(server_redis)
server_consul     := dist/consul-$(CONSUL)/bin/consul
comma             := ,
SERVERS           := $(if $(filter 0,$(ROUNDS)),,$(foreach peer,$(or $(subst $(comma), ,$(PEERS)),etcd redis nats centrifugo consul),$(server_$(peer))))
BASELINE_BINARY   := $(if $(BASELINE),$(or $(realpath $(BASELINE)),dist/baseline-$(shell git rev-parse --short '$(BASELINE)^{commit}')/rollcall))
# A commit brings its own JavaScript client, and a binary does not.
BASELINE_CLIENT   := $(if $(realpath $(BASELINE)),,$(BASELINE_BINARY:%=%.mjs))
# Only the workloads presence and crowd need npm packages.
NPM_PACKAGES      := $(if $(filter 0,$(ROUNDS)),,$(if $(filter presence crowd,$(or $(subst $(comma), ,$(WORKS)),presence)), \
	$(JS_DIR)/node_modules $(if $(findstring centrifugo,$(SERVERS)),$(PEOPLE_DIR)/node_modules)))

.PHONY: bench-peers
bench-peers: build $(SERVERS) $(BASELINE_BINARY) $(BASELINE_CLIENT) $(NPM_PACKAGES) ## rollcall against etcd, Redis, NATS, Centrifugo and Consul; updates docs/internals/benchmarks.md. PEERS=, WORKS=, ROUNDS=, DURATION=, PEOPLE=, PORTS=, BASELINE=, SYNC_DELAY=
	$(GO) build -C internal/tools/peers -o ../../../bin/peers .
	for server in $(SERVERS); do PATH='$(CURDIR)'/$${server%/*}:$$PATH; done; \
	bin/peers --write docs/internals/benchmarks.md $(if $(PEERS),--peers $(PEERS)) $(if $(WORKS),--works $(WORKS)) \
		$(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(DURATION),--duration $(DURATION)) $(if $(PORTS),--ports $(PORTS)) \
		$(if $(BASELINE),--baseline $(BASELINE_BINARY)) $(BASELINE_CLIENT:%=--baseline-client %) \
		$(PEOPLE:%=--people %) $(if $(SYNC_DELAY),--sync-delay $(SYNC_DELAY))

.PHONY: bench-locks
bench-locks: ## handovers of a lock on rollcall and etcd; writes their table in internal/tools/peers/results.md. ROUNDS=, DURATION=, PORTS=
	$(MAKE) bench-peers PEERS=rollcall,etcd WORKS=locks

.PHONY: bench-leases
bench-leases: ## 10,000 leases in one Go client: CPU against a Gateway, memory, and that none is lost on a busy machine or with the leader; Linux, six minutes
	TMPDIR=$(SCRATCH) $(GO) test -run '^$$' -bench '^BenchmarkManyLeases' -benchtime 1x -timeout 20m ./tests/burst

.PHONY: bench-presence
bench-presence: build ## 1,500 and 15,000 people who follow each other, and the highest rate of arrivals; PEOPLE=, DURATION=, PORTS=; six minutes
	tests/bench/bench-presence.sh

.PHONY: bench-people
bench-people: build $(JS_DIR)/node_modules ## bytes and delay of a room's people in the JavaScript client, also on a thin link; a minute
	node $(JS_DIR)/test/bench.js

.PHONY: bench-thinlink
bench-thinlink: build $(JS_DIR)/node_modules ## how long a backlog takes to each client, over 64 kbit/s and on loopback; needs what test-thinlink does; four minutes
	TMPDIR=$(SCRATCH) $(GO) test -tags deploy -run '^$$' -bench '$(BENCH)' -benchtime 1x $(TESTFLAGS) ./tests/thinlink

.PHONY: bench-million
bench-million: build ## a million leases: memory, restart, and a tenth of them expiring at once; ten minutes
	tests/bench/bench-million.sh

.PHONY: bench-expiry
bench-expiry: build ## that mass expiry, in turn with the older program BASELINE=; ROUNDS=, LEASES=, PORTS=; ten minutes
	tests/bench/bench-expiry.sh

.PHONY: bench-sizing
bench-sizing: ## check the memory that docs/operating/cluster.md gives for each installation and record; BENCH= selects rows; Linux, 15 GiB of free disk, ten minutes
	$(GO) test -run '^$$' -bench '^BenchmarkSizing/$(BENCH)' -benchtime 1x -timeout 60m ./tests/sizing

.PHONY: bench-growth
bench-growth: ## how time and memory of every request grow with ten times the state; under a minute
	$(GO) test -run '^$$' -bench '^BenchmarkGrowth$$' -benchtime 1x ./api

.PHONY: bench-agent
bench-agent: build ## memory and CPU time of an agent with 100 HTTP checks, also beside 5,000 instances; PACKAGED=1 uses the flags of the packages, and DNS; Linux, two minutes
	$(GO) test -C internal/tools/interop -run '^$$' -bench '^BenchmarkAgent$$' -benchtime 1x . $(if $(PACKAGED),-packaged)

.PHONY: bench-python
bench-python: build ## memory and CPU time of a Python process that holds 100 leases, and its rates in bursts; Linux, three minutes
	python3 clientsdk/python/tests/bench.py
	python3 clientsdk/python/tests/bench.py bursts

.PHONY: bench-traffic
bench-traffic: build ## requests that fail in deploys, restarts and faults, with rollcall and with Consul; needs consul, traefik, haproxy and iptables; twelve minutes
	$(GO) test -C internal/tools/interop -exec 'unshare --net --map-root-user' -timeout 1h -v -run '^$$' -bench '^BenchmarkTraffic$$' -benchtime 1x .

.PHONY: bench-dashboard
bench-dashboard: build build-backdate $(BROWSER_DIR)/node_modules ## the overview of 300,000 leases, frames per second, and what 20 dashboards cost a node; Linux
	cd $(BROWSER_DIR) && npm run -s bench

.PHONY: benchmarks
benchmarks: ## the Go benchmarks of every hot path, into a file; BENCH is a pattern
	@mkdir -p $(dir $(BENCHMARKS))
	$(GO) test -run '^$$' -bench '$(BENCH)' -skip Sizing -count $(COUNT) -benchtime $(BENCHTIME) -p 1 -timeout 120m ./... >$(BENCHMARKS) || { cat $(BENCHMARKS); exit 1; }
	@echo 'The results are in $(BENCHMARKS); make benchstat OLD=… NEW=… compares two such files.'

.PHONY: benchmarks-once
benchmarks-once: ## run each Go benchmark once, to see that it works; SHORT=1 leaves out those that take seconds to set up
	TMPDIR=$(SCRATCH) GOGC=400 $(GO) test $(COUNTERS) -run '^$$' -bench . -benchtime 1x -short \
		$(if $(SHORT),-skip 'MassDeath|Scans|WatchesBegin|FilteredQueries|RoomMessage|Overload|ListAt|ManyLeases|Sizing') \
		$(foreach dir,$(call packages,./...),$(if $(shell grep -ls '^func Benchmark' $(dir)/*_test.go),$(dir)))

.PHONY: benchstat
benchstat: ## compare two files of make benchmarks: OLD=… NEW=…
	@test -n "$(OLD)" && test -n "$(NEW)" || { echo 'make benchstat OLD=before.txt NEW=after.txt'; exit 2; }
	$(GO) run $(BENCHSTAT) $(OLD) $(NEW)

.PHONY: soak
soak: build ## three processes under a mixed load for DURATION (1h); fails if a node's memory, files or goroutines grow
	DURATION='$(or $(DURATION),1h)' tests/bench/soak.sh

##@ Other builds, and releases

.PHONY: js
js: $(JS_DIR)/node_modules ## build the JavaScript client into clientsdk/js/dist/rollcall.js, which is committed
	cd $(JS_DIR) && npm run -s build

.PHONY: platforms
platforms: ## type-check the program and the SDK for every platform of a release
	$(GO) test -tags deploy -count 1 -timeout 90m ./tests/platforms

.PHONY: wasm
wasm: ## compile the Go client for browsers
	GOOS=js GOARCH=wasm $(GO) build ./clientsdk

.PHONY: build-chat
build-chat: ## build the example docs/examples/chat as bin/chat
	$(GO) build -o bin/chat ./docs/examples/chat

.PHONY: build-backdate
build-backdate: ## build bin/backdate, which gives the dashboard's test nodes a past
	$(GO) build -o bin/backdate ./internal/tools/backdate

.PHONY: pictures
pictures: build build-backdate build-chat $(BROWSER_DIR)/node_modules ## take docs/images/*.png from real nodes; six minutes, needs pngquant
	cd $(BROWSER_DIR) && npm run -s pictures

.PHONY: image
image: ## the container image, without pulling anything; an up-to-date binary is not relinked
	mkdir -p dist/image/tree/data
	GOTOOLCHAIN=$(RELEASE_GO) GOOS=linux $(GO) build -trimpath -gcflags all=-dwarf=false -ldflags '$(LDFLAGS)' -o dist/image/tree/rollcall ./cmd/rollcall
	docker build --quiet --tag $(IMAGE) --target prebuilt --file Dockerfile dist/image/tree

.PHONY: up-secured
up-secured: image ## the same with a secret, TLS and tokens; prints the settings that the CLI needs
	@deploy/up-secured.sh env $(SECURED)

.PHONY: dist
dist: ## archives, packages, SBOMs and the npm tarball, in dist/release; PLATFORMS=linux_amd64 or all; needs goreleaser, syft, npm, jq
	GOGC=400 GOTOOLCHAIN=$(RELEASE_GO) PLATFORMS='$(PLATFORMS)' TAG='$(TAG)' .ci/dist

# These two need only this machine's platform. After make dist, `make -o dist …` uses its files.
vulncheck test-packages: PLATFORMS = linux_$(shell $(GO) env GOARCH)

.PHONY: vulncheck
vulncheck: dist ## govulncheck on the release binaries, with a pinned copy of the database; VULNDB=https://vuln.go.dev uses the live one
	GOVULNCHECK=$(GOVULNCHECK) VULNDB='$(VULNDB)' tests/packages/vulncheck.sh dist/release/*/rollcall*

# What the targets above need.

# make -s print-NAME prints a variable.
print-%:
	@echo $($*)

%/node_modules: %/package-lock.json
	cd $* && npm ci && touch node_modules

.PHONY: dist/node.test
dist/node.test:
	$(GO) test $(COUNTERS) -c -o $@ ./internal/node

.PHONY: race-build
race-build:
	GO='$(GO)' .ci/race $(GO) list -export -test -f '{{""}}' $$(.ci/concurrent | grep -oE '\./\S+')

.PHONY: old-build
old-build: dist/rollcall-$(RELEASED)/rollcall dist/rollcall-$(RELEASED)/sdkclients

# $(call build_commit,PROGRAM,FLAGS) builds a program in the module of the commit $*. With -trimpath, a
# package that is the same in two commits is compiled once.
build_commit = git cat-file -e '$*^{commit}' && \
	source=$$(mktemp -d) && trap 'rm -rf "$${source:?}"' EXIT && git archive $* | tar -x -C "$$source" && \
	$(GO) build -C "$$source" -trimpath -buildvcs=false $(2) -ldflags '-s -w -X main.version=$*' -o '$(CURDIR)/$@' $(1)

# Tests run an old commit that is built without inlining. Benchmarks need it fully optimized.
dist/rollcall-%/rollcall:
	$(call build_commit,./cmd/rollcall,$(NO_INLINING))

dist/rollcall-%/sdkclients: tests/e2e/testdata/sdkclients/main.go
	$(call build_commit,'$(CURDIR)/$<',$(NO_INLINING))

dist/baseline-%/rollcall:
	$(call build_commit,./cmd/rollcall)

dist/baseline-%/rollcall.mjs:
	mkdir -p $(@D) && git show '$*:$(JS_DIR)/dist/rollcall.js' >$@.tmp && mv $@.tmp $@

# Without micromamba, bin/peers takes the Redis in PATH if it is new enough.
dist/redis-%/bin/redis-server:
	if command -v micromamba >/dev/null; then micromamba create -qy -p '$(CURDIR)/dist/redis-$*' --override-channels -c conda-forge redis-server=$*; \
	else echo 'Install micromamba, which gets Redis $* from conda-forge, or put redis-server 8 into PATH.'; fi

dist/consul-%/bin/consul:
	if command -v micromamba >/dev/null; then micromamba create -qy -p '$(CURDIR)/dist/consul-$*' --override-channels -c conda-forge consul=$*; \
	else echo 'Install micromamba, which gets Consul $* from conda-forge, or put consul into PATH.'; fi

dist/prometheus-%/bin:
	if command -v micromamba >/dev/null; then micromamba create -qy -p '$(CURDIR)/$(@D)' --override-channels -c conda-forge prometheus=$*; \
	else echo 'Install micromamba, which gets Prometheus $* from conda-forge, or put one with consul_sd_configs into PATH.'; fi

# go install refuses etcd's server because of its replace directives, so an empty module builds it.
dist/etcd-%/etcd:
	mkdir -p $(@D) && echo 'module etcd' >$(@D)/go.mod
	cd $(@D) && $(GO) get go.etcd.io/etcd/server/v3@$* && $(GO) build -o etcd go.etcd.io/etcd/server/v3

dist/nats-%/nats-server:
	mkdir -p $(@D) && echo 'module nats' >$(@D)/go.mod
	cd $(@D) && $(GO) get github.com/nats-io/nats-server/v2@$* && $(GO) build -o nats-server github.com/nats-io/nats-server/v2

dist/centrifugo-v%/centrifugo:
	mkdir -p $(@D) && echo 'module centrifugo' >$(@D)/go.mod
	cd $(@D) && $(GO) get github.com/centrifugal/centrifugo/v6@v$* && $(GO) build -o centrifugo \
		-ldflags '-X github.com/centrifugal/centrifugo/v6/internal/build.Version=$*' github.com/centrifugal/centrifugo/v6
