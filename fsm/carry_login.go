package fsm

import "github.com/cespare/xxhash/v2"

// LoginDigest stands for the user name with which a session was used. While the broker of that session is down, it
// tells the device from another login with the same client identifier. It covers no password. Zero is unknown.
type LoginDigest uint16

// loginVaries is for a session that its broker has given to several user names, such as names with a token in them.
// That ends the writes for new names.
const loginVaries LoginDigest = 1

// DigestLogin returns the digest of a user name, which may be empty.
func DigestLogin(user []byte) LoginDigest {
	const values = 1 << 14 // two bytes in a record
	return loginVaries + 1 + LoginDigest(xxhash.Sum64(user)%(values-2))
}

// IsOtherLogin reports whether the session is known to belong to another user name.
func (s *StoredSession) IsOtherLogin(login LoginDigest) bool {
	return s.Login > loginVaries && s.Login != login
}

// noteLogin follows a CONNECT. stays says that the session does not change its place.
func (s *StoredSession) noteLogin(c *SessionChange, stays bool) {
	switch {
	case !c.Connect:
	case c.Clean:
		s.Login = 0
	case !stays, s.Login == 0:
		s.Login = c.Login
	case c.Login != 0 && c.Login != s.Login:
		s.Login = loginVaries
	}
}
