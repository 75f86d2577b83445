#!/bin/sh
# make bench-dashboard: the dashboard with 300,000 leases
# Prerequisites: build build-backdate api/dashboard/browser/node_modules
#
# It measures the overview, frames per second, and what 20 dashboards cost a node. It needs Linux.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

cd api/dashboard/browser
npm run -s bench
