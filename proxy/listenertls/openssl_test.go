//go:build integration

package listenertls

import (
	"errors"
	"os/exec"
	"testing"
)

// OpenSSL gives the verdicts that TestRevocationAlongTheChain expects.
func TestOpenSSLAgrees(t *testing.T) {
	device, cases := chainCases(t)
	leaf := bundleOf(&authority{pair: device})
	for _, c := range cases {
		out, err := exec.Command("openssl", "verify", "-crl_check_all", "-CAfile", writeTemp(t, c.trusted),
			"-CRLfile", writeTemp(t, c.lists), "-untrusted", writeTemp(t, leaf+bundleOf(c.sent...)), writeTemp(t, leaf)).CombinedOutput()
		if err != nil && !errors.As(err, new(*exec.ExitError)) {
			t.Fatal(err)
		}
		if (err != nil) != c.refused {
			t.Errorf("%s: %s", c.name, out)
		}
	}
}
