//go:build integration

package console

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node"
)

const proxyPath = "/tools/iot"

// loginProxy publishes a gateway under proxyPath. It wants both a password and the cookie that /login sets.
type loginProxy struct {
	t       *testing.T
	gateway http.Handler
	expired atomic.Bool
}

func (p *loginProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch _, password, _ := r.BasicAuth(); {
	case r.URL.Path == "/favicon.ico":
	case password != "door":
		w.Header().Set("WWW-Authenticate", `Basic realm="staff"`)
		w.WriteHeader(http.StatusUnauthorized)
	case r.URL.Path == "/login":
		http.SetCookie(w, &http.Cookie{Name: "session", Value: "1"})
		_, _ = w.Write([]byte("welcome"))
	case !strings.HasPrefix(r.URL.Path, proxyPath+"/"):
		p.t.Errorf("%s misses the sub-path", r.URL)
	case len(r.CookiesNamed("session")) == 0, p.expired.Load() && strings.Contains(r.URL.Path, "/v1/"):
		http.Redirect(w, r, "/login", http.StatusFound)
	default:
		p.gateway.ServeHTTP(w, r)
	}
}

func TestBehindReverseProxy(t *testing.T) {
	t.Parallel()
	tokens := filepath.Join(t.TempDir(), "tokens.yaml")
	text := "- {name: ops, role: admin, sha256: " + client.HashToken("operating") + "}\n"
	if err := os.WriteFile(tokens, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	s := newStand(t, func(_ int, c *node.Config) { c.API.TokensFile = tokens })
	target, err := url.Parse(s.fleet.Gateways()[0].URL())
	s.must(err)
	proxy := &loginProxy{t: t, gateway: http.StripPrefix(proxyPath, httputil.NewSingleHostReverseProxy(target))}
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)

	b := newBrowser(t, s.ctx, server.URL+proxyPath, desktop)
	b.do("sign in to the proxy", chromedp.Navigate("http://ops:door@"+server.Listener.Addr().String()+"/login"))
	b.do("open the root", chromedp.Navigate(b.base+"/"))
	b.types("Token", "guess"+kb.Enter)
	b.sees("This gateway does not know it.")
	b.types("Token", "operating"+kb.Enter)
	b.clicks("Import")
	b.sees("or drop it here")
	list := filepath.Join(t.TempDir(), "devices.csv")
	s.must(os.WriteFile(list, []byte("key,blocked\nplant/pump-1,true\n"), 0o600))
	b.drops(list, ".drop")
	b.clicks("Import 1 device")
	b.sees("1 line imported")
	b.open("/devices/plant%2Fpump-1")
	b.sees("plant/pump-1", "Unblock")

	proxy.expired.Store(true)
	b.open("/rules")
	b.sees("asks for its login")
	proxy.expired.Store(false)
	b.open("/rules")
	b.sees("Sign out") // the token was kept
}
