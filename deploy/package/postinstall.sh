#!/bin/sh
# Runs after the package's files are in place.
# The first argument is "configure" from dpkg, 1 (first installation) or 2 (upgrade) from rpm.
set -e
config=/etc/turnout/turnout.yaml
unit=/usr/lib/systemd/system/turnout.service
previous_unit=/run/turnout.previous-unit
own_unit=/etc/systemd/system/turnout.service
retry="systemctl kill --kill-who=main --signal=USR2 turnout"

say() { echo "turnout: $*"; }

# service starts or restarts the gateway. On Debian it respects policy-rc.d.
service() {
	if command -v deb-systemd-invoke >/dev/null; then
		deb-systemd-invoke "$1" turnout.service
	else
		systemctl "$1" turnout.service
	fi || say "the service did not $1, see: journalctl -u turnout"
}

# accepted checks the configuration as the service's user, which must be able to read the files that it names.
accepted() {
	problem=$(runuser -u turnout -- /usr/bin/turnout config check "$config" 2>&1) && return
	say "this release rejects $config:"
	echo "$problem"
	return 1
}

read_property() { systemctl show --value --property "$1" turnout.service; }

read_settings() { sed '/^#/d; /^$/d' "$1"; }

# is_restart_denied asks Debian's policy-rc.d, which deb-systemd-invoke does not do for a signal.
is_restart_denied() {
	[ -x /usr/sbin/policy-rc.d ] || return 1
	/usr/sbin/policy-rc.d turnout.service restart
	[ $? = 101 ]
}

# can_hand_over reports whether the running gateway has sent systemd a status. It has not if its release cannot hand
# over, or if it started under a unit that forbids it. A process keeps the sandbox that it started in.
can_hand_over() { [ "$(read_property StatusText)" ]; }

# await_result waits until the gateway's status differs from $1 and no upgrade runs, and sets $status. It fails with
# a message if the service ends or the time is up. The gateway itself gives up on a successor that makes no progress.
await_result() {
	waited=0
	while :; do
		status=$(read_property StatusText)
		if ! systemctl is-active --quiet turnout.service || [ "$(read_property InvocationID)" != "$invocation" ]; then
			say "the service stopped during the hand-over, which disconnects its devices. See: journalctl -u turnout"
			return 1
		fi
		case "$status" in
		"$1") limit=30 ;;
		*": "*) return 0 ;;
		"upgrade "*" running") limit=600 ;;
		*) return 0 ;;
		esac
		if [ "$waited" -ge "$limit" ]; then
			say "the hand-over has no result after $limit s, and the old release may still run. See: systemctl status turnout"
			return 1
		fi
		sleep 1
		waited=$((waited + 1))
	done
}

# hand_over has the gateway pass its connections to the new program. After a failure the operator decides about a restart.
hand_over() {
	say "handing the connections over to the new program"
	invocation=$(read_property InvocationID)
	await_result "" || return 0 # the gateway ignores the signal during another upgrade
	if ! systemctl kill --kill-who=main --signal=USR2 turnout.service; then
		say "the hand-over did not start. See: systemctl status turnout"
		return 0
	fi
	await_result "$status" || return 0
	say "$status"
	case "${status%%:*}" in
	*" succeeded")
		program=$(readlink "/proc/$(read_property MainPID)/exe") || program=/usr/bin/turnout
		if [ "${program% (deleted)}" != /usr/bin/turnout ]; then
			say "the service runs $program, not the program of this package"
		fi
		;;
	*)
		say "the new release is installed, but the old process keeps running."
		say "to try again: $retry"
		say "to restart instead, which reconnects the devices: systemctl restart turnout"
		;;
	esac
	if [ "$unit_changed" ]; then
		say "the unit has changed. Its new limits and sandbox apply after: systemctl restart turnout"
	fi
}

# without_systemd ends the script where nothing starts services, for example in a container or a chroot.
without_systemd() {
	if [ "$new" ]; then
		say "systemd does not run here, so the gateway is not started. To run it: runuser -u turnout -- turnout serve --config $config"
	fi
	exit 0
}

case "$1" in
configure | 1 | 2) ;;
*) exit 0 ;;
esac

if [ -e "$config.kept" ]; then
	mv -f "$config.kept" "$config"
	say "$config exists and is kept"
fi

new=
if [ -e /run/turnout.installing ]; then
	rm /run/turnout.installing
	new=yes
fi

unit_changed=
if [ -e "$previous_unit" ]; then
	[ "$(read_settings "$previous_unit")" = "$(read_settings "$unit")" ] || unit_changed=yes
	rm "$previous_unit"
fi

if [ -f "$own_unit" ] && [ ! -L "$own_unit" ]; then
	say "$own_unit exists and is kept. It replaces the unit of this package; the service is not restarted."
	exit 0
fi
command -v systemctl >/dev/null || without_systemd
if [ "$new" ]; then
	systemctl enable turnout.service
fi
[ -d /run/systemd/system ] || without_systemd
systemctl daemon-reload
if [ "$new" ]; then
	if accepted; then
		service start
	else
		say "the service is not started. Correct the file, then: systemctl start turnout"
	fi
elif systemctl is-active --quiet turnout.service; then
	can_hand_over || retry="systemctl restart turnout"
	if ! accepted; then
		say "the old process keeps running. Correct the file, then: $retry"
	elif is_restart_denied; then
		say "policy-rc.d forbids a restart, so the old process keeps running. To upgrade it: $retry"
	elif can_hand_over; then
		hand_over
	else
		say "restarting the gateway, because it cannot hand its connections over; it ends them at shutdown.close_rate first"
		service restart
	fi
fi
