# `make help` lists the everyday targets, and `make help-all` all.
#
# Each suite and benchmark is a script beside its tests: `make NAME` runs NAME.sh. See "Writing a suite"
# in docs/internals/testing.md. Versions and shared settings are in tests/settings.sh.

EVERYDAY := build test test-all lint race flakes cover fuzz e2e sim bench js image up down help-all

VERSION   ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
PLATFORMS ?= linux_amd64 linux_arm64 linux_armv7 darwin_arm64 windows_amd64
IMAGE     ?= rollcall:local
PROJECT   ?= rollcall
COMPOSE   ?= $(shell docker compose version >/dev/null 2>&1 && echo docker compose || echo docker-compose)
LDFLAGS   := -s -w -X main.version=$(VERSION)
COMPOSING  = ROLLCALL_IMAGE=$(IMAGE) $(COMPOSE) -p $(PROJECT) -f deploy/compose.yaml
SECURED    = $(COMPOSING) -f deploy/compose.secured.yaml
SETTINGS  := . tests/settings.sh

# The everyday tests leave cgo as the user has it, and so share compiled packages with a plain go run
# and go test. All other targets turn it off, as in a release.
USER_CGO := $(CGO_ENABLED)
export CGO_ENABLED := 0
test test-all test-rest flakes: CGO_ENABLED := $(USER_CGO)

.DEFAULT_GOAL := build
.PHONY: build build-chat build-backdate js image dist up up-secured down help help-all

# make build: the binary, in bin/
build:
	$(SETTINGS) && $$GO build -ldflags '$(LDFLAGS)' -o bin/rollcall ./cmd/rollcall

# make build-chat: the example docs/examples/chat, as bin/chat
build-chat:
	$(SETTINGS) && $$GO build -o bin/chat ./docs/examples/chat

# make build-backdate: bin/backdate, which gives the dashboard's test nodes a past
build-backdate:
	$(SETTINGS) && $$GO build -o bin/backdate ./internal/tools/backdate

# make js: build clientsdk/js/dist/rollcall.js, which is committed
js: clientsdk/js/node_modules
	cd clientsdk/js && npm run -s build

# make image: the container image, without pulling anything
image:
	mkdir -p dist/image/tree/data
	$(SETTINGS) && GOTOOLCHAIN=$$RELEASE_GO GOOS=linux \
		$$GO build -trimpath -gcflags all=-dwarf=false -ldflags '$(LDFLAGS)' -o dist/image/tree/rollcall ./cmd/rollcall
	docker build --quiet --tag $(IMAGE) --target prebuilt --file Dockerfile dist/image/tree

# make dist: the files of a release, in dist/release; PLATFORMS=all
# It needs goreleaser, syft, npm and jq.
dist:
	$(SETTINGS) && GOGC=400 GOTOOLCHAIN=$$RELEASE_GO PLATFORMS='$(PLATFORMS)' TAG='$(TAG)' .ci/dist

# These two need only this machine's platform. After make dist, `make -o dist …` uses its files.
vulncheck test-packages: PLATFORMS = linux_$(shell $(or $(GO),go) env GOARCH)

# make up: three nodes in containers; waits until they are healthy
up: image
	$(COMPOSING) up -d
	@deploy/wait-healthy.sh $$($(COMPOSING) ps -q)
	@echo 'Try: ROLLCALL_ADDR=http://127.0.0.1:7700,http://127.0.0.1:7710,http://127.0.0.1:7720 go run ./cmd/rollcall cluster status'

# make up-secured: up with a secret, TLS and tokens; prints the settings of the CLI
up-secured: image
	@deploy/up-secured.sh env $(SECURED)

# make down: stop the containers and delete their data
down:
	$(SECURED) down --volumes --timeout 15

# The scripts. Their headers have the description and the prerequisites.

HEADER  := ^\# make
SCRIPTS := $(shell grep -l '$(HEADER) [a-z0-9-]*: ' $(filter-out dist/%,$(wildcard */*.sh */*/*.sh */*/*/*.sh)) </dev/null)
SUITES  := $(basename $(notdir $(SCRIPTS)))

.PHONY: $(SUITES)
$(SUITES): %:
	./$(filter %/$*.sh,$(SCRIPTS))

# This prints a rule NAME:PREREQUISITE for each prerequisite.
LIST_RULES := awk '/$(HEADER) / { name = $$3 } /^\# Prerequisites: / { for (i = 3; i <= NF; i++) print name $$i }'
$(foreach rule,$(shell $(LIST_RULES) $(SCRIPTS) </dev/null),$(eval $(rule)))

# RUN is a regular expression, in which make must not expand a $.
ifdef RUN
override RUN := $(value RUN)
export RUN
endif

.DEFAULT:
	@test -e '$@' || { echo "There is no target '$@'. make help-all lists them." >&2; exit 2; }

help:
	@for name in $(EVERYDAY); do \
		printf '  %-10s' $$name; \
		sed -n "s/$(HEADER) $$name: //p" Makefile $(SCRIPTS); \
	done
	@printf '\n%s\n' 'For test and test-all, TESTFLAGS= go to go test, FULL=1 runs the long forms,'
	@echo 'and COVER=1 records coverage. .ci/run --help lists the stages of CI.'

# make help-all: all targets, and the scripts that list their variables
help-all:
	@grep '$(HEADER) [a-z0-9-]*: ' Makefile $(SCRIPTS) | \
		sed 's/:. make /|/; s/: /|/' | \
		awk -F '|' '{ printf "  %-21s%-67s%s\n", $$2, $$3, $$1 }' | \
		LC_ALL=C sort

# make -s print-NAME prints a variable of this file or of tests/settings.sh.
print-%:
	@$(SETTINGS) && echo $(or $($*),$$$*)

# Files that several suites need.

%/node_modules: %/package-lock.json
	cd $* && npm ci && touch node_modules

# Tests run an old commit that is built without inlining.
dist/rollcall-%/rollcall:
	$(SETTINGS) && build_commit $* $@ ./cmd/rollcall "$$NO_INLINING"

dist/rollcall-%/sdkclients: tests/e2e/testdata/sdkclients/main.go
	$(SETTINGS) && build_commit $* $@ '$(CURDIR)/$<' "$$NO_INLINING"

# The oldest and the newest Python for TestEndings, which runs the frameworks of the first with both.
dist/endings:
	$(SETTINGS) && conda_create $@/3.10 python=3.10 celery=5.6 click=8 django=5.2 exceptiongroup flask=3.1 gunicorn=23 && \
		conda_create $@/3.14 python=3.14 || { rm -rf dist/endings; false; }

# No version is pinned, so that a fresh clone finds out what a new release breaks.
dist/newest:
	$(SETTINGS) && conda_create $@ nodejs python pytest || { rm -rf dist/newest; false; }
