// Package pcap writes a trace as a pcapng file (draft-ietf-opsawg-pcapng) for Wireshark.
//
// A trace has MQTT packets, but no TCP segments. So each frame is an "exported PDU": a few tags that name the protocol
// and the two ends, then the packet. Lines without a packet become frames of text.
package pcap

import (
	"encoding/binary"
	"fmt"
	"io"
	"net/netip"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Numbers of pcapng.
const (
	blockSection, blockInterface, blockPacket = 0x0A0D0D0A, 1, 6

	byteOrderMagic = 0x1A2B3C4D
	linkUpperPDU   = 252
	optionComment  = 1
)

// Tags of an exported PDU. The tag of a destination follows that of its source.
const (
	tagEnd, tagDissector         = 0, 12
	tagSourceIPv4, tagSourceIPv6 = 20, 22
	tagPortType, tagSourcePort   = 24, 25

	portTypeTCP = 2
)

// standInConnect tells Wireshark that a connection speaks MQTT 5, which it learns only from a CONNECT.
const standInConnect = "\x10\x1b\x00\x04MQTT\x05\x00\x00\x00\x00\x00\x0e(not captured)"

// Writer writes each frame at once, so the file can be read at any time.
type Writer struct {
	out  io.Writer
	seen map[string]bool // addresses of the clients that have a packet in the file
}

// NewWriter writes the head of the file.
func NewWriter(out io.Writer) (*Writer, error) {
	const version, unknownLength = 1 << 16, 0xFFFFFFFF
	_, err := out.Write(slices.Concat(
		encodeBlock(blockSection, encodeWords(byteOrderMagic, version, unknownLength, unknownLength)),
		encodeBlock(blockInterface, encodeWords(linkUpperPDU<<16, 0)),
	))
	return &Writer{out, map[string]bool{}}, err
}

// Write adds a line. summary describes it, in case it has no packet.
func (w *Writer) Write(l *client.TraceLine, summary string) error {
	if len(l.Redacted) == 0 {
		return w.writeFrame(l, "data-text-lines", []byte(summary), summary)
	}
	if !w.seen[l.Remote] && l.Protocol == "5.0" && l.Type != "CONNECT" {
		const comment = "not sent by the client: this CONNECT only tells Wireshark the MQTT version"
		first := client.TraceLine{Time: l.Time, Remote: l.Remote}
		if err := w.writeFrame(&first, "mqtt", []byte(standInConnect), comment); err != nil {
			return err
		}
	}
	w.seen[l.Remote] = true
	comment := fmt.Sprintf("%d bytes at %s", l.Size, l.Gateway)
	if l.Text != "" {
		comment += "; " + l.Text
	}
	return w.writeFrame(l, "mqtt", l.Redacted, comment)
}

func (w *Writer) writeFrame(l *client.TraceLine, dissector string, data []byte, comment string) error {
	end := encodeTag(tagEnd, nil)
	frame := slices.Concat(encodeTag(tagDissector, padToWord([]byte(dissector))), encodeEnds(l), end, data)
	at, size := l.Time.UnixMicro(), uint32(len(frame))
	_, err := w.out.Write(encodeBlock(blockPacket, slices.Concat(
		encodeWords(0, uint32(at>>32), uint32(at), size, size), padToWord(frame),
		encodeTag(optionComment, fmt.Appendf(nil, "%.1000s", comment)), end,
	)))
	return err
}

// encodeEnds gives the gateway the unspecified address and MQTT's port.
func encodeEnds(l *client.TraceLine) []byte {
	from, err := netip.ParseAddrPort(l.Remote)
	if err != nil {
		return nil
	}
	tag, gateway := uint32(tagSourceIPv6), netip.IPv6Unspecified()
	if from.Addr().Is4() {
		tag, gateway = tagSourceIPv4, netip.IPv4Unspecified()
	}
	to := netip.AddrPortFrom(gateway, 1883)
	if l.Direction == client.TraceOut {
		from, to = to, from
	}
	return slices.Concat(
		encodeTag(tag, from.Addr().AsSlice()), encodeTag(tag+1, to.Addr().AsSlice()),
		encodeTag(tagPortType, encodeWords(portTypeTCP)),
		encodeTag(tagSourcePort, encodeWords(uint32(from.Port()))),
		encodeTag(tagSourcePort+1, encodeWords(uint32(to.Port()))),
	)
}

func encodeBlock(kind uint32, body []byte) []byte {
	size := uint32(len(body) + 12)
	return slices.Concat(encodeWords(kind, size), body, encodeWords(size))
}

// encodeTag also encodes the options of pcapng, which have the same form.
func encodeTag(tag uint32, value []byte) []byte {
	return padToWord(append(encodeWords(tag<<16|uint32(len(value))), value...))
}

func encodeWords(words ...uint32) (b []byte) {
	for _, w := range words {
		b = binary.BigEndian.AppendUint32(b, w)
	}
	return b
}

func padToWord(b []byte) []byte { return append(b, make([]byte, -len(b)&3)...) }
