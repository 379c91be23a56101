#!/bin/sh
# Runs before the package's files are removed. The first argument is "remove" from dpkg, 0 from rpm; an upgrade has others.
set -e
own_unit=/etc/systemd/system/turnout.service

case "$1" in
remove | 0) ;;
upgrade)
	# The scripts of an older package may restart the service without noticing that it fails.
	if dpkg --compare-versions "$2" lt "$(dpkg-query --show turnout | cut -f 2)"; then
		echo "turnout: this is a downgrade. An older release cannot read data of a newer feature level."
		echo "turnout: check it with: turnout health --ready. If it does not start, install the newer package again."
	fi
	exit 0
	;;
*) exit 0 ;;
esac
if [ -f "$own_unit" ] && [ ! -L "$own_unit" ]; then
	echo "turnout: $own_unit is kept, and its service is not stopped"
	exit 0
fi
command -v systemctl >/dev/null || exit 0
if [ -d /run/systemd/system ]; then
	systemctl stop turnout.service
fi
systemctl disable turnout.service
