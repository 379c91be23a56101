package deploy

import (
	"encoding/json"
	"path"
	"slices"
	"strings"
	"testing"
)

// scrapeConfig is what is used of Prometheus's configuration.
type scrapeConfig struct {
	Global struct {
		ScrapeInterval     string `yaml:"scrape_interval"`
		EvaluationInterval string `yaml:"evaluation_interval"`
	} `yaml:"global"`
	RuleFiles     []string `yaml:"rule_files"`
	ScrapeConfigs []struct {
		JobName       string `yaml:"job_name"`
		Scheme        string `yaml:"scheme"`
		Authorization struct {
			CredentialsFile string `yaml:"credentials_file"`
		} `yaml:"authorization"`
		TLSConfig struct {
			CAFile string `yaml:"ca_file"`
		} `yaml:"tls_config"`
		StaticConfigs []struct {
			Targets []string `yaml:"targets"`
		} `yaml:"static_configs"`
	} `yaml:"scrape_configs"`
}

// TestPrometheus holds the scrape configuration against the compose file and the alert rules.
func TestPrometheus(t *testing.T) {
	var p scrapeConfig
	decode(t, read(t, "deploy", "prometheus", "prometheus.yml"), &p)
	c := loadCompose(t)
	mounts := c.Services["prometheus"].mounts()
	if len(p.ScrapeConfigs) != 1 {
		t.Fatalf("%d jobs, want one for the one cluster of gateways", len(p.ScrapeConfigs))
	}
	job := p.ScrapeConfigs[0]
	if rules := read(t, "deploy", "prometheus", "alerts.yaml"); !strings.Contains(rules, `job=~"`+job.JobName+`(`) {
		t.Errorf("no rule asks for job=%q", job.JobName)
	}
	var want []string
	for _, name := range c.gateways() {
		cfg := c.gatewayConfig(t, name)
		want = append(want, name+":"+portOf(cfg.API.Address))
		if (job.Scheme == "https") != (cfg.API.TLS.CertFile != "") {
			t.Errorf("it asks by %s", job.Scheme)
		}
	}
	if !slices.Equal(job.StaticConfigs[0].Targets, want) {
		t.Errorf("it asks %v, want %v", job.StaticConfigs[0].Targets, want)
	}
	files := []string{job.Authorization.CredentialsFile, job.TLSConfig.CAFile, "/etc/prometheus/prometheus.yml"}
	for _, r := range p.RuleFiles {
		files = append(files, path.Join("/etc/prometheus", r))
	}
	for _, f := range files {
		if mounts[f] == "" {
			t.Errorf("nobody gives it %s", f)
		}
	}
}

// TestGrafanaFindsItsFiles holds what Grafana is told at its start against the compose file and the dashboard. What the dashboard asks for is checked
// beside the metrics, in cmd/turnout.
func TestGrafanaFindsItsFiles(t *testing.T) {
	var sources struct {
		APIVersion  int `yaml:"apiVersion"`
		Datasources []struct {
			Name      string `yaml:"name"`
			UID       string `yaml:"uid"`
			Type      string `yaml:"type"`
			Access    string `yaml:"access"`
			URL       string `yaml:"url"`
			IsDefault bool   `yaml:"isDefault"`
		} `yaml:"datasources"`
	}
	decode(t, read(t, "deploy", "grafana", "provisioning", "datasources", "prometheus.yaml"), &sources)
	var providers struct {
		APIVersion int `yaml:"apiVersion"`
		Providers  []struct {
			Name    string `yaml:"name"`
			Type    string `yaml:"type"`
			Options struct {
				Path string `yaml:"path"`
			} `yaml:"options"`
		} `yaml:"providers"`
	}
	decode(t, read(t, "deploy", "grafana", "provisioning", "dashboards", "turnout.yaml"), &providers)
	c := loadCompose(t)
	if got := sources.Datasources[0]; got.URL != "http://prometheus:9090" || c.Services["prometheus"] == nil {
		t.Errorf("it asks %s", got.URL)
	}
	found := false
	for target := range c.Services["grafana"].mounts() {
		found = found || path.Dir(target) == providers.Providers[0].Options.Path
	}
	if !found {
		t.Errorf("no dashboard in %s", providers.Providers[0].Options.Path)
	}
	var dashboard map[string]any
	if err := json.Unmarshal([]byte(read(t, "deploy", "grafana", "turnout.json")), &dashboard); err != nil {
		t.Error(err)
	}
}
