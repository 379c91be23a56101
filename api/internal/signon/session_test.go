package signon

import (
	"encoding/base64"
	"strings"
	"testing"
	"time"
)

func TestOnlyValidSessionsCount(t *testing.T) {
	newService := func(key string) *Service {
		return &Service{config: Config{SessionKey: strings.Repeat(key, 32)}, now: time.Now}
	}
	sign := func(key, audience string, lifetime time.Duration) string {
		text, err := newService(key).signClaims(audience, lifetime, Person{Name: "ada"})
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	valid := sign("a", sessionAudience, time.Hour)
	for name, session := range map[string]string{
		"valid":    valid,
		"expired":  sign("a", sessionAudience, -time.Minute),
		"foreign":  sign("b", sessionAudience, time.Hour),
		"a ticket": sign("a", ticketAudience, time.Hour),
		"unsigned": base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + strings.Split(valid, ".")[1] + ".",
	} {
		if p, ok := newService("a").FindPerson(session); ok != (name == "valid") || ok && p.Name != "ada" {
			t.Errorf("%s: %+v, %v", name, p, ok)
		}
	}
}

func TestUnsafeURLs(t *testing.T) {
	for url, want := range map[string]bool{
		"https://example.com": false, "http://[::1]:80": false, "http://example.com": true, "javascript://localhost/": true, "": true,
	} {
		if isUnsafeURL(url) != want {
			t.Errorf("%q: want %v", url, want)
		}
	}
}
