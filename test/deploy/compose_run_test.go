//go:build integration

package deploy

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

// stage runs services of the compose file one by one, with docker alone: the gateways and the command line, on a network of their own.
type stage struct {
	t       *testing.T
	ctx     context.Context
	compose *composeFile
	prefix  string // of everything that docker gives a name
	secrets string // where secrets.sh made them
}

func newStage(t *testing.T) *stage {
	t.Helper()
	needImage(t)
	s := &stage{t: t, ctx: bounded(t), compose: loadCompose(t), prefix: fmt.Sprintf("turnout-deploy-%d", os.Getpid()), secrets: filepath.Join(t.TempDir(), "secrets")}
	script, err := filepath.Abs(file("deploy", "compose", "secrets.sh"))
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second time it keeps what is there
		must(t, s.ctx, "env", "TURNOUT="+binary(t), script, s.secrets)
	}
	s.docker("network", "create", s.prefix)
	t.Cleanup(func() {
		if out, err := run(context.Background(), "", "docker", "network", "rm", s.prefix); err != nil {
			t.Errorf("remove network: %v\n%s", err, out)
		}
	})
	return s
}

func (s *stage) docker(args ...string) string {
	s.t.Helper()
	return must(s.t, s.ctx, "docker", args...)
}

// source is where a file of the compose file lies; secrets are those of this test.
func (s *stage) source(name string) string {
	s.t.Helper()
	if rest, ok := strings.CutPrefix(name, "./compose/secrets/"); ok {
		return filepath.Join(s.secrets, rest)
	}
	path, err := filepath.Abs(file("deploy", name))
	if err != nil {
		s.t.Fatal(err)
	}
	return path
}

// arguments are those of `docker run` for a service.
func (s *stage) arguments(name string) []string {
	s.t.Helper()
	svc := s.compose.Services[name]
	args := []string{"--network", s.prefix, "--network-alias", name}
	for k, v := range svc.Environment {
		args = append(args, "--env", k+"="+v)
	}
	for target, from := range svc.mounts() {
		if strings.HasPrefix(from, ".") {
			args = append(args, "--volume", s.source(from)+":"+target+":ro")
		} else {
			args = append(args, "--volume", s.prefix+"-"+from+":"+target)
		}
	}
	for target, from := range s.compose.secretsOf(svc) {
		args = append(args, "--volume", s.source(from)+":"+target+":ro")
	}
	if svc.ReadOnly {
		args = append(args, "--read-only")
	}
	for _, c := range svc.CapDrop {
		args = append(args, "--cap-drop", c)
	}
	for _, o := range svc.SecurityOpt {
		args = append(args, "--security-opt", o)
	}
	for what, u := range svc.Ulimits {
		args = append(args, "--ulimit", fmt.Sprintf("%s=%d:%d", what, u.Soft, u.Hard))
	}
	return args
}

func (s *stage) container(name string) string { return s.prefix + "-" + name }

// up starts a gateway. Its health is asked for every second, not every ten.
func (s *stage) up(name string) {
	s.t.Helper()
	args := append([]string{"run", "--detach", "--name", s.container(name), "--health-interval", "1s"}, s.arguments(name)...)
	s.docker(append(append(args, image), s.compose.Services[name].Command...)...)
}

// down stops a gateway as compose does, and takes its container away, not its data.
func (s *stage) down(name string) {
	s.t.Helper()
	grace := int(s.compose.Services[name].StopGracePeriod.Seconds())
	s.docker("stop", "--time", strconv.Itoa(grace), s.container(name))
	if status := s.docker("inspect", "--format", "{{.State.ExitCode}}", s.container(name)); status != "0" {
		s.t.Errorf("%s ended with status %s\n%s", name, status, s.docker("logs", s.container(name)))
	}
	s.docker("rm", s.container(name))
}

func (s *stage) waitHealthy(name string) {
	s.t.Helper()
	eventually(s.t, s.ctx, name+" to be healthy", func() (bool, string) {
		out, err := run(s.ctx, "", "docker", "inspect", "--format", "{{.State.Health.Status}} {{json .State.Health.Log}}", s.container(name))
		return err == nil && strings.HasPrefix(out, "healthy"), out
	})
}

// cli runs a verb as the service cli does, at one gateway instead of the load balancer.
func (s *stage) cli(gateway string, verb ...string) (string, error) {
	s.t.Helper()
	args := append([]string{"run", "--rm"}, s.arguments("cli")...)
	args = append(args, "--env", "TURNOUT_URL=https://"+gateway+":8080", image)
	return run(s.ctx, "", "docker", append(args, verb...)...)
}

// waitFor waits until a verb has the answer.
func (s *stage) waitFor(gateway, what string, want func(out string) bool, verb ...string) {
	s.t.Helper()
	eventually(s.t, s.ctx, what+" at "+gateway, func() (bool, string) {
		out, err := s.cli(gateway, verb...)
		return err == nil && want(out), fmt.Sprint(out, " ", err)
	})
}

func voters(n int) func(string) bool {
	return func(out string) bool {
		var list struct{ Items []client.Gateway }
		if json.Unmarshal([]byte(out), &list) != nil {
			return false
		}
		have := 0
		for _, g := range list.Items {
			if g.Role == "voter" && g.Liveness == "alive" {
				have++
			}
		}
		return have == n && len(list.Items) == n
	}
}

// TestComposeGatewaysRun runs the gateways of the compose file from the image: they become healthy, find each other with the certificates and the
// key of secrets.sh, take writes, stop by themselves in the time they have, and come back as who they were.
func TestComposeGatewaysRun(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	all := s.compose.gateways()
	s.secretsLikeKubernetes(all[2])
	t.Cleanup(func() { // after the containers that share it
		if out, err := run(context.Background(), "", "docker", "volume", "rm", s.container("backup")); err != nil {
			t.Errorf("remove volume: %v\n%s", err, out)
		}
	})
	for _, name := range all {
		t.Cleanup(func() {
			if t.Failed() {
				out, _ := run(context.Background(), "", "docker", "logs", s.container(name))
				t.Logf("log of %s:\n%s", name, out)
			}
			remove(t, s.container(name))
			if out, err := run(context.Background(), "", "docker", "volume", "rm", s.container(name)); err != nil {
				t.Errorf("remove volume: %v\n%s", err, out)
			}
		})
		s.up(name)
	}
	any := func(string) bool { return true }
	for _, name := range all {
		s.waitHealthy(name)
		s.waitFor(name, "readiness", any, "health", "--ready")
	}
	s.waitFor(all[0], "three voters", voters(3), "gateway", "list", "--output", "json")
	s.waitFor(all[0], "a new cluster", any, "cluster", "add", "lab", "--node", "l1=127.0.0.1:1", "--wait", "all")
	eventually(t, s.ctx, "a scheduled backup", func() (bool, string) {
		out, err := run(s.ctx, "", "docker", "exec", s.container(all[1]), "turnout", "snapshot", "list", "/backup")
		return err == nil && strings.Contains(out, " ok"), out
	})
	s.down(all[0])
	s.waitFor(all[1], "a write by the two that are left", any, "device", "assign", "meter-1", "lab")
	s.up(all[0])
	s.waitHealthy(all[0])
	s.waitFor(all[0], "readiness", any, "health", "--ready")
	s.waitFor(all[0], "the device", func(out string) bool { return strings.Contains(out, "lab") }, "device", "get", "meter-1")
	s.waitFor(all[0], "the same three", voters(3), "gateway", "list", "--output", "json")
	if out, err := s.cli("gw-9", "health", "--timeout", "4s"); err == nil {
		t.Errorf("a gateway that is not there is healthy: %s", out)
	}
}

// secretsLikeKubernetes gives a gateway its secrets as a Secret with fsGroup does: root's, and readable for the group alone.
func (s *stage) secretsLikeKubernetes(name string) {
	s.t.Helper()
	for i, use := range s.compose.Services[name].Secrets {
		secret := s.compose.Secrets[use.Source]
		b, err := os.ReadFile(s.source(secret.File))
		if err != nil {
			s.t.Fatal(err)
		}
		to := filepath.Join(s.secrets, "kubernetes-"+use.Target)
		if err := os.WriteFile(to, b, 0o440); err != nil {
			s.t.Fatal(err)
		}
		if err := os.Chown(to, 0, imageUser); err != nil {
			s.t.Fatal(err)
		}
		source := "kubernetes-" + use.Target
		secret.File = "./compose/secrets/" + source
		s.compose.Secrets[source] = secret
		s.compose.Services[name].Secrets[i].Source = source
	}
}
