package dial

import (
	"fmt"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"
)

func TestSourcePortShortage(t *testing.T) {
	pair := func(i int) portPair {
		return portPair{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddrPort(fmt.Sprintf("10.0.1.%d:1883", i))}
	}
	now := time.Unix(1_000_000, 0)
	noPort := fmt.Errorf("dial node: %w", os.NewSyscallError("connect", syscall.EADDRNOTAVAIL))
	for name, tc := range map[string]struct {
		used  map[portPair]int
		err   error
		after time.Duration
		share float64
		want  string
	}{
		"none":             {nil, nil, 0, 0, ""},
		"many":             {map[portPair]int{pair(1): 799, pair(2): 799}, nil, 0, 0.799, ""},
		"short":            {map[portPair]int{pair(1): 10, pair(2): 800}, nil, 0, 0.8, "800 of 1000 source ports from 10.0.0.1 to broker node 10.0.1.2:1883 are in use"},
		"short everywhere": {map[portPair]int{pair(1): 900, pair(2): 901, pair(3): 902, pair(4): 903, pair(5): 904}, nil, 0, 0.904, "904 of 1000 source ports from 10.0.0.1 to broker node 10.0.1.5:1883 are in use; 903 of 1000 source ports from 10.0.0.1 to broker node 10.0.1.4:1883 are in use; 902 of 1000 source ports from 10.0.0.1 to broker node 10.0.1.3:1883 are in use; 2 more"},
		"no port":          {nil, noPort, time.Second, 0, "a connection to a broker node failed because no source port was free"},
		"long ago":         {nil, noPort, time.Minute, 0, ""},
		"another error":    {nil, syscall.ECONNREFUSED, time.Second, 0, ""},
	} {
		var p SourcePorts
		p.NoteDialError(tc.err, now.Add(-tc.after))
		if got := p.describeShortage(tc.used, 1000, now); got != tc.want || p.InUse() != tc.share {
			t.Errorf("%s: %q, share %v", name, got, p.InUse())
		}
	}
}
