package deploy

import (
	"os"
	"path/filepath"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"
)

// objects are the objects of deploy/kubernetes by name.
type objects struct {
	sets     map[string]*appsv1.StatefulSet
	services map[string]*corev1.Service
	configs  map[string]*corev1.ConfigMap
	secrets  map[string]*corev1.Secret // of the example
	budgets  map[string]*policyv1.PodDisruptionBudget
	policies map[string]*networkingv1.NetworkPolicy
	monitors map[string]*serviceMonitor
}

// serviceMonitor is what is used of the Prometheus operator's type.
type serviceMonitor struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Metadata   struct {
		Name   string            `json:"name"`
		Labels map[string]string `json:"labels"`
	} `json:"metadata"`
	Spec struct {
		Selector struct {
			MatchLabels map[string]string `json:"matchLabels"`
		} `json:"selector"`
		Endpoints []struct {
			Port          string       `json:"port"`
			Scheme        string       `json:"scheme"`
			Path          string       `json:"path"`
			Interval      string       `json:"interval"`
			Relabelings   []relabeling `json:"relabelings"`
			Authorization struct {
				Credentials secretKey `json:"credentials"`
			} `json:"authorization"`
			TLSConfig struct {
				ServerName string `json:"serverName"`
				CA         struct {
					Secret secretKey `json:"secret"`
				} `json:"ca"`
			} `json:"tlsConfig"`
		} `json:"endpoints"`
	} `json:"spec"`
}

// relabeling is read with the operator's field names, and written with those of Prometheus.
type relabeling struct {
	Action       string   `json:"action" yaml:"action"`
	SourceLabels []string `json:"sourceLabels" yaml:"source_labels"`
	TargetLabel  string   `json:"targetLabel" yaml:"target_label"`
	Replacement  string   `json:"replacement" yaml:"replacement"`
}

type secretKey struct {
	Name string `json:"name"`
	Key  string `json:"key"`
}

func loadObjects(t *testing.T) objects {
	t.Helper()
	return loadObjectsOf(t, file("deploy", "kubernetes"))
}

// loadObjectsOf decodes every file of a directory strictly: a key that the type does not have, or that is duplicated, is an error.
func loadObjectsOf(t *testing.T, dir string) objects {
	t.Helper()
	o := objects{
		sets: map[string]*appsv1.StatefulSet{}, services: map[string]*corev1.Service{}, configs: map[string]*corev1.ConfigMap{},
		secrets: map[string]*corev1.Secret{}, budgets: map[string]*policyv1.PodDisruptionBudget{},
		policies: map[string]*networkingv1.NetworkPolicy{}, monitors: map[string]*serviceMonitor{},
	}
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		docs := documents(string(b))
		if len(docs) == 0 {
			t.Errorf("%s: no object", path)
		}
		for _, doc := range docs {
			o.add(t, path, doc)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func (o objects) add(t *testing.T, path, doc string) {
	t.Helper()
	var is struct {
		APIVersion string `json:"apiVersion"`
		Kind       string `json:"kind"`
	}
	if err := yaml.Unmarshal([]byte(doc), &is); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	switch is.APIVersion + " " + is.Kind {
	case "apps/v1 StatefulSet":
		keep(t, path, doc, o.sets, func(s *appsv1.StatefulSet) string { return s.Name })
	case "v1 Service":
		keep(t, path, doc, o.services, func(s *corev1.Service) string { return s.Name })
	case "v1 ConfigMap":
		keep(t, path, doc, o.configs, func(s *corev1.ConfigMap) string { return s.Name })
	case "v1 Secret":
		// kubectl takes .yaml, .yml and .json of a directory: an example must not be among them.
		if filepath.Ext(path) != ".example" {
			t.Errorf("%s: a Secret that would be applied", path)
		}
		keep(t, path, doc, o.secrets, func(s *corev1.Secret) string { return s.Name })
	case "policy/v1 PodDisruptionBudget":
		keep(t, path, doc, o.budgets, func(s *policyv1.PodDisruptionBudget) string { return s.Name })
	case "networking.k8s.io/v1 NetworkPolicy":
		keep(t, path, doc, o.policies, func(s *networkingv1.NetworkPolicy) string { return s.Name })
	case "monitoring.coreos.com/v1 ServiceMonitor":
		keep(t, path, doc, o.monitors, func(s *serviceMonitor) string { return s.Metadata.Name })
	default:
		t.Errorf("%s: %s of %s is not known to this test", path, is.Kind, is.APIVersion)
	}
}

// keep decodes a document into T and keeps it by its name.
func keep[T any](t *testing.T, path, doc string, in map[string]*T, name func(*T) string) {
	t.Helper()
	v := new(T)
	if err := yaml.UnmarshalStrict([]byte(doc), v); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	if name(v) == "" || in[name(v)] != nil {
		t.Errorf("%s: the name %q must be there, and once", path, name(v))
	}
	in[name(v)] = v
}

// only returns the one value of a map.
func only[T any](t *testing.T, in map[string]*T) *T {
	t.Helper()
	if len(in) != 1 {
		t.Fatalf("%d of %T, want one", len(in), *new(T))
	}
	for _, v := range in {
		return v
	}
	return nil
}

// labelled reports whether labels hold all that a selector wants, which must be something.
func labelled(labels, selector map[string]string) bool {
	for k, v := range selector {
		if labels[k] != v {
			return false
		}
	}
	return len(selector) > 0
}
