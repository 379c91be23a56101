package route

import (
	"net/netip"
	"unsafe"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// fact numbers what a rule can ask about a device. Those below factSource are text.
type fact uint8

const (
	factClientID fact = iota
	factUsername
	factKey
	factCommonName
	factServerName
	factListener
	factSource
	factProtocol
)

const textFacts = int(factSource)

// factNames are the facts in words.
var factNames = [...]string{
	factClientID: "client ID", factUsername: "user name", factKey: "device key", factCommonName: "common name of the certificate",
	factServerName: "server name", factListener: "listener", factSource: "source address", factProtocol: "protocol version",
}

// Facts are what routing rules can match of a device. Texts may share memory with the CONNECT, so Facts are only good for one decision.
type Facts struct {
	texts    [textFacts]string
	present  uint8 // bit for each text that the device has, be it empty
	unknown  uint8 // bit for each fact that nobody can tell here; only in explanations and forecasts
	source   netip.Addr
	protocol mqtt.Version
}

// Origin is what a rule can match of the connection behind a CONNECT.
type Origin struct {
	Listener   string
	ServerName string // in lower case
	Source     netip.Addr
}

// Describe fills the facts of a CONNECT. key is the device key, empty if there is none.
func (f *Facts) Describe(c *mqtt.Connect, key []byte, cert Certificate, from Origin) {
	*f = Facts{source: from.Source.Unmap(), protocol: c.Version}
	f.set(factClientID, text(c.ClientID), true)
	f.set(factUsername, text(c.Username), c.HasUsername)
	f.set(factKey, text(key), len(key) > 0)
	f.set(factCommonName, cert.CommonName, cert.CommonName != "")
	f.set(factServerName, from.ServerName, from.ServerName != "")
	f.set(factListener, from.Listener, true)
}

func (f *Facts) set(what fact, value string, present bool) {
	if present {
		f.texts[what] = value
		f.present |= 1 << what
	}
}

func (f *Facts) has(what fact) bool { return f.present&(1<<what) != 0 }

func (f *Facts) knows(what fact) bool { return f.unknown&(1<<what) == 0 }

// text returns bytes as text without a copy.
func text(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// tells reports whether a device key has the fact in it, or says that the device does not have it.
func (id *Identity) tells(what fact) bool {
	if what == factKey {
		return true
	}
	for _, s := range id.slots {
		if s.part == partClientID && what == factClientID || s.part == partUsername && what == factUsername || s.part == partCommonName && what == factCommonName {
			return s.cuts == nil
		}
	}
	return false
}

// recordFacts are what the device key says by itself. ok is false for a key that the template cannot have made: then only the key is known.
func recordFacts(id *Identity, key fsm.DeviceKey) (f Facts, ok bool) {
	f.set(factKey, string(key), key != "")
	f.unknown = 1<<factClientID | 1<<factUsername | 1<<factCommonName | 1<<factServerName | 1<<factListener | 1<<factSource | 1<<factProtocol
	if id == nil {
		return f, false
	}
	p, ok := id.Parts(key)
	if !ok {
		return f, false
	}
	for _, s := range id.slots {
		if s.cuts != nil {
			continue // rules see the whole value
		}
		switch s.part {
		case partClientID:
			f.set(factClientID, p.ClientID, p.HasClientID)
			f.unknown &^= 1 << factClientID
		case partUsername:
			f.set(factUsername, p.Username, p.HasUsername)
			f.unknown &^= 1 << factUsername
		case partCommonName:
			f.set(factCommonName, p.CommonName, p.HasCommonName)
			f.unknown &^= 1 << factCommonName
		}
	}
	return f, true
}
