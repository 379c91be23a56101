#!/bin/sh
# Runs before the package's files are unpacked. Some belong to the group turnout, so the user must be there.
# The first argument is "install" or "upgrade" from dpkg, 1 (first installation) or 2 (upgrade) from rpm.
set -e
config=/etc/turnout/turnout.yaml
unit=/usr/lib/systemd/system/turnout.service

case "$1" in
install | 1)
	: >/run/turnout.installing # tells postinstall.sh to enable and start the service
	if getent passwd turnout >/dev/null; then
		echo "turnout: the user turnout exists and is kept"
	fi
	;;
upgrade | 2)
	# postinstall.sh compares the units, because a hand-over does not apply a new one.
	if [ -e "$unit" ]; then
		cp "$unit" /run/turnout.previous-unit
	fi
	;;
esac
getent group turnout >/dev/null || groupadd --system turnout
getent passwd turnout >/dev/null ||
	useradd --system --gid turnout --home-dir /var/lib/turnout --no-create-home --shell /usr/sbin/nologin turnout

# dpkg would stop and ask about a configuration that it does not know. rpm keeps it without a question.
if [ "$1" = install ] && [ -z "$2" ] && [ -e "$config" ]; then
	mv "$config" "$config.kept"
fi
