package main

import (
	"errors"
	"net"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

func TestApplicationListenerByFlag(t *testing.T) {
	t.Parallel()
	broker, err := harness.NewBroker(harness.BrokerOptions{Name: "broker"})
	if err == nil {
		defer broker.Close()
		err = broker.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	for stranger, users := range map[bool][]string{true: nil, false: {"--application-user", "a,b", "--application-user", "c"}} {
		args := append([]string{"--auto-tls", "--broker", broker.Address(), "--listen-applications", "127.0.0.1:0"}, users...)
		g := &quickGateway{server: startServe(t, quickArgs(t.TempDir(), args...)...), t: t}
		address := g.next(t, g.stdout, ` apps=(\S+)`)[1]
		connect := func(user string) error {
			o := harness.DeviceOptions{Address: address, ClientID: "app", Username: user, Version: 5, CleanStart: true}
			d, err := harness.ConnectDevice(t.Context(), o)
			if err == nil {
				d.Disconnect()
			}
			return err
		}
		await.Nil(t, "the listed user", func() error { return connect("a,b") })
		err := connect("")
		if refused, ok := errors.AsType[*harness.RefusedError](err); stranger && err != nil || !stranger && (!ok || refused.Code != 0x87) {
			t.Errorf("with %q, a client without a user got %v", users, err)
		}
		g.stop()
	}
}

func TestTakenApplicationPortNamesTheFlag(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	wantRefusedStart(t, "--listen-applications: ", nil, t.TempDir(), "--auto-tls", "--listen-applications", taken.Addr().String())
}
