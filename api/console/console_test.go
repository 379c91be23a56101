package console_test

import (
	"compress/gzip"
	"io"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/console"
)

func get(path string, gzipped bool) *httptest.ResponseRecorder {
	r := httptest.NewRequest("GET", path, nil)
	if gzipped {
		r.Header.Set("Accept-Encoding", "br, gzip")
	}
	w := httptest.NewRecorder()
	console.ServeHTTP(w, r)
	return w
}

// TestFiles follows the addresses of the page to the files and back.
func TestFiles(t *testing.T) {
	index := get("/console", false)
	if csp := index.Header().Get("Content-Security-Policy"); !strings.Contains(csp, "default-src 'none'") || strings.Contains(csp, "unsafe") {
		t.Errorf("policy %q", csp)
	}
	if index.Header().Get("Cache-Control") != "" {
		t.Error("the page would be kept over an upgrade")
	}
	addresses := regexp.MustCompile(`(?:href|src)="([^"]+)"`).FindAllStringSubmatch(index.Body.String(), -1)
	if len(addresses) < 5 {
		t.Fatalf("the page loads %d files", len(addresses))
	}
	for _, a := range addresses {
		plain, packed := get("/"+a[1], false), get("/"+a[1], true)
		if plain.Code != 200 || !strings.Contains(plain.Header().Get("Cache-Control"), "immutable") || plain.Header().Get("Content-Type") == "application/octet-stream" {
			t.Errorf("%s: %d %v", a[1], plain.Code, plain.Header())
		}
		r, err := gzip.NewReader(packed.Body)
		if err != nil {
			t.Fatalf("%s: %v", a[1], err)
		}
		if b, err := io.ReadAll(r); err != nil || string(b) != plain.Body.String() {
			t.Errorf("%s: another text with gzip, %v", a[1], err)
		}
	}
	if w := get("/console/files/older/main.js", false); w.Code != 200 || w.Header().Get("Cache-Control") != "" {
		t.Errorf("a file for the page of another release: %d %v", w.Code, w.Header())
	}
	if w := get("/console/files/older/../console.go", false); w.Code != 404 {
		t.Errorf("a file that does not exist: %d", w.Code)
	}
}

// Every view gets the page, whose addresses lead to the files under the path at which the browser sees the gateway.
func TestViewsUnderAnyPath(t *testing.T) {
	script := regexp.MustCompile(`src="([^"]+)"`)
	for _, view := range []string{"/console", "/console/", "/console/devices/a%2Fb", "/console/devices/x.js"} {
		w := get(view, false)
		found := script.FindStringSubmatch(w.Body.String())
		if w.Code != 200 || found == nil {
			t.Fatalf("%s: %d, want the page", view, w.Code)
		}
		for _, prefix := range []string{"", "/tools/iot"} {
			page, _ := url.Parse("https://example.com" + prefix + view)
			if file, err := page.Parse(found[1]); err != nil || !strings.HasPrefix(file.Path, prefix+"/console/files/") {
				t.Errorf("%s loads %s, %v", page, file, err)
			}
		}
	}
}
