// Package listenertls holds the TLS settings of a listener: its certificate, the CAs of its clients and their
// revocation lists. The files can be reloaded while the listener serves. It opens no sockets, so any kind of listener
// can use it.
package listenertls

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"github.com/turnout-mqtt/turnout/proxy/textfile"
)

// Server is the TLS of one listener. Its files can be reloaded while it serves.
//
// The key exchange is X25519 or P-256. The library would prefer the hybrid X25519MLKEM768, which adds 2.3 KiB and half
// as much time to each handshake; in a reconnect storm that affects all devices at once. P-384 and P-521 are left out,
// because a device could choose them to cost the gateway several times as much.
//
// There are session tickets only with Config.ResumeFor; see resumption.go.
type Server struct {
	cfg        Config
	resumption *Resumption // nil: no tickets
	serving    *tls.Config
	reading    sync.Mutex                  // one reading at a time, so that the last one counts
	current    atomic.Pointer[loadedFiles] // never changed
}

// loadedFiles is what the files of a listener said when they were read.
type loadedFiles struct {
	config      *tls.Config
	chain       []*x509.Certificate // of the listener
	authorities []*x509.Certificate // of client certificates
	revoked     *revocations
	binding     []byte // of tickets; see computeBinding
}

// Load reads the files. Errors name the file. The Server resumes no sessions.
func Load(cfg Config) (*Server, error) { return LoadResuming(cfg, Resumption{}) }

// LoadResuming is Load for a Server that resumes sessions, if cfg allows it and r has keys.
func LoadResuming(cfg Config, r Resumption) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg}
	if cfg.ResumeFor > 0 && r.Keys != nil {
		s.resumption = &r
	}
	if err := s.Reload(); err != nil {
		return nil, err
	}
	s.serving = s.baseConfig()
	s.serving.GetConfigForClient = s.chooseConfig
	return s, nil
}

func (s *Server) chooseConfig(*tls.ClientHelloInfo) (*tls.Config, error) {
	if s.resumption != nil {
		return s.newResumingConfig(s.current.Load()), nil
	}
	return s.current.Load().config, nil
}

// TLSConfig returns a configuration that stays the same; each handshake gets the newest files through it.
func (s *Server) TLSConfig() *tls.Config { return s.serving }

// Reload reads the files again, for new handshakes only. An error names the file. The certificate and its key change
// together or not at all, and so do the clients' CAs and revocation lists. A fault in one group does not hold up the other.
func (s *Server) Reload() (err error) {
	s.reading.Lock()
	defer s.reading.Unlock()
	old, next := s.current.Load(), &loadedFiles{config: s.baseConfig()}
	if old != nil {
		*next = *old
		next.config = old.config.Clone()
	}
	ownErr, clientsErr := next.loadCertificate(s.cfg), next.loadClientTrust(s.cfg)
	if err := cmp.Or(ownErr, clientsErr); err != nil && old == nil {
		return err
	}
	if clientsErr != nil {
		clientsErr = fmt.Errorf("%w; no new CA or revocation applies until that is repaired", clientsErr)
	}
	if s.resumption != nil {
		if next.binding, err = s.computeBinding(next); err != nil {
			return err
		}
		next.config.SessionTicketsDisabled = false
	}
	s.current.Store(next)
	return cmp.Or(clientsErr, ownErr)
}

// loadCertificate changes nothing after an error.
func (f *loadedFiles) loadCertificate(cfg Config) error {
	pair, err := textfile.LoadKeyPair(cfg.CertFile, cfg.KeyFile)
	if err != nil {
		return fmt.Errorf("load cert_file %s with key_file %s: %w", cfg.CertFile, cfg.KeyFile, err)
	}
	f.config.Certificates, f.chain = []tls.Certificate{pair}, []*x509.Certificate{pair.Leaf}
	for _, der := range pair.Certificate[1:] {
		if cert, err := x509.ParseCertificate(der); err == nil { // devices judge what else is there
			f.chain = append(f.chain, cert)
		}
	}
	return nil
}

// loadClientTrust changes nothing after an error.
func (f *loadedFiles) loadClientTrust(cfg Config) error {
	var authorities []*x509.Certificate
	var pool *x509.CertPool
	if cfg.clientAuthType() != tls.NoClientCert {
		text, err := os.ReadFile(cfg.ClientCAFile)
		if err != nil {
			return fmt.Errorf("load client_ca_file: %w", err)
		}
		if authorities, err = textfile.Certificates(text); err != nil {
			return fmt.Errorf("load client_ca_file %s: %w", cfg.ClientCAFile, err)
		}
		pool = textfile.Pool(authorities)
	}
	revoked, err := loadRevocations(cfg, authorities)
	if err == nil && f.revoked != nil {
		err = revoked.checkNoneMissing(f.revoked.lists, authorities)
	}
	if err != nil {
		return err
	}
	f.authorities, f.revoked = authorities, revoked
	f.config.ClientAuth, f.config.ClientCAs, f.config.VerifyConnection = cfg.clientAuthType(), pool, revoked.verifyConnection
	return nil
}

// Chain returns the listener's certificate, followed by its intermediates.
func (s *Server) Chain() []*x509.Certificate { return s.current.Load().chain }

// ClientCAs returns the authorities of client certificates.
func (s *Server) ClientCAs() []*x509.Certificate { return s.current.Load().authorities }

// CRLs returns the revocation lists in use.
func (s *Server) CRLs() []CRL { return s.current.Load().revoked.lists }

func (s *Server) baseConfig() *tls.Config {
	suites, _ := parseCipherSuites(s.cfg.CipherSuites) // validated
	return &tls.Config{
		MinVersion:             s.cfg.minVersion(),
		CipherSuites:           suites,
		CurvePreferences:       []tls.CurveID{tls.X25519, tls.CurveP256},
		SessionTicketsDisabled: true,
	}
}
