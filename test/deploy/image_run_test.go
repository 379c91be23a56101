//go:build integration

package deploy

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
)

var printedToken = regexp.MustCompile(`(?m)^turnout_\S+$`)

// TestImageRuns starts the image with the line of docs/getting-started/docker.md: the API answers on the host with the printed token, the command line works in the
// container by both names, a device reaches a broker, and a new container with the same volume goes on.
func TestImageRuns(t *testing.T) {
	t.Parallel()
	needImage(t)
	ctx := bounded(t)
	name := fmt.Sprintf("turnout-image-%d", os.Getpid())
	t.Cleanup(func() { _, _ = run(context.Background(), "", "docker", "volume", "rm", name) })
	broker, err := harness.NewBroker(harness.BrokerOptions{Name: "b1@lab", Address: bridge(t, ctx) + ":0"})
	if err != nil {
		t.Fatal(err)
	}
	if err := broker.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { broker.Close() })

	token := ""
	for _, start := range []string{"first", "second"} {
		must(t, ctx, "docker", documentedRun(t, name)...)
		eventually(t, ctx, "readiness at the "+start+" start", func() (bool, string) {
			out, err := run(ctx, "", "docker", "exec", name, "turnout", "health", "--ready")
			return err == nil, out
		})
		logs := must(t, ctx, "docker", "logs", name)
		if strings.Contains(logs, "disappears with the container") {
			t.Errorf("a named volume is taken for none:\n%s", logs)
		}
		if start == "first" {
			if token = printedToken.FindString(logs); token == "" {
				t.Fatalf("no token was printed:\n%s", logs)
			}
			must(t, ctx, "docker", "exec", name, "turnout", "cluster", "add", "lab", "--node", "b1="+broker.Address())
			must(t, ctx, "docker", "exec", name, "/turnout", "policy", "set", "cluster", "lab")
		} else if strings.Contains(logs, token) {
			t.Errorf("the token is printed again:\n%s", logs)
		}
		if got := askStatus(t, ctx, name, token); got != http.StatusOK {
			t.Errorf("with the token: %d", got)
		}
		if got := askStatus(t, ctx, name, ""); got != http.StatusUnauthorized {
			t.Errorf("without a token: %d", got)
		}
		eventually(t, ctx, "a device at the broker", func() (bool, string) {
			d, err := harness.ConnectDevice(ctx, harness.DeviceOptions{Address: published(t, ctx, name, "1883"), ClientID: "meter-1"})
			if err != nil {
				return false, err.Error()
			}
			d.Disconnect()
			return true, ""
		})
		remove(t, name)
	}
}

// TestImageWithBroker wants a routed device and a protected console from one docker run.
func TestImageWithBroker(t *testing.T) {
	t.Parallel()
	needImage(t)
	ctx := bounded(t)
	name := fmt.Sprintf("turnout-broker-%d", os.Getpid())
	broker, err := harness.NewBroker(harness.BrokerOptions{Name: "b1@lab", Address: bridge(t, ctx) + ":0"})
	if err != nil {
		t.Fatal(err)
	}
	if err := broker.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { broker.Close() })
	must(t, ctx, "docker", "run", "-d", "--name", name, "-p", "127.0.0.1::1884", "-p", "127.0.0.1::8080", image,
		"serve", "--broker", broker.Address(), "--listen", ":1884")
	defer remove(t, name)
	var logs string
	eventually(t, ctx, "the console's address", func() (bool, string) {
		logs = must(t, ctx, "docker", "logs", name)
		return strings.Contains(logs, "console at http://127.0.0.1:8080/ and data in /var/lib/turnout"), logs
	})
	for token, want := range map[string]int{printedToken.FindString(logs): http.StatusOK, "x": http.StatusUnauthorized} {
		if got := askStatus(t, ctx, name, token); got != want {
			t.Errorf("with token %q: %d", token, got)
		}
	}
	d, err := harness.ConnectDevice(ctx, harness.DeviceOptions{Address: published(t, ctx, name, "1884"), ClientID: "m"})
	if err != nil {
		t.Fatal(err)
	}
	d.Disconnect()
}

// documentedRun returns the arguments of the first `docker run` of docs/getting-started/docker.md, with free ports and another name of container and volume.
func documentedRun(t *testing.T, name string) []string {
	t.Helper()
	line := regexp.MustCompile(`(?m)^docker run .* turnout$`).FindString(read(t, "docs", "getting-started", "docker.md"))
	for _, change := range [][2]string{
		{" 1883:1883 ", " 127.0.0.1::1883 "}, {" 127.0.0.1:8080:8080 ", " 127.0.0.1::8080 "}, {" --name turnout ", " --name " + name + " "}, {" turnout:/", " " + name + ":/"},
	} {
		if !strings.Contains(line, change[0]) {
			t.Fatalf("docs/getting-started/docker.md starts the image with %q, want%sin it", line, change[0])
		}
		line = strings.Replace(line, change[0], change[1], 1)
	}
	return strings.Fields(strings.TrimSuffix(strings.TrimPrefix(line, "docker "), "turnout") + image)
}

// TestImageWithoutVolume wants a gateway that serves, and says that its data will not stay.
func TestImageWithoutVolume(t *testing.T) {
	t.Parallel()
	needImage(t)
	ctx := bounded(t)
	id := must(t, ctx, "docker", "run", "--detach", image)
	t.Cleanup(func() { remove(t, id) })
	eventually(t, ctx, "readiness", func() (bool, string) {
		out, err := run(ctx, "", "docker", "exec", id, "turnout", "health", "--ready")
		return err == nil, out
	})
	if logs := must(t, ctx, "docker", "logs", id); !strings.Contains(logs, "disappears with the container") {
		t.Errorf("no warning:\n%s", logs)
	}
	must(t, ctx, "docker", "exec", id, "turnout", "status")
}

// bridge is the address of this host in docker's default network.
func bridge(t *testing.T, ctx context.Context) string {
	t.Helper()
	name := must(t, ctx, "docker", "network", "inspect", "bridge", "--format", `{{index .Options "com.docker.network.bridge.name"}}`)
	card, err := net.InterfaceByName(name)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	addresses, err := card.Addrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range addresses {
		if ip, _, err := net.ParseCIDR(a.String()); err == nil && ip.To4() != nil {
			return ip.String()
		}
	}
	t.Fatalf("%s has no IPv4 address", name)
	return ""
}

// published is where a port of a container answers on this host.
func published(t *testing.T, ctx context.Context, name, port string) string {
	t.Helper()
	return must(t, ctx, "docker", "port", name, port)
}

func askStatus(t *testing.T, ctx context.Context, name, token string) int {
	t.Helper()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+published(t, ctx, name, "8080")+"/v1/status", nil)
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	return answer.StatusCode
}
