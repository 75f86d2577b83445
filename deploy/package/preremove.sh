#!/bin/sh
set -e

case "$1" in
remove | 0) ;;
*) exit 0 ;; # during an upgrade the node runs until the new binary is in place
esac

if [ -d /run/systemd/system ]; then
	systemctl stop rollcall-agent.service rollcall.service || true
fi
if command -v systemctl >/dev/null; then
	systemctl --no-reload disable rollcall-agent.service rollcall.service || true
fi
