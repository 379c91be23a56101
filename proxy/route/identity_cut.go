package route

import (
	"errors"
	"regexp"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
)

// cut keeps what is before or after the first occurrence of a delimiter.
type cut struct {
	delimiter string
	after     bool
}

// cutSyntax matches one cut. A delimiter is printable ASCII without quotes and braces.
var cutSyntax = regexp.MustCompile(`^ (before|after) "([ !#-z|~]+)"`)

// parsePlaceholder splits the text between braces, such as client_id after "d:" before "|".
func parsePlaceholder(inner string) (name string, cuts []cut, err error) {
	name, _, _ = strings.Cut(inner, " ")
	for rest := inner[len(name):]; rest != ""; {
		m := cutSyntax.FindStringSubmatch(rest)
		if m == nil || name == "password_hmac" {
			return "", nil, errors.New(`identity: write a part of a value as {client_id before "|"} or ` +
				`{username after "@"}; {password_hmac} has no parts`)
		}
		cuts, rest = append(cuts, cut{m[2], m[1] == "after"}), rest[len(m[0]):]
	}
	return name, cuts, nil
}

// cutValue returns the part of a value that goes into the key. A cut that would leave nothing is skipped: unrelated
// devices would share the empty value.
func (s *slot) cutValue(value string) string {
	for _, c := range s.cuts {
		kept, after, _ := strings.Cut(value, c.delimiter)
		if c.after {
			kept = after
		}
		if kept != "" {
			value = kept
		}
	}
	return value
}

// cutNames reduces the names of a connection to the parts that the key has. The rest may change with each CONNECT,
// and must not make the device look like another tenant's. id may be nil.
func (id *Identity) cutNames(f fsm.TenantFacts, key string) fsm.TenantFacts {
	if id == nil || !id.partial {
		return f
	}
	for i := range id.slots {
		switch s := &id.slots[i]; s.part {
		case partClientID:
			if f.ClientID = s.cutValue(f.ClientID); f.ClientID == key { // as in FindTenant
				f.ClientID = ""
			}
		case partUsername:
			f.Username = s.cutValue(f.Username)
		case partCommonName:
			f.CommonName = s.cutValue(f.CommonName)
		}
	}
	return f
}

// Partial reports whether the template takes only a part of some value.
func (id *Identity) Partial() bool { return id.partial }
