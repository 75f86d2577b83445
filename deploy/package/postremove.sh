#!/bin/sh
# Even a purge keeps the data, the backups, the secret and the user that owns them.
set -e

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
fi
case "$1" in
purge | 0) echo 'The data in /var/lib/rollcall and the backups in /var/backups/rollcall were kept.' ;;
esac
