#!/bin/sh
# make test-clients: promtool, vmagent, dig, HAProxy and the manual's proxies
#
# Debian's programs follow a service through failovers, and the proxies of docs/operating/proxies.md work.
# It needs root. FROM=RELEASE only upgrades behind that release's proxies.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

release=${FROM:-$RELEASED}
make "dist/rollcall-$release/rollcall"

tests='^Test(Integrations|Proxies)'
if [ -n "${FROM:-}" ]; then
	tests='^TestProxiesSurviveAnUpgrade'
	export FULL=1
fi

ROLLCALL_UPGRADE_FROM=$release "$GO" test -tags e2e,clients -count 1 -timeout 10m -v -run "$tests" ./tests/e2e
