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

booted() { [ -d /run/systemd/system ]; }
! booted || systemctl daemon-reload || true

# An installation starts nothing: a new node would bootstrap a cluster of its own.
if ! $upgrade || ! booted || ! systemctl --quiet is-active rollcall.service; then
	echo 'rollcall is not started. Edit /etc/rollcall/rollcall.yaml, then run: systemctl enable --now rollcall'
elif ! /usr/bin/rollcall server --config /etc/rollcall/rollcall.yaml --check-config >/dev/null; then
	echo 'rollcall still runs the previous version. Correct /etc/rollcall/rollcall.yaml, then run: systemctl restart rollcall' >&2
else
	# Debian's wrapper obeys policy-rc.d, with which an operator can forbid restarts.
	"$(command -v deb-systemd-invoke || echo systemctl)" try-restart rollcall.service ||
		echo 'rollcall did not restart: see journalctl -u rollcall' >&2
fi

if $upgrade && booted && systemctl --quiet is-active rollcall-agent.service; then
	"$(command -v deb-systemd-invoke || echo systemctl)" try-restart rollcall-agent.service ||
		echo 'rollcall-agent did not restart: see journalctl -u rollcall-agent' >&2
fi
