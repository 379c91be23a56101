package main

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// maxPayload is the most that any channel takes; the cluster's own limit may be lower.
const maxPayload = 1 << 20

func (a *app) deviceCommandVerb() *cobra.Command {
	c := &cobra.Command{
		Use: "command KEY", Short: "Send a command to a device, or to many", Args: cobra.ExactArgs(1),
		Long: `Send a command to a device, wherever it is connected, and print the outcome. The exit code is 0 only for the
outcomes dispatched (the device is subscribed), accepted (the broker does not say whether it is) and retained (the broker
keeps it until the device subscribes). With --wait-reply it is 0 only if the device replies.

With --prefix, --cluster or --file, print one line for each device. The exit code is 0 only if it would be for each.
Ctrl-C stops the batch. With -o json, the lines are NDJSON.

A command for an offline device goes to its home or the standby in use, or with carrying to the broker that has its
session. It is rejected if the key would put + or # into the topic, or $ at its start. A key may add topic levels, as
plant/pump does, only if the device is connected or recorded, or if the slashes come from the identity template.

A subtopic replaces what follows the device's level in the command topic: with cmnd/{key}, POWER gives
cmnd/meter-17/POWER. It has up to 256 bytes of printable text, none of "+#*>,?{}", and no level that is empty or only
dots. It must not lead to the reply topic, or to the topics of another recorded device.

If the cluster carries sessions, a retained command must be on a device topic. If it does not, a deletion also goes to
the device's recorded node and the node that it would fail over to, unless tenants share the key. The deletion is unknown
if the recorded node did not take it. A connected device also gets the empty message.

A batch takes each key once, and prints its progress and summary to standard error. The reference of
POST /v1/devices/{key}/commands describes IDs, replies and limits.`,
		Example: `  turnout device command meter-17 --payload read --wait-reply 10s
  turnout device command meter-17 --subtopic config --payload interval=60 --retain
  turnout device command meter-17 --subtopic config --payload '' --retain   # deletes the retained command
  turnout device command --prefix meter- --payload reboot --dry-run
  turnout device command --prefix meter- --payload reboot --id reboot-7 --rate 500 --yes`,
	}
	k, s, f := addCommandFlags(c), a.addSelection(c, cobra.NoArgs), c.Flags()
	dry := f.Bool("dry-run", false,
		"with --file, --prefix or --cluster: send nothing, and show where each command would go")
	rate := f.Uint32("rate", 0, "at most this many `COMMANDS` per second (default: as fast as the brokers take them)")
	sure := f.Bool("yes", false, "send to all devices that --prefix or --cluster selects")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		switch {
		case *dry && !s.many():
			return usageError("--dry-run needs --file, --prefix or --cluster")
		case f.Changed("rate") && (!s.many() || *rate == 0):
			return usageError("--rate must be at least 1, and needs --file, --prefix or --cluster")
		case s.file == "-" && k.file == "-":
			return usageError("--file and --payload-file cannot both read standard input")
		case s.many() && s.file == "" && !*sure && !*dry:
			return usageError("this sends to every matching device; see which with --dry-run, then confirm with --yes")
		}
		cmd, err := k.buildCommand(a, f.Changed)
		if err != nil {
			return err
		}
		if s.many() {
			batch := client.CommandBatch{Command: cmd, Prefix: s.match.Prefix, Cluster: s.match.Cluster, Rate: *rate}
			return a.commandMany(ctx, cl, s, batch, *dry)
		}
		res, err := cl.SendCommand(ctx, args[0], cmd)
		if err != nil {
			return explainOlderGateway(err)
		}
		return cmp.Or(a.printCommandResult(res), judgeCommand(cmd, res))
	})
}

// commandFlags describe the message.
type commandFlags struct {
	id, payload, file string
	subtopic          string
	retain            bool
	qos               uint8
	expiry            uint32
	wait              time.Duration
}

// expirySeconds is a flag that takes a number of seconds or a duration.
type expirySeconds uint32

// String returns the number of seconds.
func (e *expirySeconds) String() string { return fmt.Sprint(uint32(*e)) }

// Set refuses fractions of a second: MQTT has none, and rounding down to 0 would mean never.
func (e *expirySeconds) Set(text string) error {
	if seconds, err := strconv.ParseUint(text, 0, 32); err == nil {
		*e = expirySeconds(seconds)
		return nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d%time.Second != 0 || d/time.Second > math.MaxUint32 {
		return fmt.Errorf("must be whole seconds from 0 to %d, such as 90, 90s or 2h", uint32(math.MaxUint32))
	}
	*e = expirySeconds(d / time.Second)
	return nil
}

// Type returns what help shows as the value.
func (e *expirySeconds) Type() string { return "duration" }

func addCommandFlags(c *cobra.Command) *commandFlags {
	k, f := &commandFlags{}, c.Flags()
	f.StringVar(&k.payload, "payload", "", "payload as `TEXT`")
	f.StringVar(&k.file, "payload-file", "", "`FILE` with the payload, - for standard input")
	f.StringVar(&k.subtopic, "subtopic", "",
		"topic `LEVELS` below the device's own: config stands for devices/KEY/config (default: the cluster's command topic)")
	f.BoolVar(&k.retain, "retain", false,
		"the broker keeps the command for a device that subscribes later; an empty payload deletes it")
	f.Uint8Var(&k.qos, "qos", 0, "quality of service `QOS`, 0 or 1 (default: the cluster's setting)")
	f.Var((*expirySeconds)(&k.expiry), "expiry",
		"message expiry as a `DURATION` such as 90s or 2h, or in seconds; 0: never (default: the cluster's setting)")
	f.StringVar(&k.id, "id", "",
		"idempotency `ID`: for 10 minutes a repeat through any gateway is not sent again (default: a random one)")
	f.DurationVar(&k.wait, "wait-reply", 0, "wait this `DURATION`, at most 60s, for the device's reply and print it")
	c.MarkFlagsOneRequired("payload", "payload-file")
	c.MarkFlagsMutuallyExclusive("payload", "payload-file")
	return k
}

func (k *commandFlags) buildCommand(a *app, changed func(string) bool) (client.Command, error) {
	cmd, payload := client.Command{ID: k.id, Retain: k.retain, Subtopic: k.subtopic}, k.payload
	if changed("subtopic") && (k.subtopic == "" || strings.HasPrefix(k.subtopic, "/")) { // the gateway checks the rest
		return cmd, usageError("--subtopic must be levels below the device's own topic, such as config or commands/firmware")
	}
	if changed("qos") {
		cmd.QoS = &k.qos
	}
	if changed("expiry") {
		cmd.ExpirySeconds = &k.expiry
	}
	if changed("wait-reply") {
		if k.wait <= 0 || k.wait > time.Minute {
			return cmd, usageError("--wait-reply must be above 0 and at most 60s")
		}
		cmd.WaitReply = k.wait.String()
	}
	if changed("payload-file") {
		b, err := a.readPayload(k.file)
		if err != nil {
			return cmd, fmt.Errorf("read payload: %w", err)
		}
		payload = string(b)
	}
	if utf8.ValidString(payload) {
		cmd.Payload = &payload
	} else {
		cmd.PayloadBase64 = new(base64.StdEncoding.EncodeToString([]byte(payload)))
	}
	return cmd, nil
}

// explainOlderGateway names the flag that a gateway of an older release has refused as an unknown field.
func explainOlderGateway(err error) error {
	if p, ok := errors.AsType[*client.Problem](err); ok {
		for _, e := range p.Errors {
			flag := e.Location[strings.LastIndex(e.Location, ".")+1:]
			if (flag == "retain" || flag == "subtopic") && e.Message == "is not a known field" {
				return fmt.Errorf("this gateway does not know --%s, and sent nothing; use one of a newer release", flag)
			}
		}
	}
	return err
}

func isDelivered(r client.CommandResult) bool {
	return r.Outcome == client.OutcomeDispatched || r.Outcome == client.OutcomeAccepted ||
		r.Outcome == client.OutcomeRetained
}

// judgeCommand returns why a result is a failure. A reply proves the delivery, whatever the outcome.
func judgeCommand(cmd client.Command, r client.CommandResult) error {
	switch {
	case r.Reply != nil:
	case r.Outcome == client.OutcomeOffline:
		return fmt.Errorf("the device is %s; if it has a persistent session, it may get the command later", r.Outcome)
	case r.Outcome == client.OutcomeUnknown:
		return fmt.Errorf("the outcome is %s; the device may still get the command", r.Outcome)
	case !isDelivered(r):
		return fmt.Errorf("the command was not delivered: %s", cell(r.Outcome))
	case cmd.WaitReply != "":
		return fmt.Errorf("no reply: %s", cell(cmp.Or(r.NoReply, "the first try with this ID did not wait for one")))
	}
	return nil
}

func (a *app) readPayload(file string) ([]byte, error) {
	in := a.stdin
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	b, err := io.ReadAll(io.LimitReader(in, maxPayload+1))
	if err == nil && len(b) > maxPayload {
		return nil, fmt.Errorf("more than %d bytes", maxPayload)
	}
	return b, err
}

func (a *app) printCommandResult(r client.CommandResult) error {
	if a.output == outputJSON {
		return a.printJSON(r)
	}
	fields := []field{{"outcome", r.Outcome}, {"detail", r.Detail}, {"cluster", r.Cluster}, {"node", r.Node}, {"id", r.ID}}
	if r.Topic != "" {
		fields = append(fields, field{"topic", r.Topic})
	}
	if r.Repeated {
		fields = append(fields, field{"repeated", "yes; nothing was sent again"})
	}
	if r.Reply != nil {
		fields = append(fields, describeReply(r.Reply))
	}
	return a.printFields(fields)
}

func describeReply(r *client.CommandReply) field {
	if r.PayloadBase64 != nil {
		return field{"reply in base64", *r.PayloadBase64}
	}
	text, _ := r.Bytes() // only base64 can fail
	return field{"reply", cmp.Or(string(text), "(empty)")}
}
