package history

import "testing"

func TestOutagesThatDifferentGatewaysSawCountTwice(t *testing.T) {
	saw := func(name string, start int64) source {
		e := entry{Subject: subject{Kind: "alarm", Alarm: noLeader}, Start: start, Seen: start, Closed: start + second, Ended: true, Times: 1}
		return source{journal: &journal{Gateway: name, Name: name, Entries: []entry{e}}}
	}
	all := joinEntries([]source{saw("a", minute), saw("b", minute+20*second)})
	if len(all) != 1 || all[0].toJSON().Times != 2 {
		t.Errorf("%d problems, the first: %+v", len(all), all[0].toJSON())
	}
}
