package upstream

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/channel"
	"github.com/turnout-mqtt/turnout/node/internal/drivers"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/dial"
)

const (
	// maxCheckedNodes bounds the nodes that one check connects to. Most mistakes are the same for all nodes.
	maxCheckedNodes = 16
	// maxChecks is how many checks run at a time on one gateway.
	maxChecks = 4
)

// Finding is something that a check found about the spec of a cluster.
type Finding struct {
	Field string // of the spec in the admin API, such as "credential" or "management_urls[0]"
	Text  string
	// Wrong says that the spec cannot work as it is. Otherwise the reason may pass: a broker that is not up yet, for example.
	Wrong bool
}

// checkLimits bound the parts of a check. Somebody waits for it at a terminal.
type checkLimits struct {
	all    time.Duration // the whole check
	first  time.Duration // the connection to a node as the spec describes it
	second time.Duration // connections with one difference; the rest is for two differences
}

// Checker tests the spec of a cluster from this gateway before it is stored.
type Checker struct {
	guard   *driver.Guard
	drivers drivers.Table
	slots   chan struct{}
	limits  checkLimits
}

// NewChecker returns a checker that connects through the guard.
func NewChecker(g *driver.Guard) *Checker {
	limits := checkLimits{all: 4 * time.Second, first: 2 * time.Second, second: time.Second}
	return &Checker{guard: g, drivers: drivers.Builtin(), slots: make(chan struct{}, maxChecks), limits: limits}
}

// Check reads the files and variables that the spec refers to, asks the management URLs, and sends a CONNECT to the nodes. It returns within
// seconds and changes nothing. It does not connect where upstream.allow forbids it.
func (c *Checker) Check(ctx context.Context, spec fsm.ClusterSpec) []Finding {
	found, _ := c.Inspect(ctx, spec)
	return found
}

// Inspect is Check. It also returns the nodes that are worth further tests: all but those that are down or have a finding.
func (c *Checker) Inspect(ctx context.Context, spec fsm.ClusterSpec) ([]Finding, []driver.Member) {
	ctx, cancel := context.WithTimeout(ctx, c.limits.all)
	defer cancel()
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
		return []Finding{{Text: "the gateway is busy with other checks: nothing was checked"}}, nil
	}
	found := checkReferences(&spec)
	var nodes []driver.Member
	if spec.Driver == fsm.DriverStatic {
		nodes, _ = c.drivers.NewDriver(spec, nil).Members(ctx, nil)
	} else if len(found) == 0 { // otherwise the URLs would only say the same again
		found, nodes = c.checkURLs(ctx, &spec)
	}
	ofNodes, good := c.checkNodes(ctx, &spec, nodes)
	return append(found, ofNodes...), good
}

// Discover returns the usable nodes that the management URLs of a spec list, or none. It returns within two seconds.
func (c *Checker) Discover(ctx context.Context, spec fsm.ClusterSpec) (nodes []fsm.NodeChange) {
	ctx, cancel := context.WithTimeout(ctx, c.limits.first)
	defer cancel()
	h := driver.NewHTTPClient(c.guard)
	defer h.Close()
	members, _ := c.drivers.NewDriver(spec, h).Members(ctx, nil)
	for _, m := range members {
		if m.Problem == "" {
			nodes = append(nodes, fsm.NodeChange{Name: m.Name, Address: m.Address, State: m.State})
		}
	}
	return nodes
}

// checkReferences reads what the references of the spec lead to.
func checkReferences(spec *fsm.ClusterSpec) (found []Finding) {
	refuse := func(field string, err error) {
		if err != nil {
			found = append(found, Finding{Field: field, Text: detailOf(err) + " on this gateway", Wrong: true})
		}
	}
	_, err := driver.ReadCredential(spec.Credential)
	refuse("credential", err)
	channel.CheckReferences(&spec.Channel, refuse)
	_, err = driver.ReadCA(spec.ManagementCA)
	refuse("management_ca", err)
	if spec.TLS != nil {
		_, err = driver.ReadCA(spec.TLS.CA)
		refuse("tls.ca", err)
		_, err = dial.ReadKeyPair(spec.TLS.Cert, spec.TLS.Key)
		if _, ofCert := dial.ReadReference(spec.TLS.Cert, 1); ofCert == nil { // the key is unusable, or does not fit
			refuse("tls.key", err)
		} else {
			refuse("tls.cert", err)
		}
	}
	return found
}

// detailOf returns the words of an error without its class.
func detailOf(err error) string {
	if e, ok := err.(*driver.Error); ok {
		return e.Detail
	}
	return err.Error()
}

// checkURLs asks all management URLs at the same time and returns the nodes of the first good answer. Discovery is content with one URL that answers,
// so the spec is wrong only if none does.
func (c *Checker) checkURLs(ctx context.Context, spec *fsm.ClusterSpec) (found []Finding, nodes []driver.Member) {
	h := driver.NewHTTPClient(c.guard)
	defer h.Close()
	results := make([]Finding, len(spec.ManagementURLs))
	answers := make([][]driver.Member, len(spec.ManagementURLs))
	var wg sync.WaitGroup
	for i, raw := range spec.ManagementURLs {
		wg.Go(func() {
			results[i], answers[i] = c.checkURL(ctx, h, *spec, raw)
			results[i].Field = fmt.Sprintf("management_urls[%d]", i)
		})
	}
	wg.Wait()
	for _, a := range answers {
		if len(a) > 0 {
			nodes = a
			break
		}
	}
	for _, f := range results {
		if f.Text != "" {
			f.Wrong = f.Wrong && nodes == nil
			found = append(found, f)
		}
	}
	return found, nodes
}

func (c *Checker) checkURL(ctx context.Context, h *driver.HTTPClient, spec fsm.ClusterSpec, raw string) (Finding, []driver.Member) {
	spec.ManagementURLs = []string{raw}
	members, err := c.drivers.NewDriver(spec, h).Members(ctx, nil)
	if err == nil {
		return Finding{}, members
	}
	f := Finding{Text: detailOf(err)}
	switch driver.ClassOf(err) {
	case driver.ClassUnauthorized, driver.ClassRefusedAddress:
		f.Wrong = true
	case driver.ClassBadAnswer, driver.ClassUnreachable:
		f.Wrong = driver.ClassOf(err) == driver.ClassBadAnswer || strings.HasSuffix(f.Text, driver.PlainPort)
		if base, bad := url.Parse(raw); bad == nil && base.Scheme == "http" && c.speaksTLS(ctx, base) {
			f = Finding{Text: "the server uses TLS on this port; write https:// instead of http://", Wrong: true}
		} else if driver.ClassOf(err) == driver.ClassBadAnswer && spec.HasManagementAPI() {
			f.Text = c.explainBadAnswer(ctx, h, spec, f.Text)
		}
	}
	return f, nil
}

// speaksTLS reports whether a server completes a TLS handshake, whatever its certificate.
func (c *Checker) speaksTLS(ctx context.Context, u *url.URL) bool {
	conn, err := c.guard.DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "80")))
	if err != nil {
		return false
	}
	defer conn.Close()
	return tls.Client(conn, &tls.Config{ServerName: u.Hostname(), InsecureSkipVerify: true, MinVersion: tls.VersionTLS12}).HandshakeContext(ctx) == nil
}

// checkNodes connects to nodes, all at the same time. good are the nodes without a finding.
func (c *Checker) checkNodes(
	ctx context.Context, spec *fsm.ClusterSpec, nodes []driver.Member,
) (found []Finding, good []driver.Member) {
	nodes = slices.DeleteFunc(nodes, func(m driver.Member) bool { return m.Problem != "" || m.State == fsm.NodeDown })
	slices.SortFunc(nodes, func(a, b driver.Member) int { return cmp.Compare(a.Name, b.Name) })
	unchecked := nodes[min(len(nodes), maxCheckedNodes):]
	nodes = nodes[:len(nodes)-len(unchecked)]
	results := make([]Finding, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { results[i] = c.checkNode(ctx, spec, n.Address) })
	}
	wg.Wait()
	for i, f := range results {
		if f.Text != "" {
			f.Field, f.Text = "addresses", fmt.Sprintf("node %q at %s: %s", nodes[i].Name, nodes[i].Address, f.Text)
			found = append(found, f)
		} else {
			good = append(good, nodes[i])
		}
	}
	if len(found) == 0 {
		found = c.checkSharing(ctx, spec, nodes)
	}
	return found, append(good, unchecked...)
}
