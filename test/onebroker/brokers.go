package onebroker

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// The first rule is for anonymous clients, which the gateways' command channel is.
const (
	openRules   = "topic readwrite #\npattern readwrite #\npattern readwrite $turnout/#\n"
	narrowRules = "topic readwrite #\nuser application\ntopic readwrite #\npattern readwrite devices/%c/#\npattern read groups/#\n"
)

// broker is a Mosquitto with passwords and access rules that keeps its sessions over a restart.
type broker struct {
	*harness.MosquittoServer
	options harness.MosquittoWithOptions
}

func startBroker(ctx context.Context, dir string, h *History) (*broker, error) {
	ports, err := harness.FreePorts(1)
	if err != nil {
		return nil, err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	users, rules := filepath.Join(dir, "users"), filepath.Join(dir, "rules")
	for path, text := range map[string]string{
		users: fmt.Sprintf("device:%s\napplication:%[1]s\n", password),
		rules: map[bool]string{false: openRules, true: narrowRules}[h.AccessRules],
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			return nil, err
		}
	}
	if out, err := exec.CommandContext(ctx, "mosquitto_passwd", "-U", users).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("hash passwords: %w: %s", err, out)
	}
	b := &broker{options: harness.MosquittoWithOptions{
		Dir: dir, Listeners: []harness.MosquittoListener{{Port: ports[0]}},
		Settings: []string{"password_file " + users, "acl_file " + rules, "persistence true", "persistence_location " + dir + "/"},
	}}
	b.MosquittoServer, err = harness.MosquittoWith(ctx, b.options)
	return b, err
}

// restart keeps the broker down for outageTime.
func (b *broker) restart(ctx context.Context) (err error) {
	if err := b.Stop(ctx); err != nil {
		return err
	}
	pause(ctx, outageTime)
	b.MosquittoServer, err = harness.MosquittoWith(ctx, b.options)
	return err
}
