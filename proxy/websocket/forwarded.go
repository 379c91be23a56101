package websocket

import (
	"bytes"
	"net/netip"
	"strings"
)

// ForwardedFor returns the client's address that HTTP proxies put into a header of the request: the rightmost one that
// is not a proxy. Everything left of that may be forged. peer sent the request; unless it is a proxy, the header is
// ignored. If the list ends or an entry is no address, the result is the last proxy reached. An entry without a port
// keeps the peer's.
func ForwardedFor(request []byte, header string, peer netip.AddrPort, isProxy func(netip.Addr) bool) netip.AddrPort {
	head, _, complete := bytes.Cut(request[:min(len(request), MaxHead)], headEnd)
	if !complete { // the proxy's own entry may be in the missing part
		return peer
	}
	client := peer
	for list := joinHeader(string(head), header); list != "" && isProxy(client.Addr()); {
		var entry string
		if list, entry = cutLast(list, ','); entry == "" {
			continue
		}
		if strings.EqualFold(header, "Forwarded") {
			entry = forParameter(entry)
		}
		next, ok := parseNode(entry, peer.Port())
		if !ok {
			break
		}
		client = next
	}
	return client
}

// joinHeader returns all lines of a header as one list (RFC 9110 §5.3).
func joinHeader(head, header string) string {
	var values []string
	for line := range strings.SplitSeq(head, "\r\n") {
		if name, value, _ := strings.Cut(line, ":"); len(name) == len(header) && strings.EqualFold(name, header) {
			values = append(values, value)
		}
	}
	return strings.Join(values, ",")
}

// cutLast cuts at the last separator outside quotes. It reads from the right, so a quote that the client left open
// cannot swallow the proxy's entry.
func cutLast(list string, separator byte) (rest, last string) {
	quoted := false
	for i := len(list) - 1; i >= 0; i-- {
		switch {
		case list[i] == '"':
			quoted = !quoted || strings.HasSuffix(list[:i], `\`)
		case list[i] == separator && !quoted:
			return list[:i], strings.TrimSpace(list[i+1:])
		}
	}
	return "", strings.TrimSpace(list)
}

// forParameter returns the value of "for" in one element of the header Forwarded (RFC 7239 §4).
func forParameter(element string) string {
	for element != "" {
		var pair string
		element, pair = cutLast(element, ';')
		if name, value, _ := strings.Cut(pair, "="); strings.EqualFold(name, "for") {
			return strings.Trim(value, `"`)
		}
	}
	return ""
}

// parseNode parses an IP address with optional brackets and port (RFC 7239 §6).
func parseNode(node string, port uint16) (netip.AddrPort, bool) {
	node, _, _ = strings.Cut(node, ":_") // an obfuscated port
	addr, _ := netip.ParseAddr(strings.Trim(node, "[]"))
	if withPort, err := netip.ParseAddrPort(node); err == nil {
		addr, port = withPort.Addr(), withPort.Port()
	}
	return netip.AddrPortFrom(addr.Unmap().WithZone(""), port), addr.IsValid()
}
