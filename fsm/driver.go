package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Drivers: how the members of a broker cluster are found.
const (
	DriverStatic   = "static"   // the address table of the spec is the member list
	DriverEMQX     = "emqx"     // EMQX 5 and 6, REST API
	DriverEMQX4    = "emqx4"    // EMQX 4, REST API
	DriverRabbitMQ = "rabbitmq" // the management plugin
	DriverVerneMQ  = "vernemq"  // the HTTP API
	DriverDNS      = "dns"      // SRV, A and AAAA records; see ParseDNSURL
)

// HasManagementAPI reports whether the brokers themselves list the nodes. Otherwise nothing says that the nodes form a
// cluster, and only probes tell which are running.
func (s *ClusterSpec) HasManagementAPI() bool {
	return s.Driver != DriverStatic && s.Driver != DriverDNS
}

// driverFeatures returns the level that the driver and the client certificate belong to.
func (s *ClusterSpec) driverFeatures() Features {
	later := []string{DriverEMQX4, DriverRabbitMQ, DriverVerneMQ, DriverDNS}
	if slices.Contains(later, s.Driver) || s.TLS != nil && s.TLS.Cert != "" {
		return FeaturesFourth
	}
	return FeaturesFirst
}

func (s *ClusterSpec) validateDriver() error {
	switch s.Driver {
	case DriverStatic:
		if len(s.Addresses) == 0 {
			return invalid("addresses", "driver %q needs at least one node with its address", DriverStatic)
		}
	case DriverEMQX, DriverEMQX4, DriverRabbitMQ, DriverVerneMQ, DriverDNS:
		if len(s.ManagementURLs) == 0 {
			return invalid("management_urls", "driver %q needs at least one management URL", s.Driver)
		}
	default:
		return invalid("driver", "must be static, emqx, emqx4, rabbitmq, vernemq or dns")
	}
	if len(s.ManagementURLs) > 16 {
		return invalid("management_urls", "at most 16")
	}
	for i, u := range s.ManagementURLs {
		err := checkURL(u, "http", "https")
		if s.Driver == DriverDNS {
			_, err = ParseDNSURL(u)
		} else if IsDNSURL(u) {
			err = errors.New("a dns URL needs the driver dns")
		}
		if err != nil {
			return invalid(fmt.Sprintf("management_urls[%d]", i), "%v", err)
		}
	}
	return nil
}

// DNSQuery is the management URL of a cluster with DriverDNS.
type DNSQuery struct {
	Server string // host:port; empty: the system's DNS servers
	Name   string
	Type   string // "SRV", "A" or "AAAA"; empty: A and AAAA
	Port   uint16 // MQTT port of the addresses; 0: the spec's
}

// IsDNSURL reports whether a management URL is meant for DriverDNS.
func IsDNSURL(raw string) bool { return strings.HasPrefix(strings.ToLower(raw), "dns:") }

// ParseDNSURL reads dns://NAME[:PORT], or with a server as in RFC 4501, dns://SERVER[:PORT]/NAME[:PORT]. Both may end
// with ?type=SRV, A or AAAA. Without that, a name that begins with '_' means SRV. Errors do not repeat the URL.
func ParseDNSURL(raw string) (q DNSQuery, err error) {
	malformed := errors.New("must be dns://NAME[:PORT], dns://_SERVICE._tcp.NAME or dns://SERVER/NAME")
	u, err := url.Parse(raw)
	if err != nil || !validText(raw, MaxURLBytes) || u.Scheme != "dns" || u.User != nil || u.Fragment != "" {
		return q, malformed
	}
	path := strings.Trim(u.Path, "/")
	if path != "" && u.Host != "" {
		q.Server = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "53"))
		if checkHostPort(q.Server) != nil {
			return q, malformed
		}
	}
	name, port, hasPort := strings.Cut(strings.ToLower(cmp.Or(u.Opaque, path, u.Host)), ":")
	if q.Name = name; !isDomainName(name) {
		return q, malformed
	}
	switch query := strings.ToUpper(u.RawQuery); {
	case query == "TYPE=SRV", query == "TYPE=A", query == "TYPE=AAAA":
		q.Type = strings.TrimPrefix(query, "TYPE=")
	case query != "":
		return q, errors.New("may end only with ?type=SRV, ?type=A or ?type=AAAA")
	case name[0] == '_':
		q.Type = "SRV"
	}
	if !hasPort {
		return q, nil
	}
	if q.Type == "SRV" {
		return q, errors.New("must not have a port behind the name, because SRV records have their own")
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if q.Port = uint16(number); err != nil || number == 0 {
		return q, errors.New("must have a port from 1 to 65535")
	}
	return q, nil
}

// isDomainName is for lower-case text. An IPv4 address is no name.
func isDomainName(name string) bool {
	for label := range strings.SplitSeq(strings.TrimSuffix(name, "."), ".") {
		if label == "" || len(label) > 63 || strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
			return false
		}
	}
	return len(name) <= 254 && strings.Trim(name, "0123456789.") != ""
}
