package proxy

import (
	"strings"
	"testing"
)

func TestApplicationListenerConfig(t *testing.T) {
	for want, edit := range map[string]func(*ListenerConfig){
		"clusters: list":              func(l *ListenerConfig) { l.Clusters = nil },
		"clusters[0]":                 func(l *ListenerConfig) { l.Clusters = []string{"east, west"} },
		"users: list":                 func(l *ListenerConfig) { l.Users = nil },
		"users[0]":                    func(l *ListenerConfig) { l.Users = []string{""} },
		`"device" or "application"`:   func(l *ListenerConfig) { l.Role = "app" },
		`role: must be "application"`: func(l *ListenerConfig) { l.Role = "" },
		"max_packet_bytes: must":      func(l *ListenerConfig) { l.MaxPacketBytes = 16 },
		"tls.hand_over: is only":      func(l *ListenerConfig) { l.TLS = &TLSConfig{CertFile: "c", KeyFile: "k", HandOver: true} },
	} {
		l := ListenerConfig{Name: "apps", Address: ":1884", Role: RoleApplication}
		l.Clusters, l.Users = []string{"*"}, []string{"backend"}
		if err := l.validate(); err != nil {
			t.Fatal(err)
		}
		edit(&l)
		if err := l.validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
