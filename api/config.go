package api

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
)

// Config is the part of the configuration file below "api".
type Config struct {
	// The `host:port` to listen on. Port 0 takes a free one.
	//
	// Above 2048 connections the gateway closes those that are idle longest, so `/healthz` and `/readyz` stay
	// reachable. After an upgrade that changes this key, the old address answers for two more seconds.
	Address string `yaml:"address"`
	// Turns on HTTPS.
	TLS TLSConfig `yaml:"tls"`
	// File with the hashes of [bearer tokens](docs/tasks/access.md): a YAML list of entries such as
	// `{name: ops, role: admin, sha256: 5e88...}`, optionally with `clusters`. `turnout token new` creates them.
	TokensFile string `yaml:"tokens_file"`
	// Settings of [single sign-on](docs/tasks/access.md); needs `api.tokens_file`. The file holds secrets.
	//
	// The file reloads automatically, and load balancers need no stickiness. Besides the keys in [single
	// sign-on](docs/tasks/access.md), it has five optional ones. `scopes` (default `[profile, email]`) are requested
	// besides `openid`; some providers need `groups` too. `name_claim` (`email`) names the person in the list of
	// changes, so choose a claim that people cannot edit. `groups_claim` (`groups`) is the top-level claim of the ID
	// token that lists the groups. `session_lifetime` (`8h`) is `1m` to `24h`. `ca_file` (the system's CAs) has the CA
	// of the provider's certificate.
	SignOnFile string `yaml:"sign_on_file"`
	// Allow an address that is not loopback without TLS or without tokens.
	Insecure bool `yaml:"insecure"`
	// Serve `/metrics` without a token.
	MetricsPublic bool `yaml:"metrics_public"`
}

// TLSConfig names the files of the server's certificate, PEM. Both are empty or both are set.
type TLSConfig struct {
	// The certificate and its chain, in PEM.
	CertFile string `yaml:"cert_file"`
	// The private key in PEM, without a passphrase.
	KeyFile string `yaml:"key_file"`
}

func (t TLSConfig) enabled() bool { return t.CertFile != "" }

// DefaultConfig listens on loopback, without TLS and without tokens.
func DefaultConfig() Config { return Config{Address: "127.0.0.1:8080"} }

// Validate checks the configuration by itself; it reads no file. Every message names the key to change as it is written in the file.
func (c Config) Validate() error {
	var errs []error
	host, _, err := net.SplitHostPort(c.Address)
	if err != nil {
		errs = append(errs, errors.New("api.address: must be host:port"))
	}
	if (c.TLS.CertFile == "") != (c.TLS.KeyFile == "") {
		errs = append(errs, errors.New("api.tls: needs both cert_file and key_file, or neither"))
	}
	if c.SignOnFile != "" && c.TokensFile == "" {
		errs = append(errs, errors.New("api.sign_on_file: needs api.tokens_file, so that you have access while the provider is down"))
	}
	if err == nil && !isLoopback(host) && !c.Insecure {
		const or = "; alternatively listen on loopback (api.address: \"127.0.0.1:8080\") or turn this protection off (api.insecure: true)"
		if !c.TLS.enabled() {
			errs = append(errs, fmt.Errorf("api.tls: required because other hosts can reach api.address; set api.tls: {cert_file: ..., key_file: ...}%s", or))
		}
		if c.TokensFile == "" {
			errs = append(errs, fmt.Errorf("api.tokens_file: required because other hosts can reach api.address; set api.tokens_file: /path/tokens.yaml%s", or))
		}
	}
	return errors.Join(errs...)
}

// isLoopback reports whether a host, as it stands in an address to listen on or in a Host header, can only mean this machine.
func isLoopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}
