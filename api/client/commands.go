package client

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
)

// The outcomes of a command.
const (
	OutcomeDispatched   = "dispatched"    // the broker took it, and the device is subscribed
	OutcomeAccepted     = "accepted"      // the broker took it and does not tell more
	OutcomeNoSubscriber = "no_subscriber" // the broker took it, and the device is not subscribed
	OutcomeOffline      = "offline"       // the broker took it, and the device is not connected
	OutcomeRetained     = "retained"      // the broker keeps it until the device subscribes
	OutcomeRejected     = "rejected"      // it was not taken, so sending it again is safe
	OutcomeUnknown      = "unknown"       // it may or may not have been taken
	OutcomePlanned      = "planned"       // in a dry run: it would be sent
)

// CommandReply is a device's answer to a command. One of its fields is set.
type CommandReply struct {
	Payload       *string `json:"payload,omitempty" doc:"The payload, if it is UTF-8"`
	PayloadBase64 *string `json:"payload_base64,omitempty" doc:"Any other payload, in standard base64"`
}

// Bytes returns the payload in either form.
func (r *CommandReply) Bytes() ([]byte, error) {
	switch {
	case r.PayloadBase64 != nil:
		return base64.StdEncoding.DecodeString(*r.PayloadBase64)
	case r.Payload != nil:
		return []byte(*r.Payload), nil
	}
	return nil, nil
}

// CommandBatch is a command to many devices: those whose records match Prefix and Cluster, or those of a list.
type CommandBatch struct {
	Command Command `json:"command"`
	Prefix  string  `json:"prefix,omitempty"`
	Cluster string  `json:"cluster,omitempty"`
	Rate    uint32  `json:"rate,omitempty"` // commands per second; 0: as fast as the brokers take them
}

// BatchDevice is one line of a list. Each field that is set replaces that of the batch. The commands of a key that is
// listed more than once are sent in order.
type BatchDevice struct {
	Key           string  `json:"key"`
	ID            string  `json:"id,omitempty"`
	Payload       *string `json:"payload,omitempty"`
	PayloadBase64 *string `json:"payload_base64,omitempty"`
	Retain        *bool   `json:"retain,omitempty"`
	Subtopic      string  `json:"subtopic,omitempty"`
}

// BatchEvent is one line of the answer to a batch: first Start, then a Result for each command, then Summary.
type BatchEvent struct {
	Start   *BatchStart   `json:"start,omitempty"`
	Result  *BatchResult  `json:"result,omitempty"`
	Summary *BatchSummary `json:"summary,omitempty"`
}

// BatchStart says that a batch is valid.
type BatchStart struct {
	Commands int  `json:"commands" doc:"Records that change during the batch may make it more or fewer"`
	DryRun   bool `json:"dry_run,omitempty" doc:"The request was only a dry run"`
}

// BatchResult is the outcome of one command of a batch.
type BatchResult struct {
	Key  string `json:"key" doc:"Device key"`
	Line int    `json:"line,omitempty" doc:"Line of the request, for a listed device"`
	CommandResult
}

// BatchSummary counts the results of a batch.
type BatchSummary struct {
	Commands int            `json:"commands" doc:"Number of commands"`
	Outcomes map[string]int `json:"outcomes" doc:"Number of commands by outcome"`
	Repeated int            `json:"repeated,omitempty" doc:"Commands whose id had been used before"`
	Replies  int            `json:"replies,omitempty" doc:"Commands that got a reply"`
	Stopped  string         `json:"stopped,omitempty" doc:"Why it ended early. Commands without a result were not sent"`
}

// maxEventBytes holds a result with the largest reply, even if JSON escapes every byte of it.
const maxEventBytes = 2 << 20

// SendCommands sends a batch and yields its events. devices is nil unless the batch has a list; it is read to its end
// before anything is sent. There is no timeout but ctx. A batch that is not complete ends with an error, and leaving
// the loop stops the batch.
func (c *Client) SendCommands(
	ctx context.Context, b CommandBatch, devices iter.Seq2[BatchDevice, error],
) iter.Seq2[BatchEvent, error] {
	return c.streamBatch(ctx, nil, b, devices)
}

// PreviewCommands is a dry run of [Client.SendCommands]. Its outcomes are planned, offline and rejected.
func (c *Client) PreviewCommands(
	ctx context.Context, b CommandBatch, devices iter.Seq2[BatchDevice, error],
) iter.Seq2[BatchEvent, error] {
	return c.streamBatch(ctx, url.Values{"dry_run": {"true"}}, b, devices)
}

func (c *Client) streamBatch(
	ctx context.Context, query url.Values, b CommandBatch, devices iter.Seq2[BatchDevice, error],
) iter.Seq2[BatchEvent, error] {
	return func(yield func(BatchEvent, error) bool) {
		body, lines := io.Pipe()
		written := make(chan struct{})
		go func() {
			defer close(written)
			lines.CloseWithError(writeBatch(lines, b, devices))
		}()
		resp, err := c.send(ctx, request{
			method: http.MethodPost, path: "/v1/devices:command", query: query, stream: body, media: mediaLines,
		})
		body.Close()
		<-written
		if err == nil {
			defer resp.Body.Close()
			err = readBatchEvents(resp.Body, yield)
		}
		if err != nil {
			yield(BatchEvent{}, err)
		}
	}
}

func writeBatch(w io.Writer, b CommandBatch, devices iter.Seq2[BatchDevice, error]) error {
	buffer := bufio.NewWriterSize(w, 32<<10)
	enc := json.NewEncoder(buffer)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(b); err != nil {
		return err
	}
	if devices != nil {
		for d, err := range devices {
			if err == nil {
				err = enc.Encode(d)
			}
			if err != nil {
				return err
			}
		}
	}
	return buffer.Flush()
}

func readBatchEvents(body io.Reader, yield func(BatchEvent, error) bool) error {
	lines := bufio.NewScanner(body)
	lines.Buffer(make([]byte, 32<<10), maxEventBytes)
	for lines.Scan() {
		var e BatchEvent
		switch err := json.Unmarshal(lines.Bytes(), &e); {
		case err != nil:
			return fmt.Errorf("read outcomes: %w", errors.Join(lines.Err(), err))
		case !yield(e, nil):
			return nil
		case e.Summary != nil && e.Summary.Stopped != "":
			return errors.New("the batch stopped early: " + e.Summary.Stopped)
		case e.Summary != nil:
			return nil
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("read outcomes: %w", err)
	}
	return fmt.Errorf("read outcomes: %w", io.ErrUnexpectedEOF)
}
