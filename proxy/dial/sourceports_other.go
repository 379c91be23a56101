//go:build !linux

package dial

// PortRange returns the dynamic ports of RFC 6335 §6.
func PortRange() (low, high uint16) { return 49152, 65535 }

// connectionsTo knows nothing: the list of connections is only read on Linux.
func connectionsTo([]uint16, uint16, uint16) (map[portPair]int, error) { return nil, nil }

func readTCPTotals() tcpTotals { return tcpTotals{} }
