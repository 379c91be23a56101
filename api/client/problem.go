package client

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"time"
)

// Codes of problems that the API itself makes. Those of the replicated tables come through unchanged: invalid, not_found, conflict,
// in_use, unsupported, no_leader, unknown, timeout.
const (
	// 400: invalid JSON, or a duplicate key in it. Correct the body.
	CodeBadRequest = "bad_request"
	// 422: a field breaks a rule, or a query parameter has no value (`?dry_run` instead of `?dry_run=true`). `errors[]`
	// names the field and the rule.
	CodeInvalid = "invalid"
	// 401: no token, or one that this gateway does not know. Check `TURNOUT_TOKEN_FILE`; the log of the gateway names a
	// tokens file that it cannot use.
	CodeUnauthorized = "unauthorized"
	// 403: the token's role is too low. The message names the required role.
	CodeForbidden = "forbidden"
	// 404: no such path, device, cluster, node or gateway.
	CodeNotFound = "not_found"
	// 405: the path does not have this method.
	CodeMethodNotAllowed = "method_not_allowed"
	// 408: the body did not arrive in time.
	CodeRequestTimeout = "request_timeout"
	// 412 with `If-Match` or `If-None-Match`, otherwise 409: the record has changed, or already exists. Read it,
	// decide, and write again.
	CodeConflict = "conflict"
	// 409: still in use: a cluster that devices, rules or the policy refer to, a gateway that runs, or an identity
	// template with recorded devices. The message says what uses it. With an `assessment`, a
	// [finding](docs/tasks/findings.md) blocks the change: follow its remedy, or add `?force=true`.
	CodeInUse = "in_use"
	// 409: a [routing rule](docs/tasks/rules.md) could never apply, or is a likely mistake. Change it or the order, or
	// add `?force=true`.
	CodeRuleHidden = "rule_hidden"
	// 413: the body is too large.
	CodeTooLarge = "too_large"
	// 415: the `Content-Type` or `Content-Encoding` is not accepted.
	CodeMediaType = "media_type"
	// 421: Host does not belong to a loopback address.
	CodeMisdirected = "misdirected"
	// 500: the gateway failed unexpectedly. See its log.
	CodeInternal = "internal"
	// 501: a gateway of an older release does not know this feature. [Upgrade it](docs/tasks/upgrades.md).
	CodeUnsupported = "unsupported"
	// 409: closing connections is switched off; no connection was ended. Use `turnout settings set --resume-closing`.
	CodeClosingStopped = "closing_stopped"
	// 409: only the leader can restore a backup. Ask the gateway that the message names.
	CodeNotLeader = "not_leader"
	// 503: nothing was written. Try again after `Retry-After`.
	CodeNoLeader = "no_leader"
	// 503: nothing was written, because the leader's disk is full. See the alarm in `turnout status`.
	CodeDiskFull = "disk_full"
	// 503: nothing was written, because the disk below `data_dir` does not work. See the alarm in `turnout status`.
	CodeDiskFailed = "disk_failed"
	// 503: the gateway that holds the connection, or that should drain, does not answer; nothing was done. Use
	// `turnout gateway list`.
	CodeUnreachable = "unreachable"
	// 503: too many requests, large requests (8 MiB of JSON in all) or imports at once; nothing was done. Try again
	// after `Retry-After`.
	CodeOverloaded = "overloaded"
	// 504: the write may or may not take effect. Read the record before you write again.
	CodeUnknown = "unknown"
	// 504: written, but the asked gateway has not applied it yet.
	CodeTimeout = "timeout"
)

// Problem is an error answer (RFC 9457, application/problem+json). It never repeats a value that was sent.
type Problem struct {
	Type   string        `json:"type" doc:"Identifies the kind of problem" example:"urn:turnout:problem:not_found"`
	Title  string        `json:"title" doc:"Text of the HTTP status"`
	Status int           `json:"status" doc:"HTTP status"`
	Detail string        `json:"detail" doc:"What went wrong, for people"`
	Code   string        `json:"code" doc:"Stable code, for programs"`
	Errors []FieldError  `json:"errors,omitempty" doc:"What is wrong with which part of the request"`
	Import *ImportResult `json:"import,omitempty" doc:"How far an import came before it stopped"`
	// Assessment comes with CodeInUse if a finding blocks the change.
	Assessment *Assessment `json:"assessment,omitempty" doc:"Why the change was refused; force=true overrides that"`
	// RequestID also stands in the gateway's audit line.
	RequestID string `json:"request_id,omitempty" doc:"As in the header X-Request-Id and the audit log"`
	// RetryAfter is taken from the header of the same name, 0 without it.
	RetryAfter time.Duration `json:"-"`
}

// FieldError names one wrong part of a request.
type FieldError struct {
	Location string `json:"location" doc:"Such as body.channel.kind, path.key, query.limit or header.If-Match"`
	Message  string `json:"message" doc:"Explanation for people"`
}

// Error implements error in one line: status, what happened, and each wrong field.
func (p *Problem) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d %s: %s", p.Status, p.Code, p.Detail)
	for _, e := range p.Errors {
		fmt.Fprintf(&b, "; %s: %s", e.Location, e.Message)
	}
	if i := p.Import; i != nil {
		if i.Line > 0 {
			fmt.Fprintf(&b, "; stopped at line %d", i.Line)
		}
		fmt.Fprintf(&b, "; last committed line %d", i.LastCommittedLine)
	}
	return b.String()
}

// HashToken returns the form in which a bearer token stands in a tokens file: SHA-256 in lower-case hexadecimal. Tokens must be long
// and random (32 bytes from the system's generator): a fast hash does not protect a word that can be guessed.
func HashToken(token string) string {
	sum := sha256.Sum256([]byte(token))
	return hex.EncodeToString(sum[:])
}
