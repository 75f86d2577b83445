#!/bin/sh
set -e

case "$1:${2:-}" in
configure: | 1:) upgrade=false ;;
configure:* | [0-9]*) upgrade=true ;;
*) exit 0 ;; # dpkg is undoing a failed step
esac

# These directories do not belong to the package, so that no removal touches them.
for dir in /var/lib/rollcall /var/backups/rollcall /var/log/rollcall; do
	[ -e $dir ] || install -d -m 0750 -o rollcall -g rollcall $dir
done

# A first installation starts nothing: the node would bootstrap a cluster of its own.
if ! $upgrade; then
	echo 'rollcall is not started. Edit /etc/rollcall/rollcall.yaml, then run: systemctl enable --now rollcall'
fi

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true
if $upgrade; then
	# Debian's wrapper obeys policy-rc.d, with which an operator can forbid restarts.
	"$(command -v deb-systemd-invoke || echo systemctl)" try-restart rollcall.service ||
		echo 'rollcall did not restart: see journalctl -u rollcall' >&2
fi
