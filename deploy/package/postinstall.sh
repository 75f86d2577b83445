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

unit_property() { systemctl show --value --property "$1" rollcall.service; }

# Prints the unit's variables that decide who may reach the node, one on each line.
unit_variables() {
	{
		unit_property Environment | tr ' ' '\n'
		unit_property EnvironmentFiles | cut -d ' ' -f 1 | xargs -r grep -hs '^ROLLCALL_'
	} | tr -d "\"'" | grep -E '^ROLLCALL_(INSECURE|SECRET_FILE|SECRET_MODE|ALLOWED_HOSTS|[A-Z]+_ADDR)='
}

# Checks the settings that a restart would use. A drop-in may have added variables or flags.
check_config() (
	set -f
	flags=$(unit_property ExecStart | sed -n 's|.* argv\[\]=/usr/bin/rollcall server \([^;$]*\) ; .*|\1|p')

	IFS='
'
	for variable in $(unit_variables); do
		export "${variable?}"
	done
	unset IFS

	# shellcheck disable=SC2086 # a list
	/usr/bin/rollcall server ${flags:---config /etc/rollcall/rollcall.yaml} --check-config >/dev/null
)

# An installation starts nothing: a new node would bootstrap a cluster of its own.
if ! $upgrade || ! booted || ! systemctl --quiet is-active rollcall.service; then
	echo 'rollcall is not started. Edit /etc/rollcall/rollcall.yaml, then run: systemctl enable --now rollcall'
elif ! check_config; then
	echo 'rollcall still runs the previous version, and may stay down after a restart or a reboot.' >&2
	echo 'Correct /etc/rollcall/rollcall.yaml, then run: systemctl restart rollcall' >&2
else
	# Debian's wrapper obeys policy-rc.d, with which an operator can forbid restarts.
	"$(command -v deb-systemd-invoke || echo systemctl)" try-restart rollcall.service ||
		echo 'rollcall did not restart: see journalctl -u rollcall' >&2
fi

if $upgrade && booted && systemctl --quiet is-active rollcall-agent.service; then
	"$(command -v deb-systemd-invoke || echo systemctl)" try-restart rollcall-agent.service ||
		echo 'rollcall-agent did not restart: see journalctl -u rollcall-agent' >&2
fi
