package handover

import (
	"encoding/hex"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

var update = flag.Bool("update", false, "write the golden files")

// fillFields gives every field a value that follows from its name, so a new or renumbered field changes the encoding.
func fillFields(v reflect.Value, name string) {
	n := 1 + xxhash.Sum64String(name)%200
	switch {
	case !v.CanSet():
	case v.Type() == reflect.TypeFor[netip.AddrPort]():
		v.Set(reflect.ValueOf(netip.MustParseAddrPort("[2001:db8::1]:4711")))
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(0, int64(n))))
	case v.CanInt():
		v.SetInt(int64(n))
	case v.CanUint():
		v.SetUint(n)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString(name + "\xff")
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillFields(v.Elem(), name)
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			fillFields(v.Field(i), v.Type().Field(i).Name)
		}
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fallthrough
	default:
		for i := range v.Len() {
			fillFields(v.Index(i), fmt.Sprint(name, i))
		}
	}
}

// TestStateFormat pins the format. Never update the files of a released version: raise formatVersion.
func TestStateFormat(t *testing.T) {
	checkFormat(t, oldFormat)
	checkFormat(t, formatVersion)
}

func checkFormat(t *testing.T, format uint8) {
	for name, want := range map[string]any{"terms": &terms{}, "offer": &offer{}, "batch": &batchState{}} {
		fillFields(reflect.ValueOf(want).Elem(), name)
		encoded, path := encodeMessage(format, want), fmt.Sprintf("testdata/v%d-%s.golden", format, name)
		if *update {
			_ = os.WriteFile(path, []byte(hex.Dump(encoded)), 0o644)
		}
		if golden, err := os.ReadFile(path); string(golden) != hex.Dump(encoded) {
			t.Errorf("%s (%v) differs from\n%s", path, err, hex.Dump(encoded))
		}
		got := reflect.New(reflect.TypeOf(want).Elem()).Interface()
		if err := decodeMessage(encoded, got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s comes back as %+v, %v", name, got, err)
		}
	}
	if id := session.NewTable(nil).Adopt(session.Info{Key: "a"}, relay.Pair{}).ID; id != 52<<42+1 {
		t.Errorf("the first ID of a key is %#x now; a successor would refuse inherited ones", id)
	}
}

func TestWholeInfoMoves(t *testing.T) {
	var want session.Info
	fillFields(reflect.ValueOf(&want).Elem(), "")
	want.Away, want.Will = session.AtStandby, 0 // format 1 has no will, which matters only for minutes after a CONNECT
	state := describeSession(1, session.NewTable(nil).Adopt(want, relay.Pair{}).Info(), "mqtt")
	if got := state.toInfo(want.Listener); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOtherFormatsAreRefused(t *testing.T) {
	later, _ := encoding.Marshal(map[int]any{1: []uint8{3, 4}, 99: "a later field"})
	_, laterTerms := NewSender(nil, later)
	_, laterOffer := NewReceiver(nil, []byte{3, 0xA0})
	_, laterField := new(Receiver).Prepare(encodeMessage(formatVersion, map[int]int{99: 1}), nil)
	for want, err := range map[string]error{"formats [3 4]": laterTerms, "format 3": laterOffer, "unknown field": laterField} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
