package listenertls

import (
	"crypto/tls"
	"os"
	"strings"
	"testing"
	"time"
)

func TestBrokenKeyHoldsUpNoRevocation(t *testing.T) {
	ca := signingLists(t, "devices")
	device := ca.client("meter", time.Time{})
	s := loadServer(t, bundleOf(ca), ca.revoke())
	must(0, os.WriteFile(s.cfg.ClientCRLFiles[0], []byte(ca.revoke(device)), 0o600))
	must(0, os.WriteFile(s.cfg.KeyFile, nil, 0o600))
	if err := s.Reload(); err == nil || !strings.Contains(err.Error(), "key_file") {
		t.Errorf("reload: %v", err)
	}
	if !isRefused(t, s, clientConfig(device, tls.VersionTLS13)) {
		t.Error("the revoked device is accepted")
	}
}

func TestBrokenListHoldsUpNoCertificate(t *testing.T) {
	ca := signingLists(t, "devices")
	device := ca.client("meter", time.Time{})
	s := loadServer(t, bundleOf(ca), ca.revoke(device))
	must(0, os.WriteFile(s.cfg.ClientCRLFiles[0], nil, 0o600))
	s.cfg.CertFile, s.cfg.KeyFile = newAuthority(t, "renewed").server(time.Time{})
	if err := s.Reload(); err == nil || !strings.Contains(err.Error(), "no new CA or revocation applies") {
		t.Errorf("reload: %v", err)
	}
	_, seen, err, _ := shake(t, s.TLSConfig(), clientConfig(ca.client("pump", time.Time{}), tls.VersionTLS13))
	if err != nil || seen.PeerCertificates[0].Issuer.CommonName != "renewed" {
		t.Errorf("a device does not get the new certificate: %v", err)
	}
	if !isRefused(t, s, clientConfig(device, tls.VersionTLS13)) {
		t.Error("the old list no longer applies")
	}
}
