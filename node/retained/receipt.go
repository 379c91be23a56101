package retained

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	maxReceiptEntries = 4 * MaxMessages
	receiptEntryBytes = 16 // a digest of 64 bits in hexadecimal
)

// receipt lists the values of a device that complete copies have brought to a broker, newest first. The broker keeps it
// as a retained message that is written after the values. So a broker that has lost its state has lost the receipt too,
// and a value that is on the receipt but not at the broker was deleted or replaced.
type receipt string

// nameReceipt returns the topic of a device's receipt. The key is hashed, because it may contain wildcards.
func nameReceipt(key fsm.DeviceKey) string {
	sum := sha256.Sum256([]byte(key))
	return ownTopics + "copied/" + hex.EncodeToString(sum[:16])
}

func encodeReceiptEntry(m Message) string {
	return hex.EncodeToString(binary.BigEndian.AppendUint64(nil, xxhash.Sum64String(m.Topic+"\x00"+m.Payload)))
}

func (r receipt) listEntries() (entries []string) {
	for ; len(r) >= receiptEntryBytes; r = r[receiptEntryBytes:] {
		entries = append(entries, string(r[:receiptEntryBytes]))
	}
	return entries
}

func (r receipt) hasValue(m Message) bool {
	return slices.Contains(r.listEntries(), encodeReceiptEntry(m))
}

// addValues returns the receipt for the next broker. It keeps earlier entries, because a device may return to a broker
// that it left several moves ago.
func (r receipt) addValues(values map[string]Message) receipt {
	var entries []string
	for _, topic := range slices.Sorted(maps.Keys(values)) {
		entries = append(entries, encodeReceiptEntry(values[topic]))
	}
	var next []byte
	seen := map[string]bool{}
	for _, entry := range append(entries, r.listEntries()...) {
		if !seen[entry] && len(seen) < maxReceiptEntries {
			seen[entry], next = true, append(next, entry...)
		}
	}
	return receipt(next)
}
