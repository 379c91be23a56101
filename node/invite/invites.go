package invite

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/credentials"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
	"github.com/turnout-mqtt/turnout/node/peer/wire"
)

const (
	maxTTL         = 24 * time.Hour
	maxInvites     = 1000
	maxRecordBytes = 8 << 10
	// keepExpired is how long an expired invite is kept, so that its refusal can name the cause.
	keepExpired = 24 * time.Hour
	// reserveName is how long a name stays reserved for a gateway that has its certificate but has not joined yet.
	reserveName = time.Minute

	adviceNewInvite = "create another with turnout gateway invite"
)

// record is an invite as the authority stores it, under the hash of its secret.
type record struct {
	Expires   time.Time `json:"expires"`
	Created   time.Time `json:"created,omitzero"`
	CreatedBy string    `json:"created_by,omitempty"`
	Revoked   bool      `json:"revoked,omitempty"`
	Notes     []note    `json:"notes,omitempty"`
	// The rest is set when the invite is used.
	Used    time.Time     `json:"used,omitzero"`
	KeyHash string        `json:"key_sha256,omitempty"`
	ID      fsm.GatewayID `json:"id,omitempty"`
	Name    string        `json:"name,omitempty"`
}

func hashHex(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }

// CreateInvite returns a token that one gateway can redeem within ttl. Refusals are of type *fsm.Error.
func (a *Authority) CreateInvite(ttl time.Duration) (token string, expires time.Time, err error) {
	token, s, err := a.CreateInviteBy(ttl, fsm.Author{Millis: a.now().UnixMilli()})
	return token, s.Expires, err
}

// CreateInviteBy is CreateInvite with an author for the list and the history of changes.
func (a *Authority) CreateInviteBy(ttl time.Duration, by fsm.Author) (token string, s Summary, err error) {
	if err := a.CheckIssuer(); err != nil {
		return "", s, err
	}
	cluster, now := a.cluster(), a.now()
	switch {
	case ttl < time.Second || ttl > maxTTL:
		return "", s, fsm.NewError(fsm.CodeInvalid, "ttl_seconds", "an invite must be valid for 1s to 24h")
	case cluster.ID == "":
		return "", s, fsm.NewError(fsm.CodeNoLeader, "", "the installation is not founded yet")
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	records, err := a.readRecords()
	if err != nil {
		return "", s, err
	}
	full := len(records) >= maxInvites // otherwise an old invite stays until the history has it
	maps.DeleteFunc(records, func(_ string, r record) bool {
		return now.Sub(r.Expires) > keepExpired && (full || len(r.Notes) == 0)
	})
	if len(records) >= maxInvites {
		return "", s, fsm.NewError(fsm.CodeConflict, "",
			"the limit of %d invites is reached; each counts until a day after it expires", maxInvites)
	}
	t := Token{pin: sha256.Sum256(a.ca.Certificate().Raw), address: cluster.PeerAddress}
	rand.Read(t.secret[:])
	hash, r := hashHex(t.secret[:]), record{Expires: now.Add(ttl).UTC(), Created: now.UTC(), CreatedBy: by.Token}
	r.Notes = []note{{by, fsm.NoteInvite{ID: idOf(hash), Action: "create", Expires: r.Expires.Format(time.RFC3339)}}}
	records[hash] = r
	if err := a.writeRecords(records); err != nil {
		return "", s, err
	}
	return t.encode(), r.summarize(hash, now), nil
}

// redeemInvite binds the invite to the applicant's key on disk before it signs. A refusal leaves the invite unused.
func (a *Authority) redeemInvite(req request, csr *x509.CertificateRequest, log *slog.Logger) (reply, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	records, err := a.readRecords()
	if err != nil {
		return reply{}, err
	}
	cluster, now, keyHash := a.cluster(), a.now(), hashHex(csr.RawSubjectPublicKeyInfo)
	r, known := records[hashHex(req.Secret)]
	switch {
	case !known:
		return reply{}, errors.New("the invite is unknown, or expired more than a day ago; " + adviceNewInvite)
	case r.Revoked:
		return reply{}, errors.New("the invite was revoked; " + adviceNewInvite)
	case r.KeyHash != "" && r.KeyHash != keyHash:
		return reply{}, fmt.Errorf(refusalUsed+" %s at %s; %s",
			r.Name, r.Used.Format(time.RFC3339), adviceNewInvite)
	case !now.Before(r.Expires):
		return reply{}, fmt.Errorf("the invite expired at %s; %s", r.Expires.Format(time.RFC3339), adviceNewInvite)
	}
	if err := a.CheckIssuer(); err != nil {
		return reply{}, err
	}
	if r.KeyHash == "" {
		if r.Name, err = admitApplicant(req.Applicant, cluster, records, now); err != nil {
			return reply{}, err
		}
		r.Used, r.KeyHash, r.ID = now.UTC(), keyHash, req.Applicant.ID
		used := fsm.NoteInvite{ID: idOf(hashHex(req.Secret)), Action: "use", Gateway: r.Name}
		r.Notes = append(r.Notes, note{fsm.Author{Millis: now.UnixMilli()}, used})
		records[hashHex(req.Secret)] = r
		if err := a.writeRecords(records); err != nil {
			return reply{}, err
		}
	}
	out := reply{Authority: a.ca.Certificate().Raw, GossipAddress: cluster.GossipAddress}
	if out.GossipKeys, err = durable.ReadFile(a.dir.GossipKeysFile(), maxFileBytes); err != nil {
		return reply{}, err
	}
	if out.Certificate, err = signGateway(a.ca, r.ID, r.Name, csr.PublicKey, now); err != nil {
		return reply{}, err
	}
	log.Info("invite redeemed", "name", r.Name, "member", r.ID)
	return out, nil
}

// admitApplicant returns the label for the applicant's certificate, which no other gateway has.
func admitApplicant(who Applicant, cluster Cluster, records map[string]record, now time.Time) (string, error) {
	wanted, ok := credentials.Label(who.Name)
	switch {
	case !ok || !wire.IsID(who.ID):
		return "", errors.New(refusalMalformed)
	case who.Cluster != "" && who.Cluster != cluster.ID:
		return "", errors.New("the data directory belongs to another installation than the invite; use another one")
	}
	taken := map[string]bool{}
	for _, m := range cluster.Members {
		label, hasLabel := credentials.Label(m.Name)
		switch {
		case m.ID != who.ID:
			taken[label] = true
		case m.Alive:
			return "", fmt.Errorf("gateway %s has the same id and is running; if it just stopped, try again", m.Name)
		case hasLabel && (who.AnyName || label == wanted): // a member that comes for a new certificate
			return label, nil
		case hasLabel:
			return "", fmt.Errorf("the gateway is a member under the name %s, which it must keep", m.Name)
		}
	}
	for _, r := range records {
		if r.ID != who.ID && now.Sub(r.Used) < reserveName {
			taken[r.Name] = true
		}
	}
	if taken[wanted] && !who.AnyName {
		return "", fmt.Errorf("another gateway has the name %s; choose a different --name, or, if this one replaces it, "+
			"run turnout gateway remove %[1]s first", wanted)
	}
	label := wanted
	for i := 2; taken[label]; i++ {
		label = fmt.Sprintf("%.58s-%d", wanted, i) // a label has at most 63 bytes
	}
	return label, nil
}

func (a *Authority) readRecords() (map[string]record, error) {
	records := map[string]record{}
	text, err := durable.ReadFile(a.dir.path(fileInvites), maxInvites*maxRecordBytes)
	if err == nil {
		err = json.Unmarshal(text, &records)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", fileInvites, err)
	}
	return records, nil
}

func (a *Authority) writeRecords(records map[string]record) error {
	text, err := json.Marshal(records)
	if err != nil {
		return fmt.Errorf("encode invites: %w", err)
	}
	return durable.WriteFile(a.dir.path(fileInvites), text)
}
