package onebroker

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// apiLogin is the key and the secret of every EMQX node.
const apiLogin = "onebroker:" + password

// clientsPause is shorter than a nap.
const clientsPause = 100 * time.Millisecond

// emqx is a node that the launcher runs. It keeps nothing over a restart.
type emqx struct {
	launcher, dir     string
	mqttPort, apiPort int
	running           *harness.Process

	mu   sync.Mutex
	seen []string
}

func (f *fleet) newEMQX(node string) (broker, error) {
	e := &emqx{launcher: f.Launcher, dir: filepath.Join(f.Dir, node), mqttPort: f.takePort(), apiPort: f.takePort()}
	files := map[string]string{"users.csv": "user_id,password,is_superuser\n", "acl.conf": listEMQXRules(f.history), "api_keys": apiLogin + "\n"}
	for _, user := range listUsers(node) {
		files["users.csv"] += user + "," + password + ",false\n"
	}
	if f.Mountpoint != "" {
		files["mountpoint"] = f.Mountpoint + "\n"
	}
	return e, writeFiles(e.dir, files)
}

func listEMQXRules(h *History) (rules string) {
	if h.BlindChannel {
		rules += `{allow, {username, "channel"}, subscribe, ["devices/+/replies", "turnout/#"]}.
{deny, {username, "channel"}, subscribe, ["#"]}.
`
	}
	if h.AccessRules && h.Shares {
		rules += `{allow, {username, "device"}, all, ["rooms/#"]}.
{allow, {username, "device"}, publish, ["devices/+/note"]}.
`
	}
	if h.AccessRules {
		rules += `{allow, {username, "device"}, all, ["devices/${clientid}/#", "serials/#"]}.
{allow, {username, "device"}, subscribe, ["groups/#"]}.
{allow, {username, "device"}, publish, ["devices/+/inbox"]}.
{deny, {username, "device"}, all, ["#", "$turnout/#"]}.
`
	}
	return rules + "{allow, all}.\n"
}

func (e *emqx) address() string { return fmt.Sprint("127.0.0.1:", e.mqttPort) }

func (e *emqx) process() *harness.Process { return e.running }

func (e *emqx) get(ctx context.Context, path string, answer any) error {
	return getJSON(ctx, fmt.Sprintf("http://%s@127.0.0.1:%d/api/v5/%s", apiLogin, e.apiPort, path), answer)
}

func (e *emqx) start(ctx context.Context) error {
	log, err := os.OpenFile(filepath.Join(e.dir, "launcher.log"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	// The launcher is promised a SIGTERM, so the end of ctx must not kill it.
	e.running, err = harness.StartProcess(context.WithoutCancel(ctx), harness.ProcessOptions{
		Path: e.launcher, Args: []string{e.dir, fmt.Sprint(e.mqttPort), fmt.Sprint(e.apiPort)}, Log: log,
	})
	if err != nil {
		return err
	}
	go e.watchClients(context.WithoutCancel(ctx), e.running.Exited())
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	return harness.Eventually(ctx, "EMQX in "+e.dir, func() (bool, string) {
		var c *conn
		_, err := e.findNodeName(ctx)
		if err == nil {
			c, err = sendConnect(login{address: e.address(), clientID: "ready", user: "application", version: 4})
		}
		if err == nil {
			err = c.awaitConnack(deviceTimeout)
		}
		if err != nil {
			return false, err.Error()
		}
		return c.disconnect(ctx, deviceTimeout) == nil, "no answer"
	})
}

func (e *emqx) findNodeName(ctx context.Context) (string, error) {
	nodes := make([]struct{ Node string }, 1)
	if err := e.get(ctx, "nodes", &nodes); err != nil || len(nodes) != 1 {
		return "", fmt.Errorf("list nodes: %d: %w", len(nodes), err)
	}
	return nodes[0].Node, nil
}

func (e *emqx) listSessions(ctx context.Context) ([]string, error) {
	var page struct{ Data []struct{ ClientID string } }
	ids, err := []string{}, e.get(ctx, "clients?limit=1000", &page)
	for _, c := range page.Data {
		ids = append(ids, c.ClientID)
	}
	return ids, err
}

// watchClients notes the clients that arrive, because EMQX forgets one without a lasting session when it leaves.
func (e *emqx) watchClients(ctx context.Context, exited <-chan struct{}) {
	var known []string
	for {
		select {
		case <-exited:
			return
		case <-time.After(clientsPause):
		}
		ids, err := e.listSessions(ctx)
		if err != nil {
			continue
		}
		arrived := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(known, id) })
		e.mu.Lock()
		e.seen, known = append(e.seen, arrived...), ids
		e.mu.Unlock()
	}
}

func (e *emqx) listClients(ctx context.Context) []string {
	ids, _ := e.listSessions(ctx) // without them, nothing is excused
	e.mu.Lock()
	defer e.mu.Unlock()
	e.seen = append(e.seen, ids...)
	return slices.Clone(e.seen)
}

func (e *emqx) stop(ctx context.Context, _ bool) (holdings, error) {
	ids, err := e.listSessions(ctx)
	if err != nil {
		return holdings{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return holdings{Sessions: ids}, e.running.Stop(ctx)
}
