package main

import "testing"

func TestInnermostKnownFrameOwnsASample(t *testing.T) {
	const call, tls, own = "internal/runtime/syscall/linux.Syscall6", "crypto/tls.(*Conn).flush", module + "proxy/event.sysSend"
	for _, c := range []struct {
		stack []string
		want  costOwner
	}{
		{[]string{"runtime.mallocgc", tls, own}, ownerTLS},
		{[]string{"runtime.gcAssistAlloc", "runtime.mallocgc", tls, own}, ownerCollector},
		{[]string{call, own, tls, own}, ownerSockets},
		{[]string{own, tls, own}, ownerGateway},
		{[]string{call, module + "node/peer/raftstore.(*Log).commit"}, ownerGateway},
		{nil, ownerGateway},
	} {
		if got := findOwner(c.stack); got != c.want {
			t.Errorf("%v: owner %d, want %d", c.stack, got, c.want)
		}
	}
}
