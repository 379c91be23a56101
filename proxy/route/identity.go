package route

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"strings"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// ErrKeyTooLong means that a device key has more than fsm.MaxKeyBytes.
var ErrKeyTooLong = fmt.Errorf("device key is longer than %d bytes", fsm.MaxKeyBytes)

// ErrKeyNotText means that a device key would not be UTF-8 text without U+0000.
var ErrKeyNotText = errors.New("device key is not UTF-8 text")

// ErrOddCommonName means that the common name of the device's certificate is too long or has control characters.
var ErrOddCommonName = errors.New("common name of the certificate cannot be in a device key")

// passwordDigits is the number of hexadecimal digits of the HMAC that represent a password in a key.
const passwordDigits = 32

// part is a field of the CONNECT that a template may contain.
type part uint8

const (
	partClientID part = iota
	partUsername
	partPassword
	partCommonName
)

// slot is a placeholder with the literal in front of it.
type slot struct {
	literal string
	part    part
	cuts    []cut // none: the whole value
}

// Identity is a parsed identity template. It makes the device key of a CONNECT.
//
// A template is text with the placeholders {client_id}, {username}, {password_hmac} and {certificate_cn}, each at most once. A single placeholder is replaced by its
// value as it is. With several placeholders the values are escaped, so that two CONNECTs that differ in one of them never get the same key: '%' and
// every byte that occurs in the template's literals become %XX (RFC 3986 §2.1, upper case), a missing value is empty, and a present but empty value
// is a single "%".
//
// A placeholder such as {client_id before "|"} takes only a part of its value.
type Identity struct {
	template string
	slots    []slot
	tail     string
	escape   [256]bool // bytes to escape inside values; only with two or more slots
	clientID bool      // the template contains {client_id}
	partial  bool      // some slot has cuts
	macs     *sync.Pool
}

// keyedMAC is a reusable HMAC with its secret.
type keyedMAC struct {
	secret string
	hash   hash.Hash
	sum    [sha256.Size]byte
}

// ParseIdentity parses a template. Errors name the rule that it breaks.
func ParseIdentity(template string) (*Identity, error) {
	id := &Identity{template: template, macs: &sync.Pool{}}
	rest, literals := template, ""
	for {
		open := strings.IndexByte(rest, '{')
		if open < 0 {
			id.tail = rest
			literals += rest
			break
		}
		end := strings.IndexByte(rest[open:], '}')
		if end < 0 {
			return nil, errors.New("identity: '{' without a closing '}'")
		}
		name, cuts, err := parsePlaceholder(rest[open+1 : open+end])
		if err != nil {
			return nil, err
		}
		s := slot{literal: rest[:open], cuts: cuts}
		id.partial = id.partial || cuts != nil
		switch "{" + name + "}" {
		case "{client_id}":
			s.part, id.clientID = partClientID, true
		case "{username}":
			s.part = partUsername
		case "{password_hmac}":
			s.part = partPassword
		case fsm.CommonNamePlaceholder:
			s.part = partCommonName
		default:
			return nil, errors.New("identity: placeholders are {client_id}, {username}, {password_hmac} and {certificate_cn}")
		}
		for _, other := range id.slots {
			if other.part == s.part {
				return nil, errors.New("identity: each placeholder may be used only once")
			}
		}
		if len(id.slots) > 0 {
			if err := checkSeparator(s.literal); err != nil {
				return nil, err
			}
		}
		id.slots = append(id.slots, s)
		literals += s.literal
		rest = rest[open+end+1:]
	}
	if len(id.slots) == 0 {
		return nil, errors.New("identity: needs at least one placeholder")
	}
	if len(literals) >= fsm.MaxKeyBytes {
		return nil, fmt.Errorf("identity: literals must be less than %d bytes", fsm.MaxKeyBytes)
	}
	for i := range len(literals) {
		// Only ASCII: escaping single bytes of longer characters would leave keys that are not UTF-8.
		if b := literals[i]; b < 0x20 || b > 0x7E || b == '%' || b == '}' {
			return nil, errors.New("identity: literals are printable ASCII without '{', '}' and '%'")
		}
		id.escape[literals[i]] = len(id.slots) > 1
	}
	id.escape['%'] = len(id.slots) > 1
	return id, nil
}

// checkSeparator makes sure that the end of an escaped value can be found: the first byte of the literal behind it must never occur inside one.
func checkSeparator(s string) error {
	switch {
	case s == "":
		return errors.New("identity: two placeholders need a literal between them")
	case s[0] >= '0' && s[0] <= '9', s[0] >= 'A' && s[0] <= 'F':
		return errors.New("identity: a literal between two placeholders must not begin with 0-9 or A-F")
	}
	return nil
}

// Certificate is what a device key can have of a device's verified client certificate. The zero value is a device without one.
type Certificate struct {
	CommonName string
	Odd        bool // it has a common name that cannot be in a key
}

// String returns the template.
func (id *Identity) String() string { return id.template }

// Key appends the device key of c to dst. The key is empty when the template contains {client_id} and the client identifier is empty, or when the
// CONNECT has none of the values. cert is the certificate behind the connection, and secret the HMAC key of {password_hmac}. A key of more than fsm.MaxKeyBytes is ErrKeyTooLong, and one that is not
// text is ErrKeyNotText or ErrOddCommonName. Key does not allocate when dst has room for fsm.MaxKeyBytes.
func (id *Identity) Key(dst []byte, c *mqtt.Connect, cert Certificate, secret []byte) ([]byte, error) {
	if id.clientID && len(c.ClientID) == 0 {
		return dst, nil
	}
	start, present := len(dst), false
	for _, s := range id.slots {
		dst = append(dst, s.literal...)
		if s.part == partCommonName {
			if cert.Odd {
				return dst[:start], ErrOddCommonName
			}
			if cert.CommonName != "" {
				present = true
				dst = appendValue(id, dst, s.cutValue(cert.CommonName))
			}
			continue
		}
		value, ok := id.value(c, s.part)
		if !ok {
			continue
		}
		present = true
		if s.part == partPassword {
			dst = id.appendPassword(dst, value, secret)
			continue
		}
		kept := s.cutValue(text(value))
		if len(kept) > fsm.MaxKeyBytes {
			return dst[:start], ErrKeyTooLong
		}
		dst = appendValue(id, dst, kept)
	}
	dst = append(dst, id.tail...)
	switch {
	case !present:
		return dst[:start], nil
	case len(dst)-start > fsm.MaxKeyBytes:
		return dst[:start], ErrKeyTooLong
	case !mqtt.ValidText(dst[start:]):
		return dst[:start], ErrKeyNotText
	}
	return dst, nil
}

// Request appends the device key of c to dst and begins the request for a decision. Brokers also serve devices whose values cannot be a device key.
// Such a device is routed like one without a client identifier, except that the hash comes from its client identifier: it returns to the same node
// each time, where its session is. random is the hash when there is no identifier either. err is why there is no key.
func (id *Identity) Request(dst []byte, c *mqtt.Connect, cert Certificate, secret []byte, random uint64) (key []byte, req Request, err error) {
	key, err = id.Key(dst, c, cert, secret)
	req = Request{Keyed: len(key) > 0, KeyTooLong: errors.Is(err, ErrKeyTooLong), Hash: random}
	switch {
	case req.Keyed:
		req.Hash = KeyHash(key)
	case err != nil && len(c.ClientID) > 0:
		req.Hash = KeyHash(c.ClientID)
	}
	return key, req, err
}

func (id *Identity) value(c *mqtt.Connect, p part) (value []byte, present bool) {
	switch p {
	case partClientID:
		return c.ClientID, true
	case partUsername:
		return c.Username, c.HasUsername
	}
	return c.Password, c.HasPassword
}

const upperHex = "0123456789ABCDEF"

func appendValue[T string | []byte](id *Identity, dst []byte, value T) []byte {
	if len(id.slots) == 1 {
		return append(dst, value...)
	}
	if len(value) == 0 {
		return append(dst, '%')
	}
	for i := range len(value) {
		b := value[i]
		if id.escape[b] {
			dst = append(dst, '%', upperHex[b>>4], upperHex[b&15])
		} else {
			dst = append(dst, b)
		}
	}
	return dst
}

// appendPassword appends the first digits of the password's HMAC-SHA256 (RFC 2104).
func (id *Identity) appendPassword(dst, password, secret []byte) []byte {
	m, _ := id.macs.Get().(*keyedMAC)
	if m == nil || m.secret != string(secret) {
		m = &keyedMAC{secret: string(secret), hash: hmac.New(sha256.New, secret)}
	}
	m.hash.Reset()
	m.hash.Write(password)
	sum := m.hash.Sum(m.sum[:0])
	var digits [passwordDigits]byte
	hex.Encode(digits[:], sum[:passwordDigits/2])
	id.macs.Put(m)
	return appendValue(id, dst, digits[:])
}

// Parts are the values that a device key was made from.
type Parts struct {
	ClientID, Username, CommonName          string
	HasClientID, HasUsername, HasCommonName bool
}

// Parts returns the values in a device key, for the topics of commands. It is the inverse of Key, except that passwords cannot be recovered. ok is
// false for a key that this template cannot have made.
func (id *Identity) Parts(key fsm.DeviceKey) (p Parts, ok bool) {
	rest, ok := strings.CutPrefix(string(key), id.slots[0].literal)
	if !ok {
		return Parts{}, false
	}
	if rest, ok = strings.CutSuffix(rest, id.tail); !ok {
		return Parts{}, false
	}
	for i, s := range id.slots {
		value := rest
		if i+1 < len(id.slots) {
			if value, rest, ok = strings.Cut(rest, id.slots[i+1].literal); !ok {
				return Parts{}, false
			}
		}
		raw, present, ok := id.unescape(value)
		if !ok || s.part == partClientID && raw == "" {
			return Parts{}, false
		}
		if s.cuts != nil {
			continue // the rest of the value is lost
		}
		switch s.part {
		case partClientID:
			p.ClientID, p.HasClientID = raw, present
		case partUsername:
			p.Username, p.HasUsername = raw, present
		case partCommonName:
			p.CommonName, p.HasCommonName = raw, present
		}
	}
	return p, true
}

func (id *Identity) unescape(value string) (raw string, present, ok bool) {
	switch {
	case len(id.slots) == 1:
		return value, true, true
	case value == "":
		return "", false, true
	case value == "%":
		return "", true, true
	}
	var b bytes.Buffer
	for i := 0; i < len(value); i++ {
		c := value[i]
		if c == '%' {
			if i+2 >= len(value) {
				return "", false, false
			}
			hi, lo := strings.IndexByte(upperHex, value[i+1]), strings.IndexByte(upperHex, value[i+2])
			if hi < 0 || lo < 0 || !id.escape[hi<<4|lo] {
				return "", false, false
			}
			c, i = byte(hi<<4|lo), i+2
		} else if id.escape[c] {
			return "", false, false
		}
		b.WriteByte(c)
	}
	return b.String(), true, true
}
