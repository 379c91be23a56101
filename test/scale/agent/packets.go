package agent

import (
	"bytes"
	"strconv"
)

// Packets of MQTT 3.1.1.
const (
	Connack    = "\x20\x02\x00\x00"
	Disconnect = "\xe0\x00"
	// connectHead asks for a clean session without keep alive. The client identifier ends with idDigits digits.
	connectHead = "\x10\x1b\x00\x04MQTT\x04\x02\x00\x00\x00\x0fmeter-"
	idDigits    = 9
	firstID     = 100_000_000
)

// AppendConnect appends the CONNECT of a device.
func AppendConnect(b []byte, device uint32) []byte {
	return strconv.AppendUint(append(b, connectHead...), firstID+uint64(device), 10)
}

// ParseDevice returns the number of the device from its CONNECT or its client identifier.
func ParseDevice(b []byte) (device uint32, ok bool) {
	_, digits, _ := bytes.Cut(b, []byte("meter-"))
	if len(digits) != idDigits {
		return 0, false
	}
	n, err := strconv.Atoi(string(digits))
	return uint32(n - firstID), err == nil
}
