package onebroker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// broker is one independent node with passwords and access rules.
type broker interface {
	address() string
	start(context.Context) error
	// stop returns what the broker had. With empty, it has nothing of that at its next start.
	stop(ctx context.Context, empty bool) (holdings, error)
	process() *harness.Process // nil before the first start
	// listClients returns the IDs of the clients so far. A later list continues an earlier one.
	listClients(context.Context) []string
}

// guest is a user of the second cluster alone.
const guest = "guest"

func listUsers(node string) []string {
	if users := []string{"device", "application", "channel"}; node[0] != clusters[1][0] {
		return users
	}
	return []string{"device", "application", "channel", guest}
}

func writeFiles(dir string, files map[string]string) error {
	err := os.MkdirAll(dir, 0o700)
	for name, text := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return err
}

// mosquitto saves its state when it stops.
type mosquitto struct {
	server  *harness.MosquittoServer
	options harness.MosquittoWithOptions
}

func (f *fleet) newMosquitto(ctx context.Context, node string) (broker, error) {
	dir, users := filepath.Join(f.Dir, node), ""
	for _, user := range listUsers(node) {
		users += user + ":" + password + "\n"
	}
	if err := writeFiles(dir, map[string]string{"users": users, "rules": listMosquittoRules(f.history)}); err != nil {
		return nil, err
	}
	if out, err := exec.CommandContext(ctx, "mosquitto_passwd", "-U", dir+"/users").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("hash passwords: %w: %s", err, out)
	}
	window := 20
	// In a resumed session, Mosquitto 2.0.11 lets a new message overtake those beyond its window.
	if f.history.Broadcast || f.history.Shares || f.history.has(Flood) {
		window = 5000
	}
	return &mosquitto{options: harness.MosquittoWithOptions{
		Dir: dir, Listeners: []harness.MosquittoListener{{Port: f.takePort()}}, NoPacketLog: !f.Verbose,
		Settings: []string{
			"password_file " + dir + "/users", "acl_file " + dir + "/rules", "persistence true", "persistence_location " + dir + "/",
			"max_queued_messages 10000", fmt.Sprint("max_inflight_messages ", window),
		},
	}}, nil
}

func listMosquittoRules(h *History) string {
	const all = "topic readwrite #\ntopic readwrite $turnout/#\n"
	channel, device := all, all
	if h.BlindChannel {
		channel = "topic write devices/#\ntopic read devices/+/replies\ntopic readwrite turnout/#\n"
	}
	if h.AccessRules {
		device = "topic read groups/#\ntopic readwrite serials/#\ntopic write devices/+/inbox\n"
		if h.Shares {
			device += "topic readwrite rooms/#\ntopic write devices/+/note\n"
		}
	}
	return "pattern readwrite devices/%c/#\nuser application\n" + all + "user channel\n" + channel + "user device\n" + device
}

func (m *mosquitto) address() string { return fmt.Sprint("127.0.0.1:", m.options.Listeners[0].Port) }

func (m *mosquitto) start(ctx context.Context) error {
	server, err := harness.MosquittoWith(ctx, m.options)
	if err == nil {
		m.server = server
	}
	return err
}

func (m *mosquitto) process() *harness.Process {
	if m.server == nil {
		return nil
	}
	return m.server.Process
}

func (m *mosquitto) listClients(context.Context) []string {
	clients, _ := m.server.ClientsSeen() // without a log, nothing is excused
	return clients
}

func (m *mosquitto) stop(ctx context.Context, empty bool) (holdings, error) {
	if err := m.server.Stop(ctx); err != nil {
		return holdings{}, err
	}
	path := filepath.Join(m.options.Dir, "mosquitto.db")
	saved, err := os.ReadFile(path)
	if err == nil && empty {
		err = os.Remove(path)
	}
	return parseHoldings(saved), err
}

// parseHoldings reads version 6 of mosquitto.db: a header, and then chunks with a type and a length.
func parseHoldings(saved []byte) holdings {
	const headerSize, chunkMessage, chunkClient, clientSize = 23, 2, 6, 24
	held := holdings{Sessions: []string{}, Messages: []string{}}
	for rest := saved[min(headerSize, len(saved)):]; len(rest) >= 8; {
		kind, chunk := binary.BigEndian.Uint32(rest), rest[8:8+binary.BigEndian.Uint32(rest[4:])]
		switch rest = rest[8+len(chunk):]; kind {
		case chunkMessage:
			held.Messages = append(held.Messages, strings.ToValidUTF8(string(chunk), ""))
		case chunkClient:
			held.Sessions = append(held.Sessions, string(chunk[clientSize:][:binary.BigEndian.Uint16(chunk[14:])]))
		}
	}
	return held
}
