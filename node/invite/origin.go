package invite

import (
	"context"
	"os"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/node/peer/durable"
)

const (
	// Released authorities refuse with the same words.
	refusalUsed      = "the invite was already used by"
	refusalMalformed = "the gateway's name or id is malformed"

	// originTimeout is how long a start waits for the authority's word on an invite.
	originTimeout = 3 * time.Second
)

// HasInvited reports whether the authority in this directory has ever issued an invite.
func (d Dir) HasInvited() bool {
	_, err := os.Stat(d.path(fileInvites))
	return err == nil
}

// HasOtherOrigin reports whether the directory's certificate is known not to come from this invite.
func (d Dir) HasOtherOrigin(ctx context.Context, t Token) bool {
	if text, err := durable.ReadFile(d.path(fileUsedInvite), maxFileBytes); err == nil {
		return strings.TrimSpace(string(text)) != hashHex(t.secret[:])
	}
	if seed, err := d.Seed(); err == nil && seed == "" {
		return true // the first gateway had no invite
	}
	// An earlier release made the directory, so only the authority knows. It answers again for the key that used the
	// invite. A request without an applicant cannot use up an open invite.
	csr, err := d.createCSR()
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, originTimeout)
	defer cancel()
	_, err = askAuthority(ctx, t.address, t.pin, request{CSR: csr, Secret: t.secret[:]})
	return err != nil && (strings.Contains(err.Error(), refusalUsed) || strings.Contains(err.Error(), refusalMalformed))
}

func (d Dir) rememberInvite(t Token) error {
	return durable.WriteFile(d.path(fileUsedInvite), []byte(hashHex(t.secret[:])+"\n"))
}
