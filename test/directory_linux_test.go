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
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/node/peer/credentials"
	"github.com/turnout-mqtt/turnout/node/peer/link"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
	"github.com/turnout-mqtt/turnout/test/harness/fleet"
)

// BenchmarkPeerBytesPerConnect counts the bytes on the streams between whole gateways, with keepalives and TLS, TCP and
// IP headers, while 300 devices a second connect and leave a second later. It leaves out the other connections: Raft's
// heartbeats vary by more than all connects cost. Use -benchtime 3000x or more.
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
	const perSecond = 300
	f, ports := startMeteredFleet(b, gateways, webhook)
	await.True(b, "all streams", func() bool { return len(readStreamBytes(b, ports)) == gateways*(gateways-1) })
	var devices sync.WaitGroup
	defer devices.Wait()
	var accepted atomic.Int64
	begin := time.Now()
	connect := func(i int) {
		time.Sleep(time.Until(begin.Add(time.Duration(i) * time.Second / perSecond)))
		devices.Go(func() {
			if d, err := harness.ConnectDevice(b.Context(), harness.DeviceOptions{
				Address: f.Gateways()[i%gateways].MQTT(), ClientID: fmt.Sprintf("meter-%010d", i), CleanStart: true,
			}); err == nil {
				accepted.Add(1)
				time.Sleep(time.Second)
				d.Disconnect()
			}
		})
	}
	const warmUp = 10 * perSecond // until as many devices are reported offline as connect
	for i := range warmUp {
		connect(i)
	}
	before := readStreamBytes(b, ports)
	accepted.Store(0)
	for i := warmUp; b.Loop(); i++ {
		connect(i)
	}
	connects, sum := float64(accepted.Load()), 0.0
	for socket, n := range readStreamBytes(b, ports) {
		sum += float64(n - before[socket])
	}
	b.ReportMetric(sum/connects, "B/connect")
	b.ReportMetric(connects/b.Elapsed().Seconds(), "connects/s")
	if b.N >= warmUp && sum > 600*connects {
		b.Errorf("%.0f connects cost %.0f bytes each, more than 600", connects, sum/connects)
	}
}

// startMeteredFleet also returns the peer ports.
func startMeteredFleet(b *testing.B, gateways int, webhook bool) (*fleet.Fleet, map[int]bool) {
	check := func(err error) {
		if b.Helper(); err != nil {
			b.Fatal(err)
		}
	}
	dir, ports := b.TempDir(), map[int]bool{}
	secret := filepath.Join(dir, "secret")
	check(os.WriteFile(secret, []byte("a secret for the tests"), 0o600))
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	b.Cleanup(receiver.Close)
	broker, err := harness.NewCluster(harness.ClusterOptions{Name: "west", Nodes: 1})
	check(err)
	check(broker.Start())
	b.Cleanup(func() { _ = broker.Close() })
	f, err := fleet.New(fleet.Options{Gateways: gateways, Dir: dir, Configure: func(_ int, c *node.Config) {
		ports[int(netip.MustParseAddrPort(c.Peer.Address).Port())] = true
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
	return f, ports
}

// readStreamBytes returns the kernel's count of bytes in both directions, by socket cookie, for the streams that
// this process has accepted on some ports.
func readStreamBytes(b *testing.B, ports map[int]bool) map[uint64]uint64 {
	counts := map[uint64]uint64{}
	const headers = 52 // IPv4, and TCP with timestamps
	files, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		b.Fatal(err)
	}
	for _, file := range files {
		fd, _ := strconv.Atoi(file.Name())
		name, _ := unix.Getsockname(fd)
		if local, ok := name.(*unix.SockaddrInet4); !ok || !ports[local.Port] {
			continue
		}
		idle, _ := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE)
		if time.Duration(idle)*time.Second != link.StreamKeepAlive { // tells streams from other connections
			continue
		}
		cookie, _ := unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_COOKIE)
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			counts[cookie] = info.Bytes_received + info.Bytes_sent + headers*uint64(info.Segs_in+info.Segs_out)
		}
	}
	return counts
}
