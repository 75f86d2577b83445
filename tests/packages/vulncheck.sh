#!/usr/bin/env bash
# make vulncheck: govulncheck on the release binaries
# Prerequisites: dist
#
# It fails for every advisory that the table in SECURITY.md does not list.
# An advisory counts if a binary contains an affected function. That needs the symbol table: of a
# stripped binary govulncheck knows only the versions of the modules.
# The database is a pinned copy. VULNDB=https://vuln.go.dev uses the live one.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tests/settings.sh

if [[ $VULNDB != *://* ]]; then
	VULNDB=file://$(go mod download -json "$VULNDB" | jq -er '.Dir // error(.Error)')/data/osv
fi
# shellcheck disable=SC2016 # the backticks are Markdown
listed=$(sed -nE 's/^\| `?(GO-[0-9]+-[0-9]+)`? \|.*/\1/p' SECURITY.md | xargs)
status=0

for binary in dist/release/*/rollcall*; do
	go version "$binary"
	found=$(go run "$GOVULNCHECK" -mode binary -format json -db "$VULNDB" "$binary" | jq -rs '
		(map(.osv // empty | {(.id): .summary}) | add) as $summary
		| map(.finding // empty | select(.trace[0].function)) | unique_by(.osv)[]
		| "\(.osv) \(.trace[0].module), fixed in \(.fixed_version // "no version"): \($summary[.osv])"')
	while read -r id text; do
		if [[ " $listed " == *" $id "* ]]; then
			echo "  $id does not apply, see SECURITY.md"
		elif [ -n "$id" ]; then
			echo "  $id $text"
			status=1
		fi
	done <<<"$found"
done
[ $status = 0 ] || echo 'Raise RELEASE_GO or upgrade the module. If an advisory does not apply, give the reason in SECURITY.md.' >&2

# The reasons in SECURITY.md hold while these packages are not linked, and nothing calls RealIP.
packages=$(go list -deps ./cmd/rollcall)
if grep -E '^github.com/labstack/echo/v4/middleware$' <<<"$packages" || git grep -n '\.RealIP\b' -- '*.go'; then
	echo 'SECURITY.md says that rollcall does not use this. Check its advisories again.' >&2
	status=1
fi
exit $status
