// Package signon signs people in with the authorization code flow of OpenID Connect, using PKCE, state and nonce.
//
// It stores nothing. Start gives the browser a signed ticket, and Finish exchanges the ticket and the provider's code
// for a signed session. So any gateway with the same Config can serve any step. Only these two steps contact the
// provider, and its tokens never reach the browser.
package signon

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

const (
	ticketLifetime = 10 * time.Minute
	maxNameBytes   = 256
)

// Refusal says why a person is not signed in. Only its text is fit for the browser; an error that wraps it adds details
// for the log. Any other error means that the provider cannot be used.
type Refusal string

func (r Refusal) Error() string { return string(r) }

const (
	errRedirect Refusal = "this address of the console is not in redirect_urls"
	errTicket   Refusal = "the sign-on took too long or began elsewhere; try again"
	errCode     Refusal = "the provider refused the code or the client's credentials"
	errIDToken  Refusal = "the provider's ID token is not valid"
	errName     Refusal = "the provider sent no verified name; check name_claim and scopes"
	errGroups   Refusal = "none of your groups has access to Turnout"
)

// Service is immutable. Any goroutine may use it.
type Service struct {
	config Config
	client *http.Client
	now    func() time.Time
}

// New checks the configuration without contacting the provider.
func New(c Config, now func() time.Time) (*Service, error) {
	c.fillDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	client, err := newHTTPClient(c.CAFile)
	if err != nil {
		return nil, err
	}
	return &Service{config: c, client: client, now: now}, nil
}

// attempt is the content of a ticket.
type attempt struct{ State, Nonce, Verifier, RedirectURL string }

// discoverProvider caches nothing: sign-ons are rare, and so each one sees the current endpoints and keys.
func (s *Service) discoverProvider(ctx context.Context, redirectURL string) (*oidc.Provider, *oauth2.Config, error) {
	provider, err := oidc.NewProvider(oidc.ClientContext(ctx, s.client), s.config.Issuer)
	if err != nil {
		return nil, nil, fmt.Errorf("discover provider: %w", err)
	}
	if isUnsafeURL(provider.Endpoint().AuthURL) {
		return nil, nil, errors.New("discover provider: authorization_endpoint is not https")
	}
	return provider, &oauth2.Config{
		ClientID: s.config.ClientID, ClientSecret: s.config.ClientSecret, Endpoint: provider.Endpoint(),
		RedirectURL: redirectURL, Scopes: append([]string{oidc.ScopeOpenID}, s.config.Scopes...),
	}, nil
}

// Start returns the provider's login page, and the ticket that the browser keeps for Finish.
func (s *Service) Start(ctx context.Context, redirectURL string) (loginURL, ticket string, err error) {
	if !slices.Contains(s.config.RedirectURLs, redirectURL) {
		return "", "", errRedirect
	}
	_, flow, err := s.discoverProvider(ctx, redirectURL)
	if err != nil {
		return "", "", err
	}
	a := attempt{State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier(), RedirectURL: redirectURL}
	ticket, err = s.signClaims(ticketAudience, ticketLifetime, a)
	return flow.AuthCodeURL(a.State, oidc.Nonce(a.Nonce), oauth2.S256ChallengeOption(a.Verifier)), ticket, err
}

// Finish takes the state and code that the provider sent to the browser, and returns a session and the person's name.
func (s *Service) Finish(ctx context.Context, ticket, state, code string) (session, name string, err error) {
	var a attempt
	if !s.verifyClaims(ticket, ticketAudience, &a) || a.State != state {
		return "", "", errTicket
	}
	claims, err := s.redeemCode(ctx, a, code)
	if err != nil {
		return "", "", err
	}
	person, err := s.readPerson(claims)
	if err != nil {
		return "", "", err
	}
	session, err = s.signClaims(sessionAudience, s.config.SessionLifetime, person)
	return session, person.Name, err
}

// redeemCode returns the claims of a valid ID token (OpenID Connect Core, section 3.1.3.7).
func (s *Service) redeemCode(ctx context.Context, a attempt, code string) (claims map[string]any, err error) {
	provider, flow, err := s.discoverProvider(ctx, a.RedirectURL)
	if err != nil {
		return nil, err
	}
	tokens, err := flow.Exchange(oidc.ClientContext(ctx, s.client), code, oauth2.VerifierOption(a.Verifier))
	if refused, ok := errors.AsType[*oauth2.RetrieveError](err); ok { // its text may repeat the client secret
		return nil, fmt.Errorf("%w: status %d %.40q", errCode, refused.Response.StatusCode, refused.ErrorCode)
	} else if err != nil {
		return nil, fmt.Errorf("redeem code: %w", err)
	}
	raw, _ := tokens.Extra("id_token").(string)
	id, err := provider.Verifier(&oidc.Config{ClientID: s.config.ClientID, Now: s.now}).Verify(ctx, raw)
	if err == nil {
		err = id.Claims(&claims)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", errIDToken, err)
	case id.Nonce != a.Nonce:
		return nil, fmt.Errorf("%w: its nonce is that of another sign-on", errIDToken)
	case claims["azp"] != nil && claims["azp"] != s.config.ClientID:
		return nil, fmt.Errorf("%w: it was issued to another client", errIDToken)
	}
	return claims, nil
}

func (s *Service) readPerson(claims map[string]any) (p Person, err error) {
	p.Name, _ = claims[s.config.NameClaim].(string)
	unverified := s.config.NameClaim == "email" && fmt.Sprint(claims["email_verified"]) == "false"
	if p.Name == "" || len(p.Name) > maxNameBytes || unverified {
		return p, errName
	}
	groups, isList := claims[s.config.GroupsClaim].([]any)
	if !isList { // some providers send a single group as text
		groups = []any{claims[s.config.GroupsClaim]}
	}
	for _, g := range s.config.Groups {
		if slices.Contains(groups, any(g.Name)) {
			p.Groups = append(p.Groups, g.Name)
		}
	}
	if len(p.Groups) == 0 {
		return p, fmt.Errorf("%w: %q has none in the claim %q", errGroups, p.Name, s.config.GroupsClaim)
	}
	return p, nil
}
