#!/bin/sh
# The .deb and the .rpm share these four scripts. dpkg passes an action as the first argument, and
# rpm the number of versions that will be installed afterwards.
set -e

# The group must exist before /etc/rollcall is unpacked.
getent group rollcall >/dev/null || groupadd --system rollcall
getent passwd rollcall >/dev/null ||
	useradd --system --gid rollcall --home-dir /var/lib/rollcall --no-create-home --shell /usr/sbin/nologin --comment 'rollcall node' rollcall
