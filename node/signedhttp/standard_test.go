package signedhttp

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

func TestGoneUntilReload(t *testing.T) {
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusGone)
	}))
	defer server.Close()
	for standard, want := range map[bool]int64{true: 2, false: 4} {
		s := &Sender{Standard: standard}
		for range 2 {
			if err := s.Reload(); err != nil {
				t.Fatal(err)
			}
			for _, path := range []string{"/a", "/a", "/b", "/b"} {
				if _, err := s.Post(t.Context(), server.URL+path, "1", nil); errors.Is(err, ErrGone) != standard {
					t.Errorf("standard %t: %v", standard, err)
				}
			}
			if got := requests.Swap(0); got != want {
				t.Errorf("standard %t: %d requests, want %d", standard, got, want)
			}
		}
	}
}

func TestDecodeSecret(t *testing.T) {
	for text, want := range map[string]string{
		secret:                           secret,
		"whsec_MDEyMzQ1Njc4OWFiY2RlZg==": secret,
		"whsec_MDEyMzQ1Njc4OWFiY2RlZg":   secret,
		"whsec_MDEyMzQ1Njc4OWFi":         "", // too short
		"whsec_MDEyMzQ1Njc4OWFiY2RlZg!!": "",
	} {
		key, err := new(Sender).decodeSecret([]byte(text))
		if string(key) != want || (err != nil) != (want == "") || err != nil && strings.Contains(err.Error(), "MDEy") {
			t.Errorf("%s: %q, %v", text, key, err)
		}
	}
}
