#!/bin/sh
# Runs after the package's files were removed. The first argument is "remove", "purge" or "abort-install" from dpkg, 0 from rpm; an upgrade has others.
set -e
config=/etc/turnout/turnout.yaml

case "$1" in
abort-install)
	if [ -e "$config.kept" ]; then
		mv -f "$config.kept" "$config"
	fi
	rm -f /run/turnout.installing
	;;
remove | purge | 0)
	if [ -d /run/systemd/system ]; then
		systemctl daemon-reload
	fi
	if [ -d /var/lib/turnout ]; then
		echo "turnout: the data in /var/lib/turnout and the user turnout are kept. To delete them: rm -r /var/lib/turnout; userdel turnout"
	fi
	if [ -d /var/backups/turnout ]; then
		echo "turnout: the backups in /var/backups/turnout are kept"
	fi
	;;
esac
