package signon

import (
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// The audiences keep a ticket from passing as a session.
const (
	ticketAudience  = "turnout-ticket"
	sessionAudience = "turnout-session"
)

// Person is the content of a session. It holds groups and no roles, so that a change of a role applies at once.
type Person struct {
	Name   string   `json:"name"`
	Groups []string `json:"groups"` // only those of the Config
}

// FindPerson checks a session from Finish. It does not contact the provider.
func (s *Service) FindPerson(session string) (p Person, ok bool) {
	ok = s.verifyClaims(session, sessionAudience, &p)
	return p, ok
}

func (s *Service) signClaims(audience string, lifetime time.Duration, claims any) (string, error) {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: []byte(s.config.SessionKey)}, nil)
	if err != nil {
		return "", err
	}
	return jwt.Signed(signer).Claims(claims).Claims(jwt.Claims{
		Issuer: s.config.Issuer, Audience: jwt.Audience{audience}, Expiry: jwt.NewNumericDate(s.now().Add(lifetime)),
	}).Serialize()
}

func (s *Service) verifyClaims(text, audience string, claims any) bool {
	token, err := jwt.ParseSigned(text, []jose.SignatureAlgorithm{jose.HS256})
	var standard jwt.Claims
	if err != nil || token.Claims([]byte(s.config.SessionKey), &standard, claims) != nil {
		return false
	}
	want := jwt.Expected{Issuer: s.config.Issuer, AnyAudience: jwt.Audience{audience}, Time: s.now()}
	return standard.ValidateWithLeeway(want, 0) == nil
}
