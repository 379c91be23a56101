package invite

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/proxy/textfile"
)

const (
	tokenPrefix = "turnout-invite1_"
	secretBytes = 32
)

// Token is an invite as the new gateway sees it.
type Token struct {
	pin     [sha256.Size]byte // of the authority's certificate
	secret  [secretBytes]byte
	address string // of the peer port with the authority
}

// encode returns the token as one word. Its checksum tells a copying mistake from a foreign token.
func (t Token) encode() string {
	b := slices.Concat(t.pin[:], t.secret[:], []byte(t.address))
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(b)
}

// ParseToken reads a token as people paste and save it: wrapped, quoted, or in UTF-16. Errors never repeat the text.
func ParseToken(text []byte) (Token, error) {
	word := strings.Trim(strings.Join(strings.Fields(string(textfile.Secret(text))), ""), `"'`)
	encoded, ok := strings.CutPrefix(word, tokenPrefix)
	switch {
	case word == "":
		return Token{}, errors.New("the invite is empty; turnout gateway invite prints one")
	case !ok:
		return Token{}, errors.New("not an invite: it must begin with " + tokenPrefix)
	}
	b, err := base64.RawURLEncoding.DecodeString(encoded)
	end := len(b) - crc32.Size
	const fixed = sha256.Size + secretBytes
	if err != nil || end <= fixed || crc32.ChecksumIEEE(b[:end]) != binary.BigEndian.Uint32(b[end:]) {
		return Token{}, errors.New("the invite is damaged or cut short; copy it again")
	}
	return Token{[sha256.Size]byte(b), [secretBytes]byte(b[sha256.Size:]), string(b[fixed:end])}, nil
}
