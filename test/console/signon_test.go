//go:build integration

package console

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/golang-jwt/jwt/v5"
	"github.com/oauth2-proxy/mockoidc"

	"github.com/turnout-mqtt/turnout/api/client"
)

const personName = "<b>ada</b>\x1b@example.com"

// login says how the provider treats the next person. The zero value is a valid login.
type login struct {
	mockoidc.User
	claims  jwt.MapClaims // replace those of the ID token
	request url.Values    // replaces parameters of the authorization request
	keys    []byte        // are published in place of the key that signs
	down    bool
}

func (l login) Claims(_ []string, standard *mockoidc.IDTokenClaims) (jwt.Claims, error) {
	all := jwt.MapClaims{"email": personName, "groups": []string{"staff", "west-support"}}
	text, _ := json.Marshal(standard)
	err := json.Unmarshal(text, &all)
	maps.Copy(all, l.claims)
	return all, err
}

type provider struct {
	*mockoidc.MockOIDC
	mu   sync.Mutex // guards next and the mock's sessions
	next login
}

func (p *provider) expect(l login) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l.User = mockoidc.DefaultUser()
	p.next = l
}

func (p *provider) applyLogin(mock http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.mu.Lock()
		defer p.mu.Unlock()
		switch {
		case p.next.down:
			panic(http.ErrAbortHandler)
		case r.URL.Path == mockoidc.JWKSEndpoint && p.next.keys != nil:
			_, _ = w.Write(p.next.keys)
			return
		case r.URL.Path == mockoidc.AuthorizationEndpoint:
			query := r.URL.Query()
			maps.Copy(query, p.next.request)
			r.URL.RawQuery = query.Encode()
			p.QueueUser(p.next)
		}
		mock.ServeHTTP(w, r)
	})
}

const signOnSettings = `issuer: %s
client_id: %q
client_secret: %q
redirect_urls: [%q]
session_key: key-for-tests-0123456789abcdef0123456789
groups:
- {name: staff, role: read}
- {name: west-support, role: operate, clusters: [west]}
`

// startSignOn starts gateways while their provider is down, and returns the URL of a proxy with a path prefix. One
// gateway finishes each sign-on, and another serves all else.
func startSignOn(t *testing.T) (s *stand, p *provider, base string) {
	must := (&stand{t: t}).must
	mock, err := mockoidc.NewServer(nil)
	must(err)
	p = &provider{MockOIDC: mock, next: login{down: true}}
	must(p.AddMiddleware(p.applyLogin))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	must(p.Start(listener, nil))
	t.Cleanup(func() { _ = p.Server.Close() })

	front := httptest.NewUnstartedServer(nil)
	base = "http://" + front.Listener.Addr().String() + proxyPath
	file := filepath.Join(t.TempDir(), "sign-on.yaml")
	must(os.WriteFile(file, fmt.Appendf(nil, signOnSettings, p.Issuer(), p.ClientID, p.ClientSecret, base+"/console/signed-on"), 0o600))
	s = newLimitedStand(t, file)
	routes := http.NewServeMux()
	for i, path := range []string{"/", "/sign-on/finish"} {
		target, err := url.Parse(s.fleet.Gateways()[i+1].URL())
		must(err)
		routes.Handle(path, httputil.NewSingleHostReverseProxy(target))
	}
	front.Config.Handler = http.StripPrefix(proxyPath, routes)
	front.Start()
	t.Cleanup(front.Close)
	return s, p, base
}

func TestSingleSignOn(t *testing.T) {
	t.Parallel()
	s, p, base := startSignOn(t)
	b := newBrowser(t, s.ctx, base, phone)
	b.open("")
	b.clicks("Use single sign-on")
	b.sees("cannot use the sign-on provider")
	b.looksAt(phone, "sign-on")
	b.types("Token", "support"+kb.Enter)
	b.sees(evil)

	b = newBrowser(t, s.ctx, base, desktop)
	s.checkRefusedLogins(b, p)
	b.looksAt(desktop, "sign-on")
	p.expect(login{})
	b.open("/devices/theirs")
	b.clicks("Use single sign-on")
	b.sees("<b>ada</b>", "may read everything, and operate in west", "theirs", "Where it belongs")

	p.expect(login{down: true}) // a session does not need the provider
	ada := s.newClient(strings.Trim(b.runs(`sessionStorage.getItem('turnout-token`+proxyPath+`')`), `"`))
	block := func(key string) error {
		_, err := ada.PatchDevice(s.ctx, key, client.DevicePatch{Blocked: new(true)}, client.WriteOptions{})
		return err
	}
	s.written("a block in west", func() error { return block(evil) })
	if block("theirs") == nil {
		t.Error("the role of west-support holds in the clusters of staff")
	}
	if _, err := ada.CloseDeviceSessions(s.ctx, "theirs", "close"); err == nil || !strings.Contains(err.Error(), "lower role") {
		t.Errorf("disconnect a device that the person may only read: %v", err)
	}
	b.clicks("Changes")
	b.sees("<b>ada</b>\uFFFD@example.com", evil)
	b.looksAt(desktop, "sign-on-changes")
	b.clicks("Sign out")
	b.sees("Use single sign-on")
}

func (s *stand) checkRefusedLogins(b *browser, p *provider) {
	other, err := mockoidc.RandomKeypair(2048)
	s.must(err)
	p.mu.Lock()
	other.Kid, err = p.Keypair.KeyID()
	p.mu.Unlock()
	s.must(err)
	otherKeys, err := other.JWKS()
	s.must(err)
	const invalid = "ID token is not valid"
	for name, c := range map[string]struct {
		login
		want string
	}{
		"expired":        {login{claims: jwt.MapClaims{"exp": 1}}, invalid},
		"foreign client": {login{claims: jwt.MapClaims{"aud": "other"}}, invalid},
		"foreign issuer": {login{claims: jwt.MapClaims{"iss": p.Issuer() + "/other"}}, invalid},
		"forged":         {login{keys: otherKeys}, invalid},
		"nonce":          {login{request: url.Values{"nonce": {"other"}}}, invalid},
		"state":          {login{request: url.Values{"state": {"other"}}}, "began elsewhere"},
		"PKCE":           {login{request: url.Values{"code_challenge": {"other"}}}, "refused the code"},
		"unverified":     {login{claims: jwt.MapClaims{"email_verified": false}}, "no verified name"},
		"no group":       {login{claims: jwt.MapClaims{"groups": "sales"}}, "of your groups has access"},
	} {
		s.t.Log(name)
		p.expect(c.login)
		b.open("/signed-on?code=planted&state=planted")
		b.sees("did not begin in this tab")
		b.clicks("Use single sign-on")
		b.sees(c.want)
	}
}
