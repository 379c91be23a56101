#!/bin/sh
# Copies the manual and every file that it links to into the directory $1. Run it from the root of the repository.
# The files keep their paths, so the links work. The patterns leave out keys and tokens that a user made in the tree.
set -eu
{
	find LICENSE ./*.md api fsm node proxy -name LICENSE -o -name '*.md'
	find docs deploy/helm deploy/grafana deploy/prometheus deploy/systemd -type f
	find deploy/kubernetes -type f ! -name secrets.yaml
	printf 'deploy/%s\n' compose.yaml compose/secrets.sh compose/turnout.yaml haproxy.cfg nginx.conf turnout.yaml two-brokers.sh
} | while read -r file; do
	install -d "$1/$(dirname "$file")"
	install -m 0644 "$file" "$1/$file"
done
chmod 0755 "$1/deploy/compose/secrets.sh"
install -d "$1/examples"
install -m 0644 deploy/package/turnout.yaml "$1/examples/turnout.yaml"
install -m 0644 deploy/systemd/turnout.yaml "$1/examples/cluster.yaml"
