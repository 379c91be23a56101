package deploy

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/turnout-mqtt/turnout/node"
)

// TestKubernetesObjectsFit holds the objects of deploy/kubernetes against each other.
func TestKubernetesObjectsFit(t *testing.T) {
	o := loadObjects(t)
	set := only(t, o.sets)
	pod := set.Spec.Template
	if !labelled(pod.Labels, set.Spec.Selector.MatchLabels) {
		t.Error("the StatefulSet does not select its own pods")
	}
	if only(t, o.budgets).Spec.MaxUnavailable.IntValue() != 1 || !labelled(pod.Labels, only(t, o.budgets).Spec.Selector.MatchLabels) {
		t.Error("the PodDisruptionBudget must let one gateway go at a time")
	}
	for _, term := range pod.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution {
		if !labelled(pod.Labels, term.LabelSelector.MatchLabels) {
			t.Error("the pods do not keep away from each other")
		}
	}
	for _, c := range pod.Spec.TopologySpreadConstraints {
		if !labelled(pod.Labels, c.LabelSelector.MatchLabels) {
			t.Error("the pods are not spread")
		}
	}
	peers := o.services[set.Spec.ServiceName]
	switch {
	case peers == nil:
		t.Fatalf("there is no Service %s", set.Spec.ServiceName)
	case peers.Spec.ClusterIP != corev1.ClusterIPNone || !peers.Spec.PublishNotReadyAddresses:
		t.Error("gateways do not find each other before they are ready")
	}
	// One after the other the first gateway would wait for two more that are not started before it is ready.
	if set.Spec.PodManagementPolicy != "Parallel" {
		t.Errorf("podManagementPolicy %q", set.Spec.PodManagementPolicy)
	}
	ports := map[string]corev1.ContainerPort{}
	for _, p := range container(t, o).Ports {
		ports[p.Name] = p
	}
	for name, s := range o.services {
		if !labelled(pod.Labels, s.Spec.Selector) {
			t.Errorf("Service %s selects no gateway", name)
		}
		for _, p := range s.Spec.Ports {
			checkPort(t, "Service "+name, ports, p.TargetPort, p.Protocol)
		}
	}
	policy := only(t, o.policies)
	if !labelled(pod.Labels, policy.Spec.PodSelector.MatchLabels) {
		t.Error("the NetworkPolicy is about nobody")
	}
	for _, rule := range policy.Spec.Ingress {
		for _, p := range rule.Ports {
			protocol := corev1.Protocol("")
			if p.Protocol != nil {
				protocol = *p.Protocol
			}
			checkPort(t, "NetworkPolicy", ports, *p.Port, protocol)
			if open := p.Port.StrVal; len(rule.From) == 0 && open != "mqtt" && open != "mqtts" {
				t.Errorf("%s is open to everybody", open)
			}
			delete(ports, p.Port.StrVal)
		}
	}
	if len(ports) > 0 {
		t.Errorf("the NetworkPolicy lets nobody reach %v", ports)
	}
	monitor := only(t, o.monitors)
	admin := o.services["turnout-admin"]
	if !labelled(admin.Labels, monitor.Spec.Selector.MatchLabels) || labelled(o.services["turnout"].Labels, monitor.Spec.Selector.MatchLabels) {
		t.Error("the ServiceMonitor must select the Service of the admin API alone")
	}
	for _, e := range monitor.Spec.Endpoints {
		if !slices.ContainsFunc(admin.Spec.Ports, func(p corev1.ServicePort) bool { return p.Name == e.Port }) {
			t.Errorf("the Service has no port %s", e.Port)
		}
		for _, s := range []secretKey{e.Authorization.Credentials, e.TLSConfig.CA.Secret} {
			if _, ok := o.secrets[s.Name].StringData[s.Key]; !ok {
				t.Errorf("Secret %s has no %s", s.Name, s.Key)
			}
		}
	}
}

func container(t *testing.T, o objects) corev1.Container {
	t.Helper()
	all := only(t, o.sets).Spec.Template.Spec.Containers
	if len(all) != 1 {
		t.Fatalf("%d containers", len(all))
	}
	return all[0]
}

func checkPort(t *testing.T, who string, ports map[string]corev1.ContainerPort, name intstr.IntOrString, protocol corev1.Protocol) {
	t.Helper()
	tcp := func(p corev1.Protocol) corev1.Protocol {
		if p == "" {
			return corev1.ProtocolTCP
		}
		return p
	}
	if p, ok := ports[name.StrVal]; !ok || tcp(p.Protocol) != tcp(protocol) {
		t.Errorf("%s: the container has no port %q for %s", who, name.String(), tcp(protocol))
	}
}

// TestKubernetesPods checks what keeps a pod from starting, or from stopping well.
func TestKubernetesPods(t *testing.T) {
	o := loadObjects(t)
	spec, c := only(t, o.sets).Spec.Template.Spec, container(t, o)
	if spec.EnableServiceLinks == nil || *spec.EnableServiceLinks {
		t.Error("the variables of service links are no keys of the configuration, and no gateway would start")
	}
	if s := spec.SecurityContext; !*s.RunAsNonRoot || *s.RunAsUser != imageUser || *s.FSGroup != imageUser || s.SeccompProfile.Type != corev1.SeccompProfileTypeRuntimeDefault {
		t.Errorf("security context of the pod: %+v", s)
	}
	if s := c.SecurityContext; *s.AllowPrivilegeEscalation || !*s.ReadOnlyRootFilesystem || !slices.Contains(s.Capabilities.Drop, "ALL") {
		t.Errorf("security context of the container: %+v", s)
	}
	if *spec.AutomountServiceAccountToken {
		t.Error("a gateway has no business with the API of Kubernetes")
	}
	mounts := map[string]string{}
	for _, m := range c.VolumeMounts {
		mounts[m.Name] = m.MountPath
	}
	volumes := map[string]corev1.Volume{}
	for _, v := range spec.Volumes {
		volumes[v.Name] = v
	}
	for _, v := range only(t, o.sets).Spec.VolumeClaimTemplates {
		volumes[v.Name] = corev1.Volume{}
	}
	for name := range mounts {
		if _, ok := volumes[name]; !ok {
			t.Errorf("there is no volume %s", name)
		}
	}
	used := map[string]bool{"turnout-metrics": true} // for Prometheus
	for name, v := range volumes {
		if mounts[name] == "" {
			t.Errorf("volume %s is not mounted", name)
		}
		if s := v.Secret; s != nil {
			used[s.SecretName] = true
			// Gossip keys that more may read than the owner are refused, except for the group of a file of root's.
			if s.DefaultMode == nil || *s.DefaultMode != 0o440 {
				t.Errorf("files of Secret %s must have the mode 0440", s.SecretName)
			}
			if o.secrets[s.SecretName] == nil {
				t.Errorf("nothing says what is in Secret %s", s.SecretName)
			}
		}
		if m := v.ConfigMap; m != nil && o.configs[m.Name] == nil {
			t.Errorf("there is no ConfigMap %s", m.Name)
		}
	}
	for name, s := range o.secrets {
		if !used[name] {
			t.Errorf("nobody uses Secret %s", name)
		}
		for key, value := range s.StringData {
			if !regexp.MustCompile(`^<[^<>]+>$`).MatchString(value) {
				t.Errorf("Secret %s, %s: this looks like a real one", name, key)
			}
		}
		if len(s.Data) > 0 {
			t.Errorf("Secret %s has data", name)
		}
	}
	checkProbes(t, c)
}

func checkProbes(t *testing.T, c corev1.Container) {
	t.Helper()
	for _, p := range []struct {
		what, path string
		probe      *corev1.Probe
	}{
		{"startup", "/healthz", c.StartupProbe}, {"liveness", "/healthz", c.LivenessProbe}, {"readiness", "/readyz", c.ReadinessProbe},
	} {
		switch {
		case p.probe == nil || p.probe.HTTPGet == nil:
			t.Errorf("no %s probe by HTTP: the image has no shell", p.what)
		case p.probe.HTTPGet.Path != p.path || p.probe.HTTPGet.Port.StrVal != "admin" || p.probe.HTTPGet.Scheme != corev1.URISchemeHTTPS:
			t.Errorf("%s asks %+v, want %s over HTTPS", p.what, p.probe.HTTPGet, p.path)
		}
	}
	if wait := time.Duration(c.StartupProbe.PeriodSeconds*c.StartupProbe.FailureThreshold) * time.Second; wait < 2*time.Minute {
		t.Errorf("the tables have %v to be read from disk", wait)
	}
}

// TestKubernetesConfiguration checks the configuration of the ConfigMap with the environment of each pod, as the gateway would read it.
func TestKubernetesConfiguration(t *testing.T) {
	o := loadObjects(t)
	set, c := only(t, o.sets), container(t, o)
	text := only(t, o.configs).Data["turnout.yaml"]
	for i := range *set.Spec.Replicas {
		pod := fmt.Sprintf("%s-%d", set.Name, i)
		cfg := load(t, text, podEnvironment(t, c, pod)...)
		checkStop(t, cfg, graceAfterWait(t, o))
		if cfg.Name != pod || cfg.Peer.Advertise != pod+"."+set.Spec.ServiceName+".iot.svc:7400" {
			t.Errorf("%s is %s at %s", pod, cfg.Name, cfg.Peer.Advertise)
		}
		if int32(cfg.Peer.Expect) > *set.Spec.Replicas {
			t.Errorf("%d replicas never become the %d that found the cluster", *set.Spec.Replicas, cfg.Peer.Expect)
		}
		if want := fmt.Sprintf("%s.%s:7401", pod, set.Spec.ServiceName); int(i) < cfg.Peer.Expect && !slices.Contains(cfg.Peer.Join, want) {
			t.Errorf("%s is not among %v", want, cfg.Peer.Join)
		}
		checkListens(t, cfg, c)
		for _, name := range append(namedFiles(cfg), "/etc/turnout/server/ca.crt") {
			if !inSecret(t, o, name) {
				t.Errorf("%s: %s is in no Secret", pod, name)
			}
		}
	}
	if want := mountOf(c, "config") + "/turnout.yaml"; !slices.Contains(c.Args, want) {
		t.Errorf("serve is given %v, want %s", c.Args, want)
	}
	if _, err := node.Load("", []string{"TURNOUT_PORT=tcp://10.0.0.1:8080"}); err == nil {
		t.Error("variables of service links are taken: enableServiceLinks need not be off any more")
	}
}

// podEnvironment is what Kubernetes gives a pod, in the namespace iot.
func podEnvironment(t *testing.T, c corev1.Container, pod string) []string {
	t.Helper()
	return podEnvironmentAt(t, c, pod, "10.1.2.3", "")
}

// podEnvironmentAt is the same for a pod with an address, on a node in a zone.
func podEnvironmentAt(t *testing.T, c corev1.Container, pod, ip, zone string) []string {
	t.Helper()
	fields := map[string]string{
		"metadata.name": pod, "metadata.namespace": "iot", "status.podIP": ip,
		"metadata.labels['topology.kubernetes.io/zone']": zone,
	}
	values := map[string]string{}
	var out []string
	for _, e := range c.Env {
		value := e.Value
		if e.ValueFrom != nil {
			var known bool
			if value, known = fields[e.ValueFrom.FieldRef.FieldPath]; !known {
				t.Errorf("%s: where from?", e.Name)
			}
		}
		// Only variables from before in the list are replaced.
		value = regexp.MustCompile(`\$\(\w+\)`).ReplaceAllStringFunc(value, func(ref string) string {
			v, ok := values[strings.Trim(ref, "$()")]
			if !ok {
				t.Errorf("%s: %s is not known yet", e.Name, ref)
			}
			return v
		})
		values[e.Name] = value
		out = append(out, e.Name+"="+value)
	}
	return out
}

// checkListens wants a port of the container for each that the gateway opens, and the other way round.
func checkListens(t *testing.T, cfg node.Config, c corev1.Container) {
	t.Helper()
	var want, have []string
	for _, l := range cfg.Listeners {
		want = append(want, l.Name+" "+portOf(l.Address))
	}
	want = append(want, "admin "+portOf(cfg.API.Address), "peer "+portOf(cfg.Peer.Address), "gossip "+portOf(cfg.Peer.GossipAddress),
		"gossip-udp "+portOf(cfg.Peer.GossipAddress))
	for _, p := range c.Ports {
		have = append(have, fmt.Sprintf("%s %d", p.Name, p.ContainerPort))
	}
	slices.Sort(want)
	slices.Sort(have)
	if !slices.Equal(want, have) {
		t.Errorf("the container's ports are %v, the gateway's %v", have, want)
	}
}

func portOf(address string) string { return address[strings.LastIndex(address, ":")+1:] }

func mountOf(c corev1.Container, volume string) string {
	for _, m := range c.VolumeMounts {
		if m.Name == volume {
			return m.MountPath
		}
	}
	return ""
}

// inSecret reports whether a file is one of a Secret that is mounted there.
func inSecret(t *testing.T, o objects, name string) bool {
	t.Helper()
	set, c := only(t, o.sets), container(t, o)
	for _, v := range set.Spec.Template.Spec.Volumes {
		if v.Secret != nil && mountOf(c, v.Name) == path.Dir(name) {
			_, ok := o.secrets[v.Secret.SecretName].StringData[path.Base(name)]
			return ok
		}
	}
	return false
}

// graceAfterWait returns the part of a pod's grace period that remains after the longest wait for the quorum.
func graceAfterWait(t *testing.T, o objects) time.Duration {
	t.Helper()
	grace := time.Duration(*only(t, o.sets).Spec.Template.Spec.TerminationGracePeriodSeconds) * time.Second
	for _, e := range container(t, o).Env {
		if wait, err := time.ParseDuration(e.Value); err == nil && e.Name == "GATEWAY_QUORUM_WAIT" {
			grace -= wait
		}
	}
	return grace
}
