package fsm

import (
	"strings"
)

// DefaultSpec returns the spec that an operator's words are laid over. Its ring has the defaults of RingAlgorithm1; a
// cluster that names no ring gets [Features.NewClusterRing].
func DefaultSpec() ClusterSpec {
	return ClusterSpec{
		Driver: DriverEMQX, PollSeconds: 5, RemoveAfter: 12, Port: 1883, Weight: 1,
		Ring:    RingSpec{Algorithm: RingAlgorithm1, Partitions: 4093, Replication: 40, LoadPercent: 125},
		Channel: ChannelSpec{Topic: "devices/{key}/commands", QoS: 1, MaxBytes: 64 << 10},
	}
}

// Validate checks the spec by itself. Errors are of type *Error and name the field and its bound.
func (s *ClusterSpec) Validate() error {
	if err := s.validateDriver(); err != nil {
		return err
	}
	if err := checkCredential(s.Credential); err != nil {
		return invalid("credential", "%v", err)
	}
	if s.ManagementCA != "" && !isReference(s.ManagementCA) {
		return invalid("management_ca", "must be a reference to PEM certificates, env:NAME or file:/path")
	}
	if s.PollSeconds < 1 || s.PollSeconds > 3600 {
		return invalid("poll_seconds", "must be 1 to 3600")
	}
	if s.RemoveAfter < 2 || s.RemoveAfter > 1000 {
		return invalid("remove_after", "must be 2 to 1000 polls")
	}
	if s.Port == 0 {
		return invalid("port", "must be 1 to 65535")
	}
	if len(s.Addresses) > MaxClusterNodes {
		return invalid("addresses", "at most %d nodes", MaxClusterNodes)
	}
	for name, addr := range s.Addresses {
		if !validText(string(name), MaxNameBytes) {
			return invalid("addresses", "node names are 1 to %d bytes of printable UTF-8", MaxNameBytes)
		}
		if err := checkHostPort(addr); err != nil {
			return invalid("addresses", "%v", err)
		}
	}
	if s.Weight > 1_000_000 {
		return invalid("weight", "must be 0 to 1000000")
	}
	if err := s.Ring.validate(); err != nil {
		return err
	}
	if err := s.validateStandby(); err != nil {
		return err
	}
	if err := s.validateUpstream(); err != nil {
		return err
	}
	if err := s.DeviceLimits.validate(""); err != nil {
		return err
	}
	if err := s.validateDeviceSubscriptions(); err != nil {
		return err
	}
	return s.Channel.validate(s)
}

// validateUpstream checks how the nodes are met.
func (s *ClusterSpec) validateUpstream() error {
	if t := s.TLS; t != nil {
		switch {
		case t.ServerName != "" && (!validText(t.ServerName, MaxNameBytes) || strings.ContainsAny(t.ServerName, " /")):
			return invalid("tls.server_name", "must be a host name of at most %d bytes", MaxNameBytes)
		case t.CA != "" && !isReference(t.CA):
			return invalid("tls.ca", "must be a reference to PEM certificates, env:NAME or file:/path")
		case t.Cert+t.Key != "" && !isReference(t.Cert):
			return invalid("tls.cert", "must be a reference to the PEM certificate of the key, env:NAME or file:/path")
		case t.Cert != "" && !isReference(t.Key):
			return invalid("tls.key", "must be a reference to the PEM key of the certificate, env:NAME or file:/path")
		case t.CA != "" && t.Insecure:
			return invalid("tls.insecure", "takes any certificate: a CA would not be asked")
		}
	}
	if s.ProxyProtocol != ProxyNone && s.ProxyProtocol != ProxyV2 {
		return invalid("proxy_protocol", "must be %q, or left out", ProxyV2)
	}
	if s.Sharing != "" && s.Sharing != SharingCluster && s.Sharing != SharingNone {
		return invalid("sharing", "must be %q or %q, or left out", SharingCluster, SharingNone)
	}
	if s.ConnectsPerSecond > MaxRate {
		return invalid("connects_per_second", "must be 0 to %d", MaxRate)
	}
	if s.NewDevicesPerSecond > MaxRate {
		return invalid("new_devices_per_second", "must be 0 to %d", MaxRate)
	}
	if s.ReturnsPerSecond > MaxRate {
		return invalid("returns_per_second", "must be 0 to %d", MaxRate)
	}
	if s.NodeConnectsPerSecond > MaxRate {
		return invalid("node_connects_per_second", "must be 0 to %d", MaxRate)
	}
	return nil
}

func (c *ChannelSpec) validate(s *ClusterSpec) error {
	// A channel that is not in use is stored all the same, so what may not be stored is refused for it too.
	if err := checkCredential(c.Credential); err != nil {
		return invalid("channel.credential", "%v", err)
	}
	if err := checkCredential(c.CA); err != nil {
		return invalid("channel.ca", "%v", err)
	}
	if err := c.validateReplies(); err != nil {
		return err
	}
	if c.QoS > 1 {
		return invalid("channel.qos", "must be 0 or 1")
	}
	if c.Topic != "" && (!validText(c.Topic, 1024) || strings.ContainsAny(c.Topic, "+#") || !strings.Contains(c.Topic, "{key}")) {
		return invalid("channel.topic", "must be a topic name without wildcards that contains {key}, at most 1024 bytes")
	}
	if c.MaxBytes > 1<<20 {
		return invalid("channel.max_bytes", "must be 1 to %d", 1<<20)
	}
	switch c.Kind {
	case ChannelNone:
		if c.URL != "" {
			if err := checkURL(c.URL, "http", "https", "mqtt", "mqtts"); err != nil {
				return invalid("channel.url", "%v", err)
			}
		}
		return nil
	case ChannelEMQX:
		if c.URL == "" && s.Driver != DriverEMQX {
			return invalid("channel.url", "needed, because the cluster's driver is not %q; or use the channel mqtt", DriverEMQX)
		}
		if c.URL != "" {
			if err := checkURL(c.URL, "http", "https"); err != nil {
				return invalid("channel.url", "%v", err)
			}
		}
	case ChannelHTTP:
		if err := c.validateService(); err != nil {
			return err
		}
	case ChannelMQTT:
		if c.URL != "" {
			if err := checkURL(c.URL, "mqtt", "mqtts"); err != nil {
				return invalid("channel.url", "%v", err)
			}
		}
	default:
		return invalid("channel.kind", "must be %q, %q or %q, or left out", ChannelEMQX, ChannelMQTT, ChannelHTTP)
	}
	if c.Topic == "" {
		return invalid("channel.topic", "must be a topic name without wildcards that contains {key}, at most 1024 bytes")
	}
	if c.MaxBytes == 0 {
		return invalid("channel.max_bytes", "must be 1 to %d", 1<<20)
	}
	return nil
}
