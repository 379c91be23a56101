package trial

import (
	"context"
	"net"
	"testing"
	"testing/synctest"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestLacksMQTT5(t *testing.T) {
	const accepts, silent, closes = "\x20\x02\x00\x00", "silent", ""
	for name, c := range map[string]struct {
		to5, to311 string
		lacks      bool
	}{
		"accepted":               {"\x20\x03\x00\x00\x00", accepts, false},
		"not authorized":         {"\x20\x03\x00\x87\x00", accepts, false},
		"unacceptable version":   {"\x20\x02\x00\x01", "\x20\x02\x00\x05", true},
		"closes for MQTT 5":      {closes, accepts, true},
		"closes for any version": {closes, closes, false},
		"frozen":                 {silent, accepts, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			dial := func(context.Context, *fsm.Cluster, fsm.Node, []byte) (net.Conn, error) {
				near, far := net.Pipe()
				go func() {
					defer near.Close()
					buf := make([]byte, 256)
					n, _ := near.Read(buf)
					answer := c.to311
					if connect, _ := mqtt.ParseConnect(buf[:n], true); connect.Version == mqtt.V5 {
						answer = c.to5
					}
					if answer == silent {
						_, _ = near.Read(buf)
					} else if answer != closes {
						_, _ = near.Write([]byte(answer))
					}
				}()
				return far, nil
			}
			cluster := &fsm.Cluster{Nodes: []fsm.Node{{Address: "broker:1883", State: fsm.NodeUp}}}
			if got := LacksMQTT5(t.Context(), cluster, dial); got != c.lacks {
				t.Errorf("%s: got %t", name, got)
			}
		})
	}
}
