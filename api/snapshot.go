package api

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// Snapshots makes backups of the tables and takes them back.
type Snapshots interface {
	// Save writes a backup of the tables of this gateway. It writes nothing before it is certain to begin.
	Save(ctx context.Context, w io.Writer) error
	// Restore reads a backup to its end, verifies it and replaces the tables of all gateways by it. The error is ErrBusy, a *NotLeaderError or an *fsm.Error:
	// fsm.CodeUnknown says that it was begun and not confirmed. by is for the history of changes; nil writes none.
	Restore(ctx context.Context, r io.Reader, o client.RestoreOptions, by *fsm.Author) (client.RestoreResult, error)
}

// ErrBusy says that as many backups or restores are under way as there may be.
var ErrBusy = errors.New("busy")

// NotLeaderError says who has to be asked instead; empty when no leader is known.
type NotLeaderError struct {
	Name       string
	APIAddress string // host:port
}

func (e *NotLeaderError) Error() string { return "not the leader" }

// snapshotTimeout bounds a backup or the arrival of one, whatever its size.
const snapshotTimeout = 30 * time.Minute

// restoreTimeout bounds what follows the arrival.
const restoreTimeout = time.Hour

const octets = "application/octet-stream"

func (a *API) registerSnapshot() {
	save := read("save-snapshot", "/v1/snapshot", "Get a backup of the tables of this gateway; it ends with a checksum, and is invalid without it")
	save.Responses = responses(octets, "A backup")
	save.Metadata[leavesAudit] = true // the secret that makes device keys out of passwords is in it
	register(a, RoleAdmin, save, a.saveSnapshot)

	restore := op("restore-snapshot", http.MethodPut, "/v1/snapshot",
		"Replace the tables of all gateways with a backup. Only the leader does this; the 409 of another gateway names the leader. Writes since the backup are lost")
	restore.RequestBody = &huma.RequestBody{
		Required: true, Description: "A backup as GET gives it",
		Content: map[string]*huma.MediaType{octets: {Schema: &huma.Schema{Type: huma.TypeString, Format: "binary"}}},
	}
	register(a, RoleAdmin, restore, a.restoreSnapshot)
}

func (a *API) saveSnapshot(context.Context, *struct{}) (*stream, error) {
	return &stream{Body: func(ctx huma.Context) {
		r, w := humachi.Unwrap(ctx)
		if r.Method == http.MethodHead { // nobody would read it
			w.Header().Set("Content-Type", octets)
			return
		}
		bounded, cancel := context.WithTimeout(r.Context(), snapshotTimeout)
		defer cancel()
		out := &steadyWriter{w: w, end: deadline(snapshotTimeout)}
		err := a.opts.Snapshots.Save(bounded, out)
		switch {
		case err == nil:
		case out.begun:
			info := infoFrom(r.Context())
			info.code = client.CodeInternal
			a.log.Info("backup interrupted", "request_id", info.id, "error", err)
			panic(http.ErrAbortHandler) // the status is out: the missing end tells
		default:
			writeProblem(w, r, a.snapshotProblem(err))
		}
	}}, nil
}

// steadyWriter gives the receiver bodyTimeout for each piece, and all pieces until end.
type steadyWriter struct {
	w     http.ResponseWriter
	end   time.Time
	begun bool
}

// Write implements io.Writer.
func (s *steadyWriter) Write(p []byte) (int, error) {
	if !s.begun {
		s.begun = true
		s.w.Header().Set("Content-Type", octets)
		s.w.WriteHeader(http.StatusOK)
	}
	setWriteDeadline(s.w, earlier(deadline(bodyTimeout), s.end))
	return s.w.Write(p)
}

// steadyReader is the same for a sender. It keeps the error that ended the body.
type steadyReader struct {
	w     http.ResponseWriter
	r     io.Reader
	end   time.Time
	begun bool
	err   error
}

// Read implements io.Reader.
func (s *steadyReader) Read(p []byte) (int, error) {
	s.begun = true
	setReadDeadline(s.w, earlier(deadline(bodyTimeout), s.end))
	n, err := s.r.Read(p)
	if err != nil {
		s.err = err
		setReadDeadline(s.w, time.Time{}) // it would cancel a handler that waits for the cluster
	}
	return n, err
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

type restoreSnapshotInput struct {
	DryRun       bool   `query:"dry_run" doc:"Do everything but replace the tables; any gateway can"`
	OtherCluster bool   `query:"force_other_cluster" doc:"Take a backup of another installation; this one keeps its ID and its gateways"`
	Resume       bool   `query:"resume_shared_topics" doc:"Take over the broker sessions of that installation's shared topics. Its gateways must be gone for good"`
	Force        bool   `query:"force" doc:"true: restore it although a finding blocks that"`
	Accept       string `query:"accept" maxLength:"8192" doc:"The field accept of a dry run. A new finding then refuses the restore, even with force"`
	rawRequest
}

func (a *API) restoreSnapshot(ctx context.Context, in *restoreSnapshotInput) (*answer[client.RestoreResult], error) {
	if p := checkMediaType(in.request, octets); p != nil {
		return nil, p
	}
	setWriteDeadline(in.writer, deadline(snapshotTimeout+restoreTimeout))
	body := &steadyReader{w: in.writer, r: in.request.Body, end: deadline(snapshotTimeout)}
	if in.DryRun {
		infoFrom(ctx).outcome = "dry_run"
	}
	options := client.RestoreOptions{
		DryRun: in.DryRun, OtherCluster: in.OtherCluster, Force: in.Force, Accept: client.Accepted(in.Accept),
		ResumeSharedTopics: in.Resume,
	}
	out, err := a.opts.Snapshots.Restore(ctx, body, options, a.author(ctx))
	if err != nil {
		if body.begun || in.request.Header.Get("Expect") == "" {
			defer drain(in.writer, in.request.Body)
		} // otherwise the sender waits for leave to begin, and must not get it: the answer would be lost to it
		if body.err != nil && !errors.Is(body.err, io.EOF) {
			return nil, readProblem(body.err, "body", 0)
		}
		return nil, a.snapshotProblem(err)
	}
	if !in.DryRun {
		infoFrom(ctx).index = out.Index
	}
	return list(a.tables.Index(), out), nil
}

// snapshotProblem says what is wrong with a backup or its restore.
func (a *API) snapshotProblem(err error) *problem {
	var notLeader *NotLeaderError
	var refused *fsm.Error
	var blocked *BlockedError
	switch {
	case errors.As(err, &blocked) && len(blocked.New) > 0:
		return refuseNewFindings(blocked)
	case errors.As(err, &blocked):
		return refuseLoss(blocked.Assessment)
	case errors.Is(err, ErrBusy):
		return newProblem(http.StatusServiceUnavailable, client.CodeOverloaded, "too many backups or restores are in progress; try again later").with("Retry-After", "5")
	case errors.As(err, &notLeader) && notLeader.Name == "":
		return newProblem(http.StatusServiceUnavailable, client.CodeNoLeader, "no leader is known; nothing was restored").with("Retry-After", "1")
	case errors.As(err, &notLeader):
		where := ""
		if notLeader.APIAddress != "" {
			where = " at " + notLeader.APIAddress
		}
		return newProblem(http.StatusConflict, client.CodeNotLeader, "only the leader restores a backup; send the request to "+strconv.Quote(notLeader.Name)+where)
	case !errors.As(err, &refused):
		a.log.Error("backup or restore failed", "error", err)
		return newProblem(http.StatusInternalServerError, client.CodeInternal, "the gateway failed; see its log")
	}
	var p *problem
	switch refused.Code {
	case fsm.CodeUnknown:
		return newProblem(http.StatusGatewayTimeout, client.CodeUnknown, "the restore was started but not confirmed; compare the checksums in GET /v1/status of all gateways")
	case fsm.CodeInvalid:
		p = newProblem(http.StatusUnprocessableEntity, client.CodeInvalid, "the file is not a valid backup")
	case fsm.CodeConflict:
		p = newProblem(http.StatusConflict, client.CodeConflict, "the backup cannot be restored here")
	case fsm.CodeUnsupported:
		p = newProblem(http.StatusNotImplemented, client.CodeUnsupported, "the backup comes from a later release; upgrade the gateways")
	default:
		return refusal(err, false)
	}
	p.Errors = []client.FieldError{{Location: "body", Message: refused.Message}}
	return p
}
