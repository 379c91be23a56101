package listenertls

import (
	"time"

	"golang.org/x/crypto/cryptobyte"
)

// ticket is the content of a session ticket. A change of its encoding needs a new format number in computeBinding.
type ticket struct {
	verified   time.Time // of the full handshake
	serverName string
	session    []byte          // of tls.SessionState
	chain      []certificateID // the session has these certificates too, but does not show them
}

// certificateID is how a revocation list names a certificate.
type certificateID struct {
	issuer string // DER
	serial string // hexadecimal
}

func (t ticket) encode() []byte {
	b := cryptobyte.NewBuilder(make([]byte, 0, len(t.session)+128))
	addField := func(field []byte) {
		b.AddUint24(uint32(len(field))) // crypto/tls accepts no handshake message near that limit
		b.AddBytes(field)
	}
	b.AddUint64(uint64(t.verified.Unix()))
	addField([]byte(t.serverName))
	addField(t.session)
	for _, id := range t.chain {
		addField([]byte(id.issuer))
		addField([]byte(id.serial))
	}
	return b.BytesOrPanic() // none of these calls can fail
}

func decodeTicket(data cryptobyte.String) (t ticket, ok bool) {
	readField := func() (field cryptobyte.String) {
		ok = ok && data.ReadUint24LengthPrefixed(&field)
		return field
	}
	var seconds uint64
	ok = data.ReadUint64(&seconds)
	t = ticket{verified: time.Unix(int64(seconds), 0), serverName: string(readField()), session: readField()}
	for ok && !data.Empty() {
		t.chain = append(t.chain, certificateID{string(readField()), string(readField())})
	}
	return t, ok
}
