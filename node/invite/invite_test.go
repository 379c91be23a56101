package invite

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/credentials"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
)

// stand is the authority of gateway gw-1 on a port, with a clock and a roster that the test changes.
type stand struct {
	*Authority
	t       *testing.T
	address string
	ahead   atomic.Int64
	members atomic.Pointer[[]Member]
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

func newApplicant(name string) Applicant {
	return Applicant{ID: fsm.GatewayID(datadir.NewUUID()), Name: name}
}

func newStand(t *testing.T) *stand {
	s, dir, first := &stand{t: t}, DirIn(t.TempDir()), newApplicant("gw-1")
	s.members.Store(&[]Member{{first.ID, first.Name, true}})
	if err := dir.CreateAuthority(first.ID, first.Name); err != nil {
		t.Fatal(err)
	}
	s.Authority = must(dir.OpenAuthority(
		func() Cluster { return Cluster{"ours", s.address, "127.0.0.1:7401", *s.members.Load()} },
		func() time.Time { return time.Now().Add(time.Duration(s.ahead.Load())) }, slog.New(slog.DiscardHandler)))
	s.address = listen(t, s.Authority, s.TLSConfig())
	return s
}

func listen(t *testing.T, a *Authority, config *tls.Config) (address string) {
	l := must(tls.Listen("tcp", "127.0.0.1:0", config))
	var served sync.WaitGroup
	served.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			served.Go(func() { a.Serve(conn); conn.Close() })
		}
	})
	t.Cleanup(func() { l.Close(); served.Wait() })
	return l.Addr().String()
}

func (s *stand) invite() Token {
	text, _, err := s.CreateInvite(time.Hour)
	return must(ParseToken([]byte(must(text, err))))
}

func (s *stand) join(token Token, who Applicant) Dir {
	s.t.Helper()
	dir := DirIn(s.t.TempDir())
	if err := dir.Redeem(s.t.Context(), token, who); err != nil {
		s.t.Fatal(err)
	}
	return dir
}

func (s *stand) wantRefusal(token Token, who Applicant, text string) {
	s.t.Helper()
	dir := DirIn(s.t.TempDir())
	wantError(s.t, dir.Redeem(s.t.Context(), token, who), text)
	if files := must(os.ReadDir(string(dir))); len(files) != 1 {
		s.t.Errorf("a refused gateway has more than its own key: %v", files)
	}
}

func TestRedeem(t *testing.T) {
	s := newStand(t)
	token := s.invite()
	dir := s.join(token, newApplicant("GW-2"))
	// After a lost reply the same key may ask again, but it gets no second name.
	if err := dir.Redeem(t.Context(), token, newApplicant("gw-3")); err != nil {
		t.Error(err)
	}
	if _, err := credentials.Open(dir.Files(), "gw-2", time.Now); err != nil {
		t.Error(err)
	}
	if !bytes.Equal(must(os.ReadFile(dir.GossipKeysFile())), must(os.ReadFile(s.dir.GossipKeysFile()))) {
		t.Error("the gossip keys differ")
	}
	if _, err := dir.OpenAuthority(s.cluster, s.now, s.log); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the invited gateway has the authority: %v", err)
	}
	for _, d := range []Dir{dir, s.dir} {
		for _, file := range must(os.ReadDir(string(d))) {
			if mode := must(file.Info()).Mode(); mode != 0o600 {
				t.Errorf("%s has mode %v", file.Name(), mode)
			}
		}
	}
}

func TestInviteIsUsedOnce(t *testing.T) {
	s := newStand(t)
	token := s.invite()
	var joined atomic.Int32
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			if err := DirIn(t.TempDir()).Redeem(t.Context(), token, newApplicant("g"+strconv.Itoa(i))); err != nil {
				wantError(t, err, "already used by g")
			} else {
				joined.Add(1)
			}
		})
	}
	if all.Wait(); joined.Load() != 1 {
		t.Errorf("%d gateways joined", joined.Load())
	}
	restarted := must(s.dir.OpenAuthority(s.cluster, s.now, s.log))
	token.address = listen(t, restarted, restarted.TLSConfig())
	s.wantRefusal(token, newApplicant("late"), "already used")
}

func TestRefusedTokens(t *testing.T) {
	s, who := newStand(t), newApplicant("gw-2")
	foreign, unknown, expired := newStand(t).invite(), s.invite(), s.invite()
	foreign.address = s.address
	s.wantRefusal(foreign, who, "belongs to another installation")
	unknown.secret[0]++
	s.wantRefusal(unknown, who, "is unknown")
	s.ahead.Store(int64(time.Hour))
	s.wantRefusal(expired, who, "expired at")
}

// Both servers would accept the secret, and both show the pinned root, which is public.
func TestOnlyTheAuthorityGetsTheSecret(t *testing.T) {
	s := newStand(t)
	member := s.join(s.invite(), newApplicant("invites")).Files()
	for _, c := range []tls.Certificate{must(tls.LoadX509KeyPair(member.CertFile, member.KeyFile)), newStand(t).server} {
		c.Certificate = [][]byte{c.Certificate[0], s.ca.Certificate().Raw}
		token := s.invite()
		token.address = listen(t, s.Authority, &tls.Config{Certificates: []tls.Certificate{c}})
		s.wantRefusal(token, newApplicant("gw-3"), "verify authority")
	}
}

func TestApplicants(t *testing.T) {
	s, id, stopped := newStand(t), newApplicant("").ID, newApplicant("stopped")
	first := s.cluster().Members[0]
	s.members.Store(&[]Member{first, {ID: stopped.ID, Name: stopped.Name}})
	token := s.invite()
	for who, text := range map[Applicant]string{
		{ID: id, Name: "GW-1"}:                    "another gateway has the name gw-1",
		{ID: id, Name: "stopped"}:                 "another gateway has the name",
		{ID: id, Name: "invites.authority"}:       "malformed",
		{ID: id, Name: "*"}:                       "malformed",
		{ID: "", Name: "gw-2"}:                    "malformed",
		{ID: id, Name: "gw-2", Cluster: "theirs"}: "belongs to another installation",
		{ID: first.ID, Name: "gw-1"}:              "is running",
		{ID: stopped.ID, Name: "gw-2"}:            "must keep",
	} {
		s.wantRefusal(token, who, text)
	}
	s.join(token, stopped) // no refusal has used the invite
	for _, want := range []string{"gw-1-2", "gw-1-3"} {
		who := newApplicant("gw-1")
		who.AnyName = true
		if got := must(s.join(s.invite(), who).Certificate()).Subject.CommonName; got != want {
			t.Errorf("named %s, want %s", got, want)
		}
	}
}

func TestRenew(t *testing.T) {
	s, other, who := newStand(t), newStand(t), newApplicant("gw-2")
	dir := s.join(s.invite(), who)
	s.members.Store(&[]Member{{who.ID, who.Name, true}})
	addresses := []string{other.address, s.address}
	for _, age := range []time.Duration{0, renewAfter, 2 * certificateLife} {
		s.ahead.Add(int64(age))
		if renewed := must(dir.Renew(t.Context(), addresses, s.now())); renewed != (age > 0) {
			t.Errorf("after %s: renewed is %v", age, renewed)
		}
		left := must(credentials.Open(dir.Files(), who.Name, s.now)).Until().Sub(s.now())
		if left < certificateLife-time.Hour {
			t.Errorf("after %s: valid for %s", age, left)
		}
	}

	csr, certificate := must(dir.createCSR()), must(dir.Certificate()).Raw
	unsigned := bytes.Clone(csr)
	unsigned[len(unsigned)-1]++
	for text, req := range map[string]request{
		"must be signed":    {CSR: unsigned, Certificate: certificate},
		"another key":       {CSR: must(other.dir.createCSR()), Certificate: certificate},
		"another authority": {CSR: must(other.dir.createCSR()), Certificate: must(other.dir.Certificate()).Raw},
		"is unknown":        {CSR: csr},
	} {
		_, err := s.answerRequest(req, s.log)
		wantError(t, err, text)
	}

	s.ahead.Add(int64(renewAfter))
	_, err := dir.Renew(t.Context(), addresses[:1], s.now())
	wantError(t, err, "no gateway with the authority")
	s.IsRemoved = func(id fsm.GatewayID) bool { return id == who.ID } // an interrupted removal left its row
	_, err = s.answerRequest(request{CSR: csr, Certificate: certificate}, s.log)
	wantError(t, err, "not a member")
	s.IsRemoved = func(fsm.GatewayID) bool { return false }
	s.members.Store(&[]Member{{newApplicant("").ID, who.Name, true}}) // removed, and its name used again
	_, err = dir.Renew(t.Context(), addresses, s.now())
	wantError(t, err, "not a member")
}

func TestLimitsOfInvites(t *testing.T) {
	s := newStand(t)
	for _, ttl := range []time.Duration{0, maxTTL + 1} {
		_, _, err := s.CreateInvite(ttl)
		wantError(t, err, "1s to 24h")
	}
	records := map[string]record{}
	for i := range maxInvites {
		records[strconv.Itoa(i)] = record{Expires: s.now()}
	}
	if err := s.writeRecords(records); err != nil {
		t.Fatal(err)
	}
	_, _, err := s.CreateInvite(time.Hour)
	wantError(t, err, "limit of 1000")
	s.ahead.Store(int64(keepExpired + time.Hour))
	s.invite()
}

func TestParseToken(t *testing.T) {
	want := Token{pin: [32]byte{1}, secret: [32]byte{2}, address: "[::1]:7400"}
	text := want.encode()
	utf16 := "\xff\xfe" + strings.Join(strings.Split(text+"\r\n", ""), "\x00") + "\x00"
	for _, saved := range []string{"\ufeff" + text + "\r\n", `"` + text + `"`, text[:70] + "\n  " + text[70:], utf16} {
		if got, err := ParseToken([]byte(saved)); err != nil || got != want {
			t.Errorf("%q: %v, %v", saved, got, err)
		}
	}
	bad := map[string]string{"\n": "empty", "turnout_abc": "not an invite", text[:40] + "x" + text[41:]: "damaged"}
	for n := len(tokenPrefix); n < len(text); n++ {
		bad[text[:n]] = "cut short"
	}
	for saved, cause := range bad {
		_, err := ParseToken([]byte(saved))
		wantError(t, err, cause)
	}
}
