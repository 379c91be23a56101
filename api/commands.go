package api

import (
	"context"
	"encoding/base64"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func (a *API) registerCommands() {
	register(a, RoleRead, read("explain-route", "/v1/devices/{key}/route", "Explain where a gateway would send a device now, optionally for a given CONNECT"), a.explainRoute)
	send := op("send-command", http.MethodPost, "/v1/devices/{key}/commands", "Send a command to a device where it is connected and return the outcome")
	send.Description = sendCommandDescription
	send.MaxBodyBytes = maxCommandBody
	register(a, RoleOperate, send, a.sendCommand)
	a.registerCommandBatch()
}

type explainInput struct {
	DevicePath
	ClientID string `query:"client_id" maxLength:"65535" doc:"Client identifier of a synthetic CONNECT; may be empty. Without it, a CONNECT with a user name has the client identifier in the key, unless the key is -"`
	Username string `query:"username" maxLength:"65535" doc:"User name of a synthetic CONNECT; may be empty"`

	CertificateCN string `query:"certificate_cn" maxLength:"65535" doc:"Common name of a certificate behind the synthetic CONNECT"`

	Listener   string `query:"listener" doc:"Name of the listener that the device connects to, for routing rules"`
	ServerName string `query:"server_name" doc:"Server name in the TLS handshake of the device, for routing rules"`
	Source     string `query:"source" format:"ip" doc:"Address that the device connects from, for routing rules"`
	Protocol   string `query:"protocol" enum:"3.1,3.1.1,5.0" doc:"Version of MQTT, for routing rules"`

	hasClientID, hasUsername, hasCertificateCN, hasListener, hasServerName bool
}

// Resolve implements huma.Resolver: an empty client identifier is one, a missing one is none.
func (in *explainInput) Resolve(ctx huma.Context) []error {
	r, _ := humachi.Unwrap(ctx)
	q := r.URL.Query()
	in.hasClientID, in.hasUsername, in.hasCertificateCN = q.Has("client_id"), q.Has("username"), q.Has("certificate_cn")
	in.hasListener, in.hasServerName = q.Has("listener"), q.Has("server_name")
	return nil
}

func (a *API) explainRoute(_ context.Context, in *explainInput) (*answer[client.Explanation], error) {
	key, p := in.key()
	if p != nil {
		return nil, p
	}
	var connect client.ExplainQuery
	if in.hasClientID {
		connect.ClientID = &in.ClientID
	}
	if in.hasUsername {
		connect.Username = &in.Username
	}
	if in.hasCertificateCN {
		connect.CertificateCN = &in.CertificateCN
	}
	if in.hasListener {
		connect.Listener = &in.Listener
	}
	if in.hasServerName {
		connect.ServerName = &in.ServerName
	}
	if in.Source != "" {
		if _, err := netip.ParseAddr(in.Source); err != nil {
			return nil, unprocessable("query.source", "must be an IP address")
		}
		connect.Source = &in.Source
	}
	if in.Protocol != "" {
		connect.Protocol = &in.Protocol
	}
	e := a.opts.Router.Explain(key, connect)
	if e.DerivedKey != nil {
		key = fsm.DeviceKey(*e.DerivedKey)
	}
	if key.Valid() {
		e.Moves = a.describeMoves(key)
	}
	return list(e.Index, e), nil
}

type commandInput struct {
	DevicePath
	Body client.Command
}

const (
	// maxCommands bounds the single commands that are served at once. They wait for brokers and devices, so they have
	// a limit of their own, and leave connections for all other requests.
	maxCommands  = 1500
	maxReplyWait = time.Minute
)

func isCommand(r *http.Request) bool {
	path := r.URL.EscapedPath()
	return r.Method == http.MethodPost && strings.HasPrefix(path, "/v1/devices/") && strings.HasSuffix(path, "/commands")
}

func (a *API) sendCommand(ctx context.Context, in *commandInput) (*answer[client.CommandResult], error) {
	key, p := in.key()
	if p != nil {
		return nil, p
	}
	index := a.tables.Index()
	to, p := a.target(key)
	if p != nil {
		return nil, p
	}
	return a.sendToTarget(ctx, index, to, &in.Body)
}

// commandGrace is how long a running command may go on after the API begins to close. The old process of an upgrade
// must not reject a command that only waits for a silent gateway.
const commandGrace = 5 * time.Second

func (a *API) sendToTarget(ctx context.Context, index uint64, to Target, body *client.Command) (*answer[client.CommandResult], error) {
	cmd, p := parseCommand(body, &to.Cluster.Spec.Channel, "body")
	if p != nil {
		return nil, p
	}
	if cmd.IDSource == IDOfCaller {
		ctx = context.WithoutCancel(ctx) // a caller that gives up gets the reply with its next try
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	grace := commandGrace
	if cmd.WaitReply > 0 {
		grace = 0 // a reply can take longer than the stop
	}
	defer context.AfterFunc(a.life, func() { time.AfterFunc(grace, cancel) })()
	res := a.opts.Commander.Send(ctx, to, cmd)
	infoFrom(ctx).outcome = res.Outcome
	return list(index, res), nil
}

// target finds the home of a device: by its record or, as for its CONNECT, by the policy for devices without one.
func (a *API) target(key fsm.DeviceKey) (Target, *problem) {
	d, _ := a.tables.Device(key)
	topo := a.tables.Topology()
	c := topo.ClusterByID(d.Cluster)
	if c == nil {
		c = topo.Cluster(fsm.ClusterName(a.opts.Router.Explain(key, client.ExplainQuery{}).Cluster))
	}
	if c == nil {
		return Target{}, refusal(fsm.NewError(fsm.CodeNotFound, "key", "the device has no cluster, so no command can reach it"), false)
	}
	to := Target{Key: key, Cluster: c}
	if c.Spec.NotSticky {
		d.Binding = 0 // of an earlier time: devices go where the ring says
	}
	for _, id := range []fsm.NodeID{d.Pin, d.Binding} {
		if n, ok := c.Node(id); ok {
			to.Node = n
			break
		}
	}
	return to, nil
}

// parseCommand fills in missing fields from the settings of the channel. location is its place in the request.
func parseCommand(in *client.Command, channel *fsm.ChannelSpec, location string) (Command, *problem) {
	cmd := Command{ID: in.ID, QoS: channel.QoS, Expiry: time.Duration(channel.ExpirySeconds) * time.Second}
	if cmd.ID == "" {
		cmd.ID, cmd.IDSource = newID(), IDOfGateway
	}
	if cmd.Retain, cmd.Subtopic = in.Retain, in.Subtopic; cmd.Subtopic != "" {
		if err := fsm.CheckSubtopic(cmd.Subtopic); err != nil {
			return cmd, unprocessable(location+".subtopic", err.Error())
		}
	}
	field := location + ".payload"
	switch {
	case (in.Payload == nil) == (in.PayloadBase64 == nil):
		return cmd, unprocessable(location, "needs exactly one of payload and payload_base64")
	case in.Payload != nil:
		cmd.Payload = []byte(*in.Payload)
	default:
		field = location + ".payload_base64"
		var err error
		if cmd.Payload, err = base64.StdEncoding.Strict().DecodeString(*in.PayloadBase64); err != nil {
			return cmd, unprocessable(field, "must be standard base64 with padding")
		}
	}
	if int64(len(cmd.Payload)) > int64(channel.MaxBytes) {
		return cmd, tooLarge(field, int64(channel.MaxBytes))
	}
	if in.QoS != nil {
		if *in.QoS > 1 {
			return cmd, unprocessable(location+".qos", "must be 0 or 1")
		}
		cmd.QoS = *in.QoS
	}
	if in.ExpirySeconds != nil {
		cmd.Expiry = time.Duration(*in.ExpirySeconds) * time.Second
	}
	if in.WaitReply != "" {
		if cmd.WaitReply, _ = time.ParseDuration(in.WaitReply); cmd.WaitReply <= 0 || cmd.WaitReply > maxReplyWait {
			return cmd, unprocessable(location+".wait_reply", "must be a duration up to 60s, such as 500ms or 10s")
		}
	}
	return cmd, nil
}

const sendCommandDescription = `The status is 200 for every outcome. Only a reply shows that the device got the command.

**IDs.** For 10 minutes, the same device, ID and payload get the first try's result, and wait for it if need be. Another
payload, subtopic or retain flag under that ID is rejected. If the first gateway failed before it stored the outcome, a
retry gets "unknown" within 12 s plus the wait for a reply, and sends nothing. Three gateways keep each ID in memory,
without a leader and through hand-overs. A retry sends again if all three have restarted, even one after the other, and
may do so across a partition. The detail says so if a try reached fewer than two of them. MQTT 5 devices find the ID in
the user property command_id, and can use it to notice a broker's repeats.

**Replies.** Before it publishes, the gateway subscribes over MQTT at the device's node, and rejects the command if that
fails. It also listens where the device would connect next or fail over to, follows moves, and subscribes again after a
lost connection. A message that was retained before the command is no reply. A reply can have 256 KiB, but a retry gets
it only if it has less than 4 KiB.

**Limits.** A gateway runs 1,500 single commands at once, and then answers 503 with Retry-After. It sends 64 at once to a
node or channel URL; others wait for 10 s and are then rejected. It keeps a million IDs, and stored replies use the same
budget, at one ID per 64 bytes. Beyond that it rejects new IDs, but commands without one still work. A gateway that stops
answering delays commands once: by half a second, or by 2 s with an ID or under load.`
