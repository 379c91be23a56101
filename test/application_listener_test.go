package test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestApplicationWithCertificate admits an application by its certificate behind a load balancer, replaces it through
// another gateway, and stops that gateway.
func TestApplicationWithCertificate(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ca, err := harness.NewAuthority(t.TempDir())
	check(err)
	certs := map[string]harness.Certificate{}
	for _, name := range []string{"gateway", "billing", "meter"} {
		certs[name], err = ca.Issue(name)
		check(err)
	}
	ports, err := harness.FreePorts(3)
	check(err)
	w := newWorld(t, 3, func(i int, c *node.Config) {
		own := certs["gateway"]
		c.Listeners = append(c.Listeners, proxy.ListenerConfig{
			Name: "apps", Address: fmt.Sprint("127.0.0.1:", ports[i]), Role: proxy.RoleApplication,
			Clusters: []string{"west"}, Users: []string{"billing"},
			ProxyProtocol: proxy.ProxyRequire, Trusted: []string{"127.0.0.0/8"},
			TLS: &proxy.TLSConfig{CertFile: own.CertFile, KeyFile: own.KeyFile, ClientCAFile: ca.CAFile()},
		})
	})
	w.addSite("west", 1, nil)
	connect := func(gateway int, name string) (*harness.Device, error) {
		pair, err := tls.LoadX509KeyPair(certs[name].CertFile, certs[name].KeyFile)
		check(err)
		config := &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1", Certificates: []tls.Certificate{pair}}
		return harness.ConnectDevice(w.ctx, harness.DeviceOptions{
			Address: fmt.Sprint("127.0.0.1:", ports[gateway]), ClientID: "app", Version: 5, CleanStart: true,
			Dial: func(_ context.Context, address string) (net.Conn, error) {
				conn, err := net.Dial("tcp", address)
				if err == nil {
					_, err = fmt.Fprint(conn, "PROXY TCP4 192.0.2.1 192.0.2.2 1000 1884\r\n")
				}
				return tls.Client(conn, config), err
			},
		})
	}
	_, err = connect(0, "meter")
	if refused, ok := errors.AsType[*harness.RefusedError](err); !ok || refused.Code != 0x87 {
		t.Fatalf("a certificate that is not listed got %v", err)
	}
	var instances [2]*harness.Device
	for i := range instances {
		w.eventually("the application", func() (bool, string) {
			instances[i], err = connect(i, "billing")
			return err == nil, fmt.Sprint(err)
		})
		defer instances[i].Kill()
	}
	awaitDisconnect := func(d *harness.Device, want byte) {
		w.eventually("DISCONNECT", func() (bool, string) {
			code, _ := d.ServerDisconnect()
			return code == want, fmt.Sprintf("reason code %#x, want %#x", code, want)
		})
	}
	awaitDisconnect(instances[0], 0x8E)
	check(w.fleet.Gateways()[1].Stop(w.ctx))
	<-instances[1].Done()
	if code, sent := instances[1].ServerDisconnect(); sent {
		t.Errorf("DISCONNECT %#x would keep some clients from coming back", code)
	}
}
