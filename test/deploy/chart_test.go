//go:build integration

package deploy

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// render is `make kubernetes` into a directory of its own, which it returns, with options for helm.
func render(t *testing.T, ctx context.Context, options ...string) (dir, out string, err error) {
	t.Helper()
	dir = t.TempDir()
	out, err = run(ctx, file(), "make", "kubernetes", "KUBERNETES="+dir, "HELMFLAGS="+strings.Join(options, " "))
	return dir, out, err
}

// TestKubernetesIsRendered wants deploy/kubernetes to be what the chart makes today. `make kubernetes` brings it up to date.
func TestKubernetesIsRendered(t *testing.T) {
	dir, out, err := render(t, bounded(t))
	if err != nil {
		t.Fatalf("make kubernetes: %v\n%s", err, out)
	}
	want, have := texts(t, dir), texts(t, file("deploy", "kubernetes"))
	delete(have, "secrets.yaml.example") // written by hand
	for name, text := range want {
		if have[name] != text {
			t.Errorf("deploy/kubernetes/%s is out of date: run make kubernetes", name)
		}
		delete(have, name)
	}
	for name := range have {
		t.Errorf("deploy/kubernetes/%s does not come from the chart", name)
	}
}

// TestChartWithValues renders the chart as a large installation would have it, and holds the result against the product.
func TestChartWithValues(t *testing.T) {
	values := filepath.Join(t.TempDir(), "values.yaml")
	if err := os.WriteFile(values, []byte(`
replicas: 5
maxSessions: 200000
shutdown: {delaySeconds: 60, closeRate: 1000}
listeners:
  - {name: mqtt, port: 1884, config: {proxy_protocol: require, trusted: [10.0.0.0/8]}}
  - {name: mqtts, port: 8883, tls: {secretName: devices-tls, clientCASecretName: devices-ca}}
  - {name: wss, port: 8084, tls: {secretName: turnout-server}, config: {websocket_path: /mqtt}}
service: {loadBalancerSourceRanges: [10.0.0.0/8], annotations: {example.com/scheme: internal}}
storage: {className: local-ssd, size: 50Gi}
config: {tls_handshakes: 100, log: {level: warn}}
`), 0o600); err != nil {
		t.Fatal(err)
	}
	dir, out, err := render(t, bounded(t), "--values", values)
	if err != nil {
		t.Fatalf("make kubernetes: %v\n%s", err, out)
	}
	o := loadObjectsOf(t, dir)
	c := container(t, o)
	cfg := load(t, only(t, o.configs).Data["turnout.yaml"], podEnvironment(t, c, "turnout-4")...)
	checkStop(t, cfg, graceAfterWait(t, o))
	checkListens(t, cfg, c)
	checkProbes(t, c)
	if cfg.Log.Level != "warn" || cfg.Log.Format != "json" || cfg.TLSHandshakes != 100 || cfg.Listeners[2].WebSocketPath != "/mqtt" || len(cfg.Listeners[0].Trusted) != 1 {
		t.Errorf("the configuration is %+v", cfg)
	}
	if len(cfg.Peer.Join) != 3 || cfg.Peer.Expect != 3 {
		t.Errorf("%d gateways of %v found the cluster", cfg.Peer.Expect, cfg.Peer.Join)
	}
	for _, name := range namedFiles(cfg) {
		mounted := false
		for _, m := range c.VolumeMounts {
			mounted = mounted || m.MountPath == filepath.Dir(name)
		}
		if !mounted {
			t.Errorf("%s is not mounted", name)
		}
	}
	if s := o.services["turnout"]; s.Annotations["example.com/scheme"] != "internal" || len(s.Spec.LoadBalancerSourceRanges) != 1 || len(s.Spec.Ports) != 3 {
		t.Errorf("the Service is %+v", s)
	}
}

// TestChartRefusesWrongValues wants the schema to name what is wrong.
func TestChartRefusesWrongValues(t *testing.T) {
	ctx := bounded(t)
	for option, name := range map[string]string{
		"--set replica=5":                                "replica",
		"--set replicas=2":                               "replicas",
		"--set service.type=Loadbalancer":                "type",
		"--set shutdown.delay=10s":                       "delay",
		"--set monitoring.job=east":                      "job",
		"--set maxSessions=2000000,shutdown.closeRate=1": "raise shutdown.closeRate",
		"--set listeners[0].name=a,listeners[0].port=443,listeners[1].name=b,listeners[1].port=443": "port 443",
		"--set listeners[0].name=a,listeners[0].port=443,listeners[0].public=false":                 "public: false is only",
		"--set listeners[0].name=mqtt --set listeners[0].port=8080":                                 "port",
	} {
		if _, out, err := render(t, ctx, option); err == nil || !strings.Contains(out, name) {
			t.Errorf("%s: %v\n%s", option, err, out)
		}
	}
}

// TestChartMountsBackups wants backup.dir on a volume that outlives the pod, however the values ask for backups.
func TestChartMountsBackups(t *testing.T) {
	for options, volume := range map[string]string{
		"--set backup.enabled=true":                             "data",
		"--set backup.enabled=true,backup.existingClaim=shared": "backup",
		"--set config.backup.dir=/backup":                       "data",
		"--set config.backup.dir=/var/lib/turnout":              "data",
	} {
		dir, out, err := render(t, bounded(t), options)
		if err != nil {
			t.Fatalf("%s: %v\n%s", options, err, out)
		}
		o := loadObjectsOf(t, dir)
		c := container(t, o)
		cfg := load(t, only(t, o.configs).Data["turnout.yaml"], podEnvironment(t, c, "turnout-0")...)
		var mounted []string
		for _, m := range c.VolumeMounts {
			if m.MountPath == cfg.Backup.Dir && !m.ReadOnly {
				mounted = append(mounted, m.Name)
			}
		}
		if len(mounted) != 1 || mounted[0] != volume {
			t.Errorf("%s: backup.dir %q is on %v, want %s", options, cfg.Backup.Dir, mounted, volume)
		}
		claim := only(t, o.sets).Spec.Template.Spec.Volumes[0].PersistentVolumeClaim
		if shared := claim != nil && claim.ClaimName == "shared"; shared != (volume == "backup") {
			t.Errorf("%s: the claim is %+v", options, claim)
		}
	}
}

// TestChartKeepsApplicationsInside compares the ports of the Services for devices and for applications.
func TestChartKeepsApplicationsInside(t *testing.T) {
	const mqtt, apps = "{name: mqtt, port: 1883}", `{name: apps, port: 1884, config: {role: application, clusters: ["*"], users: [b]}`
	for _, c := range []struct{ values, public, internal string }{
		{"listeners: [" + mqtt + "]", "mqtt", ""},
		{"listeners: [" + mqtt + ", " + apps + "}]", "mqtt", "apps"},
		{"listeners: [" + mqtt + ", " + apps + ", public: true}]", "mqtt apps", "apps"},
		{"listeners: [" + mqtt + ", " + apps + "}]\nservice: {type: NodePort}", "mqtt", "apps"},
		{"listeners: [" + mqtt + ", " + apps + "}]\nservice: {type: ClusterIP}", "mqtt apps", "apps"},
		{"listeners: [" + apps + "}]", "", "apps"},
		{"listeners: [" + mqtt + ", {name: apps, port: 1884}]\n" +
			`config: {listeners: [{name: a, address: ":1883"}, {name: b, address: ":1884", role: application}]}`, "mqtt", "apps"},
	} {
		values := filepath.Join(t.TempDir(), "values.yaml")
		if err := os.WriteFile(values, []byte(c.values), 0o600); err != nil {
			t.Fatal(err)
		}
		dir, out, err := render(t, bounded(t), "--values", values)
		if err != nil {
			t.Fatalf("%s: %v\n%s", c.values, err, out)
		}
		services := loadObjectsOf(t, dir).services
		for name, want := range map[string]string{"turnout": c.public, "turnout-apps": c.internal} {
			var ports []string
			s, exists := services[name]
			if exists {
				for _, p := range s.Spec.Ports {
					ports = append(ports, p.Name)
				}
			}
			if got := strings.Join(ports, " "); got != want || exists != (want != "") {
				t.Errorf("%s: the Service %s has the ports %q, want %q", c.values, name, got, want)
			}
			if exists && name == "turnout-apps" && s.Spec.Type != "" {
				t.Errorf("%s: the Service for applications has the type %s", c.values, s.Spec.Type)
			}
		}
	}
}
