#!/usr/bin/env bash
# Packs the client, installs it in an empty project, and runs the tests there against bin/rollcall.
# Arguments go to node --test, such as --test-name-pattern=flag.
set -euo pipefail
cd "$(dirname "$0")/.."
package=$PWD
export ROLLCALL=${ROLLCALL:-$package/../../bin/rollcall}

npm run -s bundle | cmp -s - dist/rollcall.js || {
	echo 'clientsdk/js/dist/rollcall.js is out of date: run make js, and commit it' >&2
	exit 1
}
npm run -s types

project=$(mktemp -d)
trap 'wait; rm -rf "$project"' EXIT
tarball=$(npm pack --silent --ignore-scripts --pack-destination "$project")
cp test/*.js test/*.ts ../../api/dashboard/browser/nodes.js "$project"
(
	cd "$project"
	echo '{"type": "module"}' >package.json
	npm install --silent --offline --no-audit --no-fund "./$tarball" "$package/node_modules/ws"
)

# The tests mostly wait, so the static checks run beside them.
{
	npm run -s lint
	cd "$project"
	nice "$package/node_modules/.bin/tsc" --noEmit --strict --module nodenext --target es2022 --lib es2022,dom usage.ts
} &
checks=$!
cd "$project"
node --test --test-reporter=spec --test-concurrency=8 --test-timeout=120000 "$@" ./*.test.js
wait "$checks"
