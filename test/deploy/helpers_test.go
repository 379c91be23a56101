package deploy

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/turnout-mqtt/turnout/node"
)

// imageUser is the user of the image, and its group.
const imageUser = 65532

// stopSlack is what whoever kills a gateway leaves it over shutdown.timeout.
const stopSlack = 5 * time.Second

// file returns the path of a file of the repository.
func file(parts ...string) string { return filepath.Join(append([]string{"..", ".."}, parts...)...) }

func read(t *testing.T, parts ...string) string {
	t.Helper()
	b, err := os.ReadFile(file(parts...))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// decode reads one YAML document strictly.
func decode(t *testing.T, text string, into any) {
	t.Helper()
	d := yaml.NewDecoder(strings.NewReader(text))
	d.KnownFields(true)
	if err := d.Decode(into); err != nil {
		t.Fatal(err)
	}
	if err := d.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		t.Fatal("more than one document")
	}
}

// load is `turnout config check` of a text, with an environment laid over it.
func load(t *testing.T, text string, environ ...string) node.Config {
	t.Helper()
	path := filepath.Join(t.TempDir(), "turnout.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := node.Load(path, environ)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range cfg.MissingValues() {
		t.Error(text)
	}
	return cfg
}

// checkStop wants that a gateway with all the sessions it may have can end them at its pace, with a quarter for the goodbye, before its own
// timeout, and this before it is killed after grace.
func checkStop(t *testing.T, c node.Config, grace time.Duration) {
	t.Helper()
	if c.MaxSessions == 0 {
		t.Fatal("max_sessions is not set: nobody knows how long a stop takes")
	}
	closing := time.Duration(c.MaxSessions) * time.Second / time.Duration(c.Shutdown.CloseRate)
	if need := (c.Shutdown.Delay + closing) * 5 / 4; c.Shutdown.Timeout < need {
		t.Errorf("shutdown.timeout is %v, and %d sessions at %d a second with a delay of %v need %v", c.Shutdown.Timeout, c.MaxSessions,
			c.Shutdown.CloseRate, c.Shutdown.Delay, need)
	}
	if grace < c.Shutdown.Timeout+stopSlack {
		t.Errorf("it is killed after %v, which must be %v over shutdown.timeout of %v", grace, stopSlack, c.Shutdown.Timeout)
	}
}

// namedFiles returns every file that a configuration names.
func namedFiles(c node.Config) []string {
	var out []string
	add := func(names ...string) {
		for _, name := range names {
			if name != "" {
				out = append(out, name)
			}
		}
	}
	for _, l := range c.Listeners {
		if l.TLS != nil {
			add(l.TLS.CertFile, l.TLS.KeyFile, l.TLS.ClientCAFile)
		}
	}
	add(c.API.TLS.CertFile, c.API.TLS.KeyFile, c.API.TokensFile)
	add(c.Peer.TLS.CertFile, c.Peer.TLS.KeyFile, c.Peer.TLS.CAFile, c.Peer.GossipKeysFile)
	return out
}

// documents splits a file into YAML documents; those that hold comments alone are left out.
func documents(text string) []string {
	var out []string
	for _, doc := range strings.Split("\n"+text, "\n---") {
		var any map[string]any
		if err := yaml.Unmarshal([]byte(doc), &any); err != nil || len(any) > 0 {
			out = append(out, doc) // who cannot be read is for the caller to find out
		}
	}
	return out
}

func TestDocuments(t *testing.T) {
	got := documents("# only words\n---\na: 1\n---\n# words\nb: 2\n")
	if len(got) != 2 || !bytes.Contains([]byte(got[1]), []byte("b: 2")) {
		t.Errorf("%q", got)
	}
}
