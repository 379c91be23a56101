#!/bin/sh
# Runs two Mosquitto brokers with passwords on loopback until Ctrl-C, for docs/tutorials/backend.md.
set -e
PATH=$PATH:/usr/sbin
dir=$(mktemp -d)
brokers=
trap 'kill $brokers 2>/dev/null || :; rm -r "$dir"' EXIT
trap exit HUP INT TERM
cd "$dir"
umask 077

printf '%s:secret\n' meter-1 backend turnout >passwords
mosquitto_passwd -U passwords
for port in 11883 21883; do
	cat >$port.conf <<-CONF
		listener $port 127.0.0.1
		password_file $dir/passwords
		user $(id -un)
	CONF
	mosquitto -c $port.conf >$port.log 2>&1 &
	brokers="$brokers $!"
	until grep -qs 'version .* running' $port.log; do
		kill -0 $! 2>/dev/null || { cat $port.log >&2; exit 1; }
		sleep 0.1
	done
done
echo 'Brokers run on 127.0.0.1:11883 and 127.0.0.1:21883.'
echo 'The users meter-1, backend and turnout have the password "secret".'
wait
