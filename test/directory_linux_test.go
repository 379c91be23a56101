package test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/node/peer/credentials"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
	"github.com/turnout-mqtt/turnout/test/harness/fleet"
)

// BenchmarkPeerBytesPerConnect counts the bytes between whole gateways, with TLS, TCP and IP headers, while 300 devices
// a second connect and leave a second later. It subtracts the traffic of the idle fleet. Use -benchtime 6000x or more.
func BenchmarkPeerBytesPerConnect(b *testing.B) {
	for _, gateways := range []int{3, 30} {
		for _, webhook := range []bool{false, true} {
			b.Run(fmt.Sprintf("gateways=%d/webhook=%v", gateways, webhook), func(b *testing.B) {
				measurePeerBytes(b, gateways, webhook)
			})
		}
	}
}

func measurePeerBytes(b *testing.B, gateways int, webhook bool) {
	const quiet = 10 * time.Second
	f, meter := startMeteredFleet(b, gateways, webhook)
	time.Sleep(quiet) // the directory is built
	meter.readBytes(b)
	time.Sleep(quiet)
	idle := meter.readBytes(b) / quiet.Seconds()
	var devices sync.WaitGroup
	begin := time.Now()
	for i := 0; b.Loop(); i++ {
		time.Sleep(time.Until(begin.Add(time.Duration(i) * time.Second / 300)))
		devices.Go(func() {
			d, err := harness.ConnectDevice(b.Context(), harness.DeviceOptions{
				Address: f.Gateways()[i%gateways].MQTT(), ClientID: fmt.Sprintf("meter-%010d", i), CleanStart: true,
			})
			if err != nil {
				b.Error(err)
				return
			}
			time.Sleep(time.Second)
			d.Disconnect()
		})
	}
	devices.Wait()
	time.Sleep(quiet) // the last devices are reported offline and removed
	cost := (meter.readBytes(b) - idle*time.Since(begin).Seconds()) / float64(b.N)
	b.ReportMetric(cost, "B/connect")
	b.ReportMetric(idle, "idle-B/s")
	if cost > 600 && b.N >= 6000 { // shorter runs drown in the idle traffic
		b.Errorf("a connect costs %.0f bytes, more than 600", cost)
	}
}

func startMeteredFleet(b *testing.B, gateways int, webhook bool) (*fleet.Fleet, *portMeter) {
	check := func(err error) {
		if b.Helper(); err != nil {
			b.Fatal(err)
		}
	}
	dir, meter := b.TempDir(), &portMeter{ports: map[int]bool{}, counted: map[uint64]uint64{}}
	secret := filepath.Join(dir, "secret")
	check(os.WriteFile(secret, []byte("a secret for the tests"), 0o600))
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	b.Cleanup(receiver.Close)
	broker, err := harness.NewCluster(harness.ClusterOptions{Name: "west", Nodes: 1})
	check(err)
	check(broker.Start())
	b.Cleanup(func() { _ = broker.Close() })
	f, err := fleet.New(fleet.Options{Gateways: gateways, Dir: dir, Configure: func(_ int, c *node.Config) {
		meter.ports[int(netip.MustParseAddrPort(c.Peer.Address).Port())] = true
		made, err := credentials.Init(credentials.InitOptions{Dir: filepath.Join(dir, "tls"), Names: []string{c.Name}})
		check(err)
		own := made.Gateways[0]
		c.Peer.TLS = credentials.Files{CAFile: made.CAFile, CertFile: own.CertFile, KeyFile: own.KeyFile}
		c.Peer.GossipKeysFile, c.Peer.Join = made.GossipKeysFile, c.Peer.Join[:3]
		if webhook {
			c.Webhook.URL, c.Webhook.SecretFile, c.Webhook.OfflineAfter = receiver.URL, secret, 3*time.Second
		}
	}})
	check(err)
	b.Cleanup(func() { _ = f.Close(context.Background()) })
	operator, ctx, everywhere := f.Gateways()[0].API(), b.Context(), client.WriteOptions{WaitAll: true}
	for i, g := range f.Gateways() {
		if check(g.Start(ctx)); i == 2 { // three found the cluster, and the others join it
			await.True(b, "the feature level", func() bool {
				s, err := operator.Status(ctx)
				return err == nil && s.Features == uint32(fsm.LatestFeatures)
			})
		}
	}
	check(f.WaitReady(ctx))
	// Without bindings, as for devices that are known: a new record is a Raft write.
	spec := client.ClusterSpec{Driver: "static", Addresses: broker.Overrides(), Sticky: new(false)}
	_, err = operator.PutCluster(ctx, "west", spec, everywhere)
	check(err)
	_, err = operator.PutPolicy(ctx, client.PolicyPut{Policy: "cluster", Cluster: "west"}, everywhere)
	check(err)
	return f, meter
}

// portMeter reads the kernel's counters of the connections that this process has accepted on some ports.
type portMeter struct {
	ports   map[int]bool
	counted map[uint64]uint64 // bytes by socket cookie
}

// readBytes returns the bytes in both directions since the last call.
func (m *portMeter) readBytes(b *testing.B) (sum float64) {
	const headers = 52 // IPv4, and TCP with timestamps
	files, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		b.Fatal(err)
	}
	for _, file := range files {
		fd, _ := strconv.Atoi(file.Name())
		name, _ := unix.Getsockname(fd)
		if local, ok := name.(*unix.SockaddrInet4); !ok || !m.ports[local.Port] {
			continue
		}
		cookie, _ := unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_COOKIE)
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			total := info.Bytes_received + info.Bytes_sent + headers*uint64(info.Segs_in+info.Segs_out)
			sum, m.counted[cookie] = sum+float64(total-m.counted[cookie]), total
		}
	}
	return sum
}
