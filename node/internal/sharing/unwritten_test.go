package sharing

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application"
)

func sharesAll(string) bool { return true }

func TestUnwrittenOutageOutlastsTheProcess(t *testing.T) {
	const filter = "groups/#"
	synctest.Test(t, func(t *testing.T) {
		var u unwritten
		file, share := filepath.Join(t.TempDir(), "file"), &application.Share{}
		check := func(when string, share *application.Share, unwritten bool, want string) {
			t.Helper()
			var members []application.MemberStatus
			if share != nil {
				members = []application.MemberStatus{{Name: "west", Unwritten: unwritten}, {Name: "east"}}
			}
			u.update(filter, share, members)
			if err := u.save(sharesAll); fmt.Sprint(u.listLost(filter)) != want || err != nil || u.unreadable != nil {
				t.Errorf("%s: the alarm names %v; errors %v, %v", when, u.listLost(filter), err, u.unreadable)
			}
		}
		u.load(file)
		check("without a quorum", share, true, "[]")
		check("after the write", share, false, "[]")
		u.load(file)
		check("after a harmless restart", share, true, "[]")
		check("after the topic has left", nil, false, "[west]")
		u.load(file)
		check("after a restart", share, false, "[west]")
		time.Sleep(lossMemory)
		check("later", share, false, "[]")
		u.load(file)
		check("after one more restart", share, false, "[]")
	})
}

func TestDamagedFileIsNoProofOfNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var u unwritten
		file := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(file, []byte(`[{"Filter":"gro`), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, want := range []bool{true, false} {
			u.load(file)
			if err := u.save(sharesAll); err != nil || (u.unreadable != nil) != want {
				t.Fatalf("write: %v; read: %v", err, u.unreadable)
			}
			time.Sleep(lossMemory)
			if err := u.save(sharesAll); err != nil || u.unreadable != nil {
				t.Fatalf("later: write: %v; read: %v", err, u.unreadable)
			}
		}
	})
}

func TestFailedWriteIsReportedOnceAndRepeated(t *testing.T) {
	var u unwritten
	dir := filepath.Join(t.TempDir(), "missing")
	u.load(filepath.Join(dir, "file"))
	u.update("a", &application.Share{}, []application.MemberStatus{{Name: "west", Unwritten: true}})
	if first, second := u.save(sharesAll), u.save(sharesAll); first == nil || second != nil {
		t.Errorf("errors %v, %v", first, second)
	}
	if err := errors.Join(os.Mkdir(dir, 0o700), u.save(sharesAll)); err != nil {
		t.Fatal(err)
	}
	if u.load(u.file); len(u.listLost("a")) != 1 {
		t.Error("the file lacks the member")
	}
}
