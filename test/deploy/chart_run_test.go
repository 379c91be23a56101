//go:build integration && linux

package deploy

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// helm returns the path of the program that `make test-integration` builds.
func helm(t *testing.T) string {
	t.Helper()
	version := strings.Fields(documentedLines(t, "Makefile", "HELM_VERSION", 1)[0])[2]
	return filepath.Join(filepath.Dir(binary(t)), "..", "build", "helm-"+version)
}

// renderRelease renders the chart for a release with a file of values.
func renderRelease(t *testing.T, release, values string) objects {
	t.Helper()
	dir, path := t.TempDir(), filepath.Join(t.TempDir(), "values.yaml")
	writeText(t, path, values)
	must(t, bounded(t), helm(t), "template", release, file("deploy", "helm", "turnout"), "-f", path, "--output-dir", dir)
	return loadObjectsOf(t, dir)
}

// withoutKubernetes stands in for a cluster: kubectl puts Secrets into /run/secrets, and helm renders to /run/objects.
const withoutKubernetes = `set -eu
kubectl() {
	if [ "$1 $2" = "create namespace" ]; then mkdir -p /run/secrets/$3; fi
	[ "$3 ${4-}" = "create secret" ] || return 0
	local dir=/run/secrets/$2/$6 && mkdir $dir && shift 6
	for from in "${@#--from-file=}"; do install -g 65532 -m 0440 "${from#*=}" "$dir/$(basename "${from%=*}")"; done
}
helm() { "$HELM" "${@/#install/template}" --values /run/values.yaml --output-dir /run/objects; }
`

// startPod does the kubelet's work for the pod with a number. The pod has an IPv6 address alone.
func (m *machine) startPod(o objects, number int, zone string) {
	t, set, c := m.t, only(m.t, o.sets), container(m.t, o)
	spec, pod, ip := set.Spec.Template.Spec, fmt.Sprintf("%s-%d", set.Name, number), fmt.Sprintf("fd77::1%d", number)
	m.run(fmt.Sprintf(`set -e; touch /run/%[1]s; unshare --net=/run/%[1]s true
ip link add %[1]s type veth peer name eth0 netns /run/%[1]s; ip link set %[1]s master lan up
nsenter --net=/run/%[1]s sh -ec 'ip link set lo up; ip address add %[2]s/64 dev eth0 nodad; ip link set eth0 up'`,
		pod, ip))

	script := "set -e\n"
	for _, s := range spec.SecurityContext.Sysctls {
		script += fmt.Sprintf("echo %s >/proc/sys/%s\n", s.Value, strings.ReplaceAll(s.Name, ".", "/"))
	}
	script += "mount --mkdir -t tmpfs -o uid=65532,mode=700 none " + mountOf(c, "data") + "\n"
	for _, v := range spec.Volumes {
		switch {
		case v.Secret != nil && v.Secret.Optional == nil:
			script += "mount --mkdir --bind /run/secrets/iot/" + v.Secret.SecretName + " " + mountOf(c, v.Name) + "\n"
		case v.ConfigMap != nil:
			m.run("mkdir /run/config-" + pod)
			for name, text := range o.configs[v.ConfigMap.Name].Data {
				writeText(t, m.path("/run/config-"+pod+"/"+name), text)
			}
			script += "mount --mkdir --bind /run/config-" + pod + " " + mountOf(c, v.Name) + "\n"
		}
	}
	script += `exec setpriv --reuid 65532 --regid 65532 --clear-groups --bounding-set -all --no-new-privs env -i "$@"`
	args := []string{"nsenter", "--net=/run/" + pod, "unshare", "--mount", "sh", "-c", script, "sh"}
	args = append(append(args, podEnvironmentAt(t, c, pod, ip, zone)...), "/usr/bin/turnout")
	m.start(append(args, c.Args...)...)
}

// TestChartRunsAsDocumented follows the Kubernetes page, and runs the pods on an IPv6 network, with port 443, two
// million sessions and three zones.
func TestChartRunsAsDocumented(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	writeText(t, m.path("/run/values.yaml"), `maxSessions: 2000000
shutdown: {delaySeconds: 0}
monitoring: {enabled: true}
listeners: [{name: mqtts, port: 443, tls: {secretName: turnout-server}}]`)
	page := commands(read(t, "docs", "getting-started", "kubernetes.md"))
	writeText(t, m.path("/run/page.sh"), withoutKubernetes+page)
	m.run(fmt.Sprintf(`set -e; install %s /usr/bin; cd %s/..; rm -rf turnout-secrets
IMAGE=turnout HELM=%s bash /run/page.sh; cp -r turnout-secrets /run/mine`, binary(t), filepath.Dir(binary(t)), helm(t)))
	o := loadObjectsOf(t, m.path("/run/objects"))

	m.run(`set -e; ip link add lan address 02:00:00:00:00:09 type bridge mcast_snooping 0
ip address add fd77::9/64 dev lan nodad; ip link set lan up
echo nameserver ::1 >/etc/resolv.conf; echo fd77::10 turnout-admin mqtt.example.com >/etc/hosts
for i in 0 1 2; do echo fd77::1$i turnout-$i.turnout-peers turnout-$i.turnout-peers.iot.svc; done >>/etc/hosts
printf 'listener 1883\nallow_anonymous true\n' >/run/mosquitto.conf`)
	m.start("mosquitto", "-c", "/run/mosquitto.conf")
	zones := []string{"eu-1a", "eu-1b", "3"}
	for number, zone := range zones {
		m.startPod(o, number, zone)
	}
	const turnout = "TURNOUT_URL=https://turnout-admin:8080 TURNOUT_CA_FILE=/run/mine/tls.crt " +
		"TURNOUT_TOKEN_FILE=/run/mine/admin.token turnout "
	for number, zone := range zones {
		m.await(fmt.Sprintf("%s gateway list | grep -E '^turnout-%d +%s +voter.* alive '", turnout, number, zone))
	}
	m.await(turnout + "cluster add west --node 'w1=[fd77::9]:1883' --wait all")
	m.await(turnout + "policy set cluster west --wait all")
	m.await("mosquitto_pub -h mqtt.example.com -p 443 --cafile /run/mine/tls.crt -i meter -q 1 -r -t readings -m 42")
	says(t, m.run("mosquitto_sub -h ::1 -t readings -C 1 -W 60"), "42")

	scrape := only(t, o.monitors).Spec.Endpoints[0]
	token, ca := scrape.Authorization.Credentials, scrape.TLSConfig.CA.Secret
	m.run(fmt.Sprintf("cd /run/secrets/iot; turnout status --url https://%s:8080 --token-file %s/%s --ca-file %s/%s",
		scrape.TLSConfig.ServerName, token.Name, token.Key, ca.Name, ca.Key))
}

// TestChartTakesLargeNumbers loads what the chart makes of the bounds of its values, and of the same keys in `config`.
func TestChartTakesLargeNumbers(t *testing.T) {
	t.Parallel()
	for _, values := range []string{
		"{maxSessions: 10000000, shutdown: {delaySeconds: 300}, backup: {enabled: true, keep: 10000}}",
		"{maxSessions: 1, shutdown: {delaySeconds: 0, closeRate: 100000}, replicas: 1}",
		"config: {max_sessions: 2000000, connection_log_bytes: 100000000, shutdown: {close_rate: 100, delay: 4m30s}}",
		"config: {shutdown: {timeout: 1.5h}}",
	} {
		o := renderRelease(t, "turnout", values)
		cfg := load(t, only(t, o.configs).Data["turnout.yaml"], podEnvironment(t, container(t, o), "turnout-0")...)
		checkStop(t, cfg, graceAfterWait(t, o))
	}
}

// TestChartZonesFromValues checks that zones in the values win over the zone of the node.
func TestChartZonesFromValues(t *testing.T) {
	t.Parallel()
	for values, zones := range map[string][]string{
		`{replicas: 4, zones: [a, b, "3"]}`: {"a", "b", "3", ""},
		"config: {zone: cellar}":            {"cellar", "cellar", "cellar"},
	} {
		o := renderRelease(t, "east", values)
		c := container(t, o)
		for number, zone := range zones {
			pod := fmt.Sprintf("east-turnout-%d", number)
			name := strings.ReplaceAll(filepath.Base(c.Args[2]), "$(POD_NAME)", pod)
			cfg := load(t, only(t, o.configs).Data[name], podEnvironmentAt(t, c, pod, "10.1.2.3", "of-node")...)
			if cfg.Zone != zone {
				t.Errorf("%s: %s is in %q, want %q", values, pod, cfg.Zone, zone)
			}
		}
	}
}

// TestReleasesInOneNamespace checks that no release selects the pods or Services of another.
func TestReleasesInOneNamespace(t *testing.T) {
	t.Parallel()
	releases := []objects{
		renderRelease(t, "turnout", "{monitoring: {enabled: true}, sharedNamespace: true}"),
		renderRelease(t, "east", "monitoring: {enabled: true}"),
	}
	for i, o := range releases {
		selectors := []map[string]string{
			only(t, o.budgets).Spec.Selector.MatchLabels, only(t, o.policies).Spec.PodSelector.MatchLabels,
		}
		for _, s := range o.services {
			selectors = append(selectors, s.Spec.Selector)
		}
		for j, other := range releases {
			set := only(t, other.sets)
			for _, selector := range selectors {
				if labelled(set.Spec.Template.Labels, selector) != (i == j) {
					t.Errorf("%v is wrong about the pods of %s", selector, set.Name)
				}
			}
			monitored := only(t, o.monitors).Spec.Selector.MatchLabels
			if labelled(other.services[set.Name+"-admin"].Labels, monitored) != (i == j) {
				t.Errorf("%v is wrong about the Service of %s", monitored, set.Name)
			}
		}
	}
	if selector := only(t, releases[0].sets).Spec.Selector.MatchLabels; len(selector) != 1 {
		t.Errorf("Kubernetes would refuse an upgrade to the selector %v", selector)
	}
}

// TestEachReleaseIsAJob gives Prometheus the relabelings of four releases and the alert rules. No target answers, so
// each release must get an alert of its own, and another program must get none.
func TestEachReleaseIsAJob(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	config := `global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [alerts.yaml]
scrape_configs:
- {job_name: turnout-haproxy, static_configs: [{targets: ["127.0.0.1:1"]}]}
`
	releases := []struct{ namespace, name, values, job string }{
		{"iot", "turnout", "", "turnout/iot/turnout"}, {"iot", "east", "", "turnout/iot/east"},
		{"lab", "turnout", "", "turnout/lab/turnout"}, {"old", "turnout", "job: turnout", "turnout"},
	}
	for i, r := range releases {
		o := renderRelease(t, r.name, "monitoring: {enabled: true, "+r.values+"}")
		rules, err := yaml.Marshal(only(t, o.monitors).Spec.Endpoints[0].Relabelings)
		if err != nil {
			t.Fatal(err)
		}
		config += fmt.Sprintf(`- job_name: monitor-%d
  static_configs: [{targets: ["127.0.0.1:1"], labels: {__meta_kubernetes_namespace: %s}}]
  relabel_configs:
  %s
`, i, r.namespace, strings.ReplaceAll(string(rules), "\n", "\n  "))
	}
	writeText(t, m.path("/run/prometheus.yml"), config)
	writeText(t, m.path("/run/alerts.yaml"), read(t, "deploy", "prometheus", "alerts.yaml"))
	m.start(program(t, "prometheus"), "--config.file=/run/prometheus.yml", "--storage.tsdb.path=/run/series")
	const query = "promtool query instant http://127.0.0.1:9090 "
	m.await(query + `'count_over_time(up{job="turnout-haproxy"}[5m]) > 2' | grep haproxy`)
	for _, r := range releases {
		m.await(query + `'ALERTS{job="` + r.job + `"}' | grep TurnoutGatewayDown`)
	}
	if alerts := m.run(query + "ALERTS"); strings.Contains(alerts, "haproxy") {
		t.Errorf("the rules take another job for gateways:\n%s", alerts)
	}
}
