package api

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"golang.org/x/time/rate"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/internal/signon"
)

// Anybody can start a sign-on. These bounds protect the provider, and keep a slow one from using up maxRequests.
const (
	maxSignOns        = 32
	signOnsPerSecond  = 20
	signOnBurst       = 200
	maxSignOnBody     = 16 << 10
	signOnBodyTimeout = 10 * time.Second
)

type signOnRequest struct {
	RedirectURL string `json:"redirect_url"`
	Ticket      string `json:"ticket"`
	State       string `json:"state"`
	Code        string `json:"code"`
}

type signOnStep func(context.Context, *signOn, signOnRequest) (map[string]string, error)

// registerSignOn serves the steps of single sign-on. Only the console uses them, so they are not in the OpenAPI document.
func (a *API) registerSignOn() {
	a.mux.Get("/sign-on", func(w http.ResponseWriter, _ *http.Request) {
		writeSignOnAnswer(w, map[string]bool{"enabled": a.signOn.Load() != nil})
	})
	slots, pace := make(chan struct{}, maxSignOns), rate.NewLimiter(signOnsPerSecond, signOnBurst)
	for path, step := range map[string]signOnStep{"/sign-on/start": startSignOn, "/sign-on/finish": a.finishSignOn} {
		a.mux.Post(path, func(w http.ResponseWriter, r *http.Request) {
			select {
			case slots <- struct{}{}:
				defer func() { <-slots }()
				if pace.Allow() {
					a.serveSignOnStep(w, r, step)
					return
				}
			default:
			}
			p := newProblem(http.StatusServiceUnavailable, client.CodeOverloaded, "too many sign-ons at once")
			writeProblem(w, r, p.with("Retry-After", "1"))
		})
	}
}

func startSignOn(ctx context.Context, s *signOn, in signOnRequest) (map[string]string, error) {
	url, ticket, err := s.Start(ctx, in.RedirectURL)
	return map[string]string{"url": url, "ticket": ticket}, err
}

func (a *API) finishSignOn(ctx context.Context, s *signOn, in signOnRequest) (map[string]string, error) {
	session, name, err := s.Finish(ctx, in.Ticket, in.State, in.Code)
	if info := infoFrom(ctx); err == nil {
		a.opts.Audit.Info("signed on", "who", name, "from", info.from, "request_id", info.id)
	}
	return map[string]string{"token": session}, err
}

func (a *API) serveSignOnStep(w http.ResponseWriter, r *http.Request, step signOnStep) {
	s := a.signOn.Load()
	if s == nil {
		writeProblem(w, r, newProblem(http.StatusNotFound, client.CodeNotFound, "this gateway has no api.sign_on_file"))
		return
	}
	setReadDeadline(w, deadline(signOnBodyTimeout))
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxSignOnBody))
	if err != nil {
		writeProblem(w, r, readProblem(err, "body", maxSignOnBody))
		return
	}
	setReadDeadline(w, time.Time{})
	var in signOnRequest
	if json.Unmarshal(body, &in) != nil {
		writeProblem(w, r, badRequest("body", "must be a JSON object"))
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(a.life, cancel)()
	out, err := step(ctx, s, in)
	if err == nil {
		writeSignOnAnswer(w, out)
		return
	}
	if a.failures.Allow() {
		a.log.Warn("sign-on failed", "from", remoteIP(r), "error", cut(err.Error(), 512), "request_id", infoFrom(ctx).id)
	}
	p := newProblem(http.StatusServiceUnavailable, client.CodeUnreachable,
		"the gateway cannot use the sign-on provider, and its log says why; tokens still work")
	if refused, ok := errors.AsType[signon.Refusal](err); ok {
		p = newProblem(http.StatusForbidden, client.CodeForbidden, refused.Error())
	}
	writeProblem(w, r, p)
}

func writeSignOnAnswer(w http.ResponseWriter, body any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(body) // an error means that the browser is gone
}
