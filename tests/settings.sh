# shellcheck shell=sh disable=SC2034 # the scripts use the variables
# The settings and functions that the Makefile, .ci and the scripts of the suites share. They read
# this file in the root of the checkout. The environment or make's command line overrides each setting.

: "${GO:=go}"
MODULE=github.com/rollcall/rollcall

# The last release. The tests upgrade from it, roll back to it, and run its clients against new nodes.
: "${RELEASED:=868c2b80}"
# The toolchain of releases and images: the newest patch release of the Go version in go.mod.
: "${RELEASE_GO:=go1.26.10}"

: "${GOLANGCI:=2.12.2}"
: "${ACTIONLINT:=1.7.12}"
: "${BENCHSTAT:=golang.org/x/perf/cmd/benchstat@v0.0.0-20260908200009-22c9c6c9d4da}"
: "${GOVULNCHECK:=golang.org/x/vuln/cmd/govulncheck@v1.10.0}"
: "${VULNDB:=golang.org/x/vulndb@v0.0.0-20261105234957-e22db6528018}"

# Scripts split TESTFLAGS with eval, so that it may have quotes: TESTFLAGS="-run 'A|B'".
: "${TESTFLAGS=}"
: "${BENCH=.}"
: "${SEED=1}"
: "${E2EJOBS:=4}"

# The packages of make test: the core, and three real nodes. They start in this order: first those
# that compile in seconds and give early results, then the longest.
: "${QUICK:=./api/wire ./gossip/... ./tests/cluster ./api ./raftstore/... ./internal/boltpages ./internal/incident ./clientsdk ./registry/... \
./clientsdk/outbox ./internal/collector ./internal/node/leader ./internal/job ./internal/tools/planted}"
# The longest packages of make test-all.
: "${SLOWEST:=./internal/node ./internal/cli ./api}"

# Many tests wait, so more of them run at once than there are CPUs.
CPUS=$(getconf _NPROCESSORS_ONLN 2>/dev/null || echo 2)
: "${PARALLEL=-p $((CPUS + 2)) -parallel $((CPUS + 2))}"

# shm_is_usable reports whether /dev/shm can run programs, and has 4 GiB free.
shm_is_usable() {
	test -w /dev/shm || return
	! grep -q ' /dev/shm .*noexec' /proc/mounts || return
	test "$(df -k --output=avail /dev/shm | tail -1)" -gt 4194304
} 2>/dev/null

# SCRATCH is the TMPDIR of tests that do not test a disk.
if [ -z "${SCRATCH:-}" ] && shm_is_usable; then
	SCRATCH=/dev/shm
fi
: "${SCRATCH:=${TMPDIR:-/tmp}}"

# With COVER set, go test counts statements. Suites that record no coverage then share the compiled
# packages of those that do.
COUNTERS=${COVER:+-coverpkg=$MODULE/...}

# Without inlining, the project compiles in 60 % of the time. INLINE=no is for work that mostly compiles.
NO_INLINING="-gcflags=$MODULE/...=-l -dwarf=false"
if [ "${INLINE:-}" = no ]; then
	export GOFLAGS="${GOFLAGS:+$GOFLAGS }'$NO_INLINING'"
fi

# run_tests NAME PACKAGES runs tests that need only Go. With COVER set, it writes dist/NAME.cover.
# Its callers have the same flags, so without COVER each takes from Go's cache what another has passed.
run_tests() (
	profile=$PWD/dist/$1.cover
	packages=$2
	mkdir -p dist

	# The tests keep every CPU busy, so those that bound real time are left to make test-timing.
	export TMPDIR="$SCRATCH" GOGC=400 SKIP_TIMING="${SKIP_TIMING-1}"

	# -vet=off saves an analysis of every dependency; make lint runs go vet. The timeout allows for a busy machine.
	eval "set -- $PARALLEL $TESTFLAGS"
	"$GO" run ./internal/tools/progress -vet=off -timeout 30m "$@" $COUNTERS ${COVER:+"-coverprofile=$profile"} $packages
)

# list_packages PATTERN... prints the packages that match, each once and in order, as relative paths.
list_packages() { "$GO" list -find "$@" | sed "s|^$MODULE/|./|"; }

# list_tagged TAG FILES prints the packages in which files of that pattern depend on a build tag.
list_tagged() { grep -rlE --include="$2" "^//go:build .*$1" . | sed 's|[^/]*$||' | LC_ALL=C sort -u; }

# lint_js DIRECTORY... applies the rules of the JavaScript client to other code.
lint_js() { clientsdk/js/node_modules/.bin/eslint -c clientsdk/js/eslint.config.js "$@"; }

# build_commit COMMIT OUTPUT PROGRAM [FLAG] builds a program in the module of a commit. With -trimpath,
# a package that is the same in two commits is compiled once.
build_commit() (
	set -e
	git cat-file -e "$1^{commit}"

	source=$(mktemp -d)
	trap 'rm -rf "${source:?}"' EXIT
	git archive "$1" | tar -x -C "$source"
	"$GO" build -C "$source" -trimpath -buildvcs=false ${4:+"$4"} -ldflags "-s -w -X main.version=$1" -o "$PWD/$2" "$3"
)

# conda_create DIRECTORY PACKAGE... installs packages of conda-forge into a directory of the checkout.
conda_create() {
	prefix=$PWD/$1
	shift
	micromamba create --quiet --yes --override-channels --channel conda-forge --prefix "$prefix" "$@"
}

# use_conda DIRECTORY PACKAGE=VERSION puts a program of conda-forge first in PATH. Without micromamba,
# the one in PATH has to do.
use_conda() {
	PATH=$PWD/$1/bin:$PATH
	[ ! -e "$1/bin/${2%=*}" ] || return 0

	if command -v micromamba >/dev/null; then
		conda_create "$1" "$2"
	else
		echo "Install micromamba, which gets $2 from conda-forge, or put that program into PATH."
	fi
}

# use_prometheus gets a Prometheus with consul_sd_configs, which Debian leaves out.
use_prometheus() { use_conda dist/prometheus-2.34.0 prometheus=2.34.0; }
