package fsm

import "testing"

func TestParseDNSURL(t *testing.T) {
	for raw, want := range map[string]DNSQuery{
		"dns://mqtt.test":                    {Name: "mqtt.test"},
		"DNS://MQTT.test.:8883/":             {Name: "mqtt.test.", Port: 8883},
		"dns:mqtt.test?type=aaaa":            {Name: "mqtt.test", Type: "AAAA"},
		"dns:///_mqtt._tcp.test":             {Name: "_mqtt._tcp.test", Type: "SRV"},
		"dns://[::1]/mqtt.test:1884":         {Server: "[::1]:53", Name: "mqtt.test", Port: 1884},
		"dns://ns.test:8600/m.test?type=SRV": {Server: "ns.test:8600", Name: "m.test", Type: "SRV"},
	} {
		if got, err := ParseDNSURL(raw); got != want || err != nil {
			t.Errorf("%s: %+v, %v", raw, got, err)
		}
	}
	for _, raw := range []string{
		"", "dns://", "http://a", "dns://127.0.0.1:53", "dns://u:p@a", "dns://a..b", "dns://a:0", "dns://a:65536",
		"dns://s/a/b", "dns://s:0/a", "dns://s/a b", "dns://_m._tcp.a:1883", "dns://a?type=MX", "dns://a#b",
	} {
		if got, err := ParseDNSURL(raw); err == nil {
			t.Errorf("%q is accepted as %+v", raw, got)
		}
	}
}

// An older gateway would refuse a new driver and drop a client certificate, and its tables would differ.
func TestNewDriversWaitForAllGateways(t *testing.T) {
	for _, spec := range []ClusterSpec{
		{Driver: DriverEMQX4}, {Driver: DriverRabbitMQ}, {Driver: DriverVerneMQ}, {Driver: DriverDNS},
		{Driver: DriverStatic, TLS: &UpstreamTLS{Cert: "env:CERT", Key: "env:KEY"}},
		{Driver: DriverStatic, TLS: &UpstreamTLS{HandOver: true}},
	} {
		if got := FeaturesOf(&PutCluster{Spec: spec}); got != FeaturesFourth {
			t.Errorf("%s: level %d", spec.Driver, got)
		}
	}
}
