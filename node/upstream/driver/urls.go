package driver

import (
	"cmp"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	// maxNodeURLs bounds the discovered nodes that one poll or request may ask besides the configured URLs.
	maxNodeURLs = 8
	// unreachableTime is how long a server that could not be reached is tried last.
	unreachableTime = time.Minute
	maxUnreachable  = 4096
)

// NodeURL returns the management URL of a discovered node: the configured URL with its host, or else the first one
// with the host replaced. It is empty for a cluster without a management API.
func NodeURL(c *fsm.Cluster, n fsm.Node) string { return deriveURL(&c.Spec, n) }

func deriveURL(spec *fsm.ClusterSpec, n fsm.Node) string {
	host, _, err := net.SplitHostPort(n.Address)
	if err != nil || spec.Driver == fsm.DriverStatic || len(spec.ManagementURLs) == 0 {
		return ""
	}
	u := parseURL(spec.ManagementURLs[0])
	if u.Scheme != "http" && u.Scheme != "https" {
		return ""
	}
	for _, raw := range spec.ManagementURLs {
		if strings.EqualFold(parseURL(raw).Hostname(), host) {
			return raw
		}
	}
	u.Host = strings.TrimSuffix(net.JoinHostPort(host, u.Port()), ":")
	return u.String()
}

// parseURL is for URLs that the tables have validated. It returns an empty URL for any other.
func parseURL(raw string) *url.URL {
	u, _ := url.Parse(raw)
	return cmp.Or(u, &url.URL{})
}

// The order in which management URLs are tried.
const (
	rankRunning   = iota
	rankUncertain // a load balancer or an alias, which may lead to a node that left
	rankStopped
	rankUnlisted // it may have left the cluster, and would then answer for itself alone
)

func rankNode(n fsm.Node) int {
	switch n.State {
	case fsm.NodeDown:
		return rankStopped
	case fsm.NodeSuspect:
		return rankUnlisted
	}
	return rankRunning
}

// ManagementURLs returns the configured URLs of a cluster and those of some running nodes. The URLs of stopped and
// unlisted nodes come last; otherwise the configured ones come first.
func ManagementURLs(c *fsm.Cluster) []string {
	urls, _ := rankURLs(c)
	return urls
}

func rankURLs(c *fsm.Cluster) (urls []string, ranks map[string]int) {
	urls, ranks = slices.Clone(c.Spec.ManagementURLs), map[string]int{}
	unmatched := rankRunning
	for _, n := range c.Nodes {
		raw, rank := NodeURL(c, n), rankNode(n)
		if rank == rankUnlisted {
			unmatched = rankUncertain
		}
		if best, seen := ranks[raw]; !seen || rank < best { // nodes may share a host
			ranks[raw] = rank
		}
		room := len(urls) < len(c.Spec.ManagementURLs)+maxNodeURLs
		if raw != "" && rank == rankRunning && room && !slices.Contains(urls, raw) {
			urls = append(urls, raw)
		}
	}
	for _, raw := range urls {
		if _, matched := ranks[raw]; !matched {
			ranks[raw] = unmatched
		}
	}
	slices.SortStableFunc(urls, func(a, b string) int { return cmp.Compare(ranks[a], ranks[b]) })
	return urls, ranks
}

// SpecOf returns the spec of a cluster with its [ManagementURLs]. Servers that this client could not reach lately
// count as stopped, so that a dead host or a firewall does not cost every request a timeout.
func (h *HTTPClient) SpecOf(c *fsm.Cluster) fsm.ClusterSpec {
	urls, ranks := rankURLs(c)
	for _, raw := range urls {
		if h.Unreachable(raw) {
			ranks[raw] = max(ranks[raw], rankStopped)
		}
	}
	slices.SortStableFunc(urls, func(a, b string) int { return cmp.Compare(ranks[a], ranks[b]) })
	spec := c.Spec
	spec.ManagementURLs = urls
	return spec
}

// Unreachable reports whether the last request to the server of a URL, within the last minute, got no connection.
func (h *HTTPClient) Unreachable(raw string) bool { return h.unreachable.hasServer(parseURL(raw).Host) }

// unreachableServers remembers failed connections by host and port.
type unreachableServers struct {
	mu       sync.Mutex
	failedAt map[string]time.Time
}

func (s *unreachableServers) hasServer(server string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.failedAt[server]) < unreachableTime
}

func (s *unreachableServers) noteAttempt(server string, reached bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if reached {
		delete(s.failedAt, server)
		return
	}
	if s.failedAt == nil {
		s.failedAt = map[string]time.Time{}
	}
	maps.DeleteFunc(s.failedAt, func(_ string, at time.Time) bool { return time.Since(at) >= unreachableTime })
	if len(s.failedAt) < maxUnreachable {
		s.failedAt[server] = time.Now()
	}
}
