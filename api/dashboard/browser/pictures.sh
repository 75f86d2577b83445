#!/bin/sh
# make pictures: take docs/images/*.png from real nodes
# Prerequisites: build build-backdate build-chat api/dashboard/browser/node_modules
#
# It needs pngquant, and takes six minutes.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

cd api/dashboard/browser
npm run -s pictures
