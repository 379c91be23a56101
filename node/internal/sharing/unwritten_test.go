package sharing

import (
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application"
)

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
			if u.save(func(string) bool { return true }); fmt.Sprint(u.listLost(filter)) != want {
				t.Errorf("%s: the alarm names %v", when, u.listLost(filter))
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
