// Package listenertls holds the TLS settings of a listener: its certificate, the CAs of its clients and their
// revocation lists. The files can be reloaded while the listener serves. It opens no sockets, so any kind of listener
// can use it.
package listenertls

import (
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

// Reload reads the files again, for new handshakes only. After an error, which names the file, nothing changes.
func (s *Server) Reload() error {
	s.reading.Lock()
	defer s.reading.Unlock()
	c := s.baseConfig()
	pair, err := textfile.LoadKeyPair(s.cfg.CertFile, s.cfg.KeyFile)
	if err != nil {
		return fmt.Errorf("load cert_file %s with key_file %s: %w", s.cfg.CertFile, s.cfg.KeyFile, err)
	}
	c.Certificates = []tls.Certificate{pair}
	next := &loadedFiles{config: c, chain: []*x509.Certificate{pair.Leaf}}
	for _, der := range pair.Certificate[1:] {
		if cert, err := x509.ParseCertificate(der); err == nil { // devices judge what else is there
			next.chain = append(next.chain, cert)
		}
	}
	if c.ClientAuth = s.cfg.clientAuthType(); c.ClientAuth != tls.NoClientCert {
		text, err := os.ReadFile(s.cfg.ClientCAFile)
		if err != nil {
			return fmt.Errorf("load client_ca_file: %w", err)
		}
		if next.authorities, err = textfile.Certificates(text); err != nil {
			return fmt.Errorf("load client_ca_file %s: %w", s.cfg.ClientCAFile, err)
		}
		c.ClientCAs = textfile.Pool(next.authorities)
	}
	if next.revoked, err = loadRevocations(s.cfg, next.authorities); err != nil {
		return err
	}
	if old := s.current.Load(); old != nil {
		if err := next.revoked.checkNoneMissing(old.revoked.lists, next.authorities); err != nil {
			return err
		}
	}
	c.VerifyConnection = next.revoked.verifyConnection
	if s.resumption != nil {
		if next.binding, err = s.computeBinding(next); err != nil {
			return err
		}
		c.SessionTicketsDisabled = false
	}
	s.current.Store(next)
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
