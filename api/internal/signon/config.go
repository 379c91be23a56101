package signon

import (
	"cmp"
	"errors"
	"net/netip"
	"net/url"
	"slices"
	"time"
)

// Config describes the provider, and Turnout as its client. All gateways need the same one.
type Config struct {
	Issuer       string   `yaml:"issuer"`
	CAFile       string   `yaml:"ca_file"` // empty: the system's CAs
	ClientID     string   `yaml:"client_id"`
	ClientSecret string   `yaml:"client_secret"` // empty for a public client
	RedirectURLs []string `yaml:"redirect_urls"`
	Scopes       []string `yaml:"scopes"` // besides openid
	NameClaim    string   `yaml:"name_claim"`
	GroupsClaim  string   `yaml:"groups_claim"`
	// SessionKey signs tickets and sessions. A new key signs everybody out.
	SessionKey      string        `yaml:"session_key"`
	SessionLifetime time.Duration `yaml:"session_lifetime"`
	Groups          []Group       `yaml:"groups"`
}

// Group admits the members of one of the provider's groups. The caller checks and applies Role and Clusters.
type Group struct {
	Name     string   `yaml:"name"`
	Role     string   `yaml:"role"`
	Clusters []string `yaml:"clusters"`
}

func (c *Config) fillDefaults() {
	c.NameClaim, c.GroupsClaim = cmp.Or(c.NameClaim, "email"), cmp.Or(c.GroupsClaim, "groups")
	c.SessionLifetime = cmp.Or(c.SessionLifetime, 8*time.Hour)
	if c.Scopes == nil {
		c.Scopes = []string{"profile", "email"}
	}
}

func (c *Config) validate() error {
	switch {
	case isUnsafeURL(c.Issuer):
		return errors.New("issuer: must be an https URL, or http on loopback")
	case c.ClientID == "":
		return errors.New("client_id: is missing")
	case len(c.RedirectURLs) == 0 || slices.ContainsFunc(c.RedirectURLs, isUnsafeURL):
		return errors.New("redirect_urls: must list https URLs, such as https://turnout.example.com/console/signed-on")
	case len(c.SessionKey) < 32:
		return errors.New("session_key: must have at least 32 random characters; use openssl rand -hex 32")
	case c.SessionLifetime < time.Minute || c.SessionLifetime > 24*time.Hour:
		return errors.New("session_lifetime: must be 1m to 24h")
	case len(c.Groups) == 0 || slices.ContainsFunc(c.Groups, func(g Group) bool { return g.Name == "" }):
		return errors.New("groups: must list at least one group, each with a name")
	}
	return nil
}

// isUnsafeURL reports whether a URL is neither https nor http on loopback.
func isUnsafeURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.User != nil {
		return true
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	local := ip.IsLoopback() || u.Hostname() == "localhost"
	return u.Scheme != "https" && (u.Scheme != "http" || !local)
}
