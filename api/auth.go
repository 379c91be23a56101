package api

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"syscall"

	"github.com/turnout-mqtt/turnout/api/yamlfile"
)

// Role orders what a token may do; each role may do what the ones before it may.
type Role uint8

// The roles. RoleNone is not given to tokens: it marks operations that need none.
const (
	RoleNone    Role = iota // health, readiness, the OpenAPI document
	RoleRead                // all reading
	RoleOperate             // devices, drains, commands
	RoleAdmin               // clusters, members, policy, settings, gateways
)

// String returns the role as tokens files and the OpenAPI document spell it.
func (r Role) String() string {
	switch r {
	case RoleRead:
		return "read"
	case RoleOperate:
		return "operate"
	case RoleAdmin:
		return "admin"
	}
	return "none"
}

func parseRole(s string) (Role, bool) {
	for _, r := range []Role{RoleRead, RoleOperate, RoleAdmin} {
		if r.String() == s {
			return r, true
		}
	}
	return RoleNone, false
}

// token is one bearer token as it is kept: nobody can use it who reads it.
type token struct {
	name string
	grant
	hash [sha256.Size]byte
}

// tokenRow is one entry of a tokens file.
type tokenRow struct {
	Name   string `yaml:"name"`
	Role   string `yaml:"role"`
	SHA256 string `yaml:"sha256"` // of the token, hexadecimal
	// Clusters limits the token. Releases without such limits refuse a file with this key, as with any unknown one.
	Clusters []string `yaml:"clusters"`
}

// maxTokensFile bounds a tokens file, in bytes.
const maxTokensFile = 1 << 20

// readPrivateFile reads the tokens file or the sign-on file. A file that others may read is taken, with a warning: hashes of random tokens do not give them away,
// but who may write the file may let himself in. Not so root's file that its group may read, as orchestrators hand over secrets.
func readPrivateFile(path, what string, log *slog.Logger) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", what, err)
	}
	defer f.Close()
	if st, err := f.Stat(); err == nil && st.Mode().Perm()&0o077 != 0 && !(st.Mode().Perm()&0o037 == 0 && ownedByRoot(st)) {
		log.Warn("other users can read the "+what+" file", "file", path, "mode", st.Mode().Perm().String(), "want", "0600")
	}
	b, err := io.ReadAll(io.LimitReader(f, maxTokensFile+1))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", what, err)
	}
	if len(b) > maxTokensFile {
		return nil, fmt.Errorf("read %s: %s has more than %d bytes", what, path, maxTokensFile)
	}
	return b, nil
}

// loadTokens reads a tokens file. No error holds anything of an entry but its position.
func loadTokens(path string, log *slog.Logger) ([]token, error) {
	b, err := readPrivateFile(path, "tokens", log)
	if err != nil {
		return nil, err
	}
	tokens, err := parseTokens(b)
	if err != nil {
		return nil, fmt.Errorf("parse tokens: %s: %w", path, err)
	}
	return tokens, nil
}

func ownedByRoot(info os.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && st.Uid == 0
}

func parseTokens(b []byte) ([]token, error) {
	var rows []tokenRow
	if err := yamlfile.Decode(b, &rows); err != nil {
		return nil, err
	}
	if len(rows) == 0 {
		return nil, errors.New("contains no token, so nobody could use the API")
	}
	tokens, keys := make([]token, len(rows)), listKeys(b)
	for i, row := range rows {
		role, ok := parseRole(row.Role)
		hash, err := hex.DecodeString(row.SHA256)
		clusters, validClusters := parseScope(row.Clusters, keys[fmt.Sprintf("[%d].clusters", i)])
		switch {
		case row.Name == "":
			return nil, tokenProblem(b, i, "name", "is missing")
		case !ok:
			return nil, tokenProblem(b, i, "role", "must be read, operate or admin")
		case !validClusters:
			return nil, tokenProblem(b, i, "clusters", wantClusters)
		case err != nil || len(hash) != sha256.Size:
			return nil, tokenProblem(b, i, "sha256", "must be 64 hexadecimal digits")
		}
		tokens[i] = token{name: row.Name, grant: grant{role, clusters}, hash: [sha256.Size]byte(hash)}
	}
	return tokens, nil
}

// listKeys returns the keys of a YAML file, also those without a value.
func listKeys(file []byte) map[string]bool {
	keys := map[string]bool{}
	for _, e := range yamlfile.Entries(file) {
		keys[e.Key] = true
	}
	return keys
}

// tokenProblem names the line of a field in entry i of a tokens file. If the field is absent, it names the entry's line.
func tokenProblem(file []byte, i int, field, text string) error {
	places := yamlfile.Places{}
	for _, e := range yamlfile.Entries(file) {
		places[e.Key] = e.Line
	}
	line := places.Find(fmt.Sprintf("[%d].%s", i, field))
	return &yamlfile.Problem{Line: line, Text: fmt.Sprintf("entry %d: %s %s", i+1, field, text)}
}

// findToken looks up a presented token. It compares hashes, all of them, in constant time.
func findToken(tokens []token, presented string) (token, bool) {
	sum := sha256.Sum256([]byte(presented))
	found := -1
	for i := range tokens {
		if subtle.ConstantTimeCompare(tokens[i].hash[:], sum[:]) == 1 {
			found = i
		}
	}
	if found < 0 {
		return token{}, false
	}
	return tokens[found], true
}

// identifyCaller returns the name and the grants behind a token or a session of single sign-on. An invalid one has no
// grants. The gateway must have tokens.
func (a *API) identifyCaller(presented string) (name string, all grants) {
	if t, ok := findToken(*a.tokens.Load(), presented); ok {
		return t.name, grants{t.grant}
	}
	s := a.signOn.Load()
	if s == nil {
		return "", nil
	}
	person, ok := s.FindPerson(presented)
	if !ok {
		return "", nil
	}
	for _, group := range person.Groups {
		all = append(all, s.groups[group]...)
	}
	return person.Name, all
}

// headerToken carries the token where a reverse proxy uses Authorization for its own login.
const headerToken = "Turnout-Token"

// presentedToken returns the token of a request. If it has headerToken, Authorization does not count.
func presentedToken(h http.Header) (string, bool) {
	if own := h.Values(headerToken); len(own) > 0 {
		return own[0], len(own) == 1 && own[0] != ""
	}
	return bearer(h.Values("Authorization"))
}

// bearer takes the token out of Authorization headers (RFC 6750 section 2.1); two of them are as good as none.
func bearer(headers []string) (string, bool) {
	if len(headers) != 1 {
		return "", false
	}
	scheme, value, ok := strings.Cut(headers[0], " ")
	value = strings.TrimSpace(value)
	return value, ok && strings.EqualFold(scheme, "Bearer") && value != ""
}
