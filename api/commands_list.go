package api

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// commandBatch is one request to send a command to many devices. It holds none of them: each pass reads them anew,
// from the stored request or from the tables.
type commandBatch struct {
	client.CommandBatch
	api     *API
	body    *spool
	dryRun  bool
	id      string // begins the IDs of commands without one
	filter  fsm.DeviceFilter
	total   int
	checked bool
}

func (b *commandBatch) isListed() bool { return b.Prefix == "" && b.Cluster == "" }

// describeSelection returns the subject of the audit line.
func (b *commandBatch) describeSelection() string {
	if b.isListed() {
		return "list"
	}
	return fmt.Sprintf("cluster=%s prefix=%s", b.Cluster, b.Prefix)
}

// checkRequest reads the whole request and counts its commands.
func (b *commandBatch) checkRequest(ctx context.Context) *problem {
	p := b.eachLine(func(line int, text []byte) (more bool, p *problem) {
		if line > 1 {
			return false, unprocessable("line", "must not list devices, because prefix or cluster selects them")
		}
		if p := decodeStrict(bytes.TrimPrefix(text, byteOrderMark), &b.CommandBatch, "line"); p != nil {
			return false, p
		}
		if b.filter, p = b.api.filter(&FilterParams{Prefix: b.Prefix, Cluster: b.Cluster}); p != nil {
			return false, unprocessable("line.cluster", "no such cluster")
		}
		common := b.Command
		if b.isListed() && common.Payload == nil && common.PayloadBase64 == nil {
			common.Payload = new("") // each line has its own
		}
		return !b.isListed(), checkBatchCommand(&common, "line.command")
	})
	if p == nil {
		p = b.eachCommand(ctx, func(batchCommand) bool { b.total++; return true })
	}
	if p == nil && b.total == 0 && b.isListed() {
		return unprocessable("body", "selects no devices: give prefix or cluster, or list the devices in further lines")
	}
	b.checked = true
	return p
}

// checkBatchCommand refuses a command that no cluster would take. No schema has checked it.
func checkBatchCommand(c *client.Command, location string) *problem {
	if len(c.ID) > 128 || strings.ContainsFunc(c.ID, unicode.IsControl) {
		return unprocessable(location+".id", "must be at most 128 bytes of printable text")
	}
	_, p := parseCommand(c, &fsm.ChannelSpec{MaxBytes: maxBody}, location)
	return p
}

// eachCommand makes one pass over the devices, until ctx ends or yield returns false.
func (b *commandBatch) eachCommand(ctx context.Context, yield func(batchCommand) bool) *problem {
	number := 0
	if b.isListed() {
		return b.eachLine(func(line int, text []byte) (bool, *problem) {
			if line == 1 {
				return true, nil
			}
			c, p := b.parseDevice(text)
			number++
			c.line, c.number = line, number
			return p == nil && ctx.Err() == nil && yield(c), p
		})
	}
	for after := fsm.DeviceKey(""); ctx.Err() == nil; {
		var page []fsm.Device
		page, after = b.api.tables.Devices(after, exportPage, b.filter)
		for i := range page {
			if number++; !yield(batchCommand{Command: b.Command, key: page[i].Key, number: number}) {
				return nil
			}
		}
		if after == "" {
			break
		}
	}
	return nil
}

// parseDevice reads a line of the list. The second pass skips the costly checks.
func (b *commandBatch) parseDevice(text []byte) (c batchCommand, p *problem) {
	var d client.BatchDevice
	if !b.checked || json.Unmarshal(text, &d) != nil {
		if p = decodeStrict(text, &d, "line"); p != nil {
			return c, p
		}
	}
	c = batchCommand{Command: b.Command, key: fsm.DeviceKey(d.Key)}
	c.ID, c.Subtopic, c.Retain = cmp.Or(d.ID, c.ID), cmp.Or(d.Subtopic, c.Subtopic), *cmp.Or(d.Retain, &b.Command.Retain)
	own := client.Command{ID: d.ID, Subtopic: d.Subtopic, Payload: d.Payload, PayloadBase64: d.PayloadBase64}
	if cmp.Or(d.Payload, d.PayloadBase64) != nil {
		c.Payload, c.PayloadBase64 = d.Payload, d.PayloadBase64
	} else if cmp.Or(c.Payload, c.PayloadBase64) != nil {
		own.Payload = new("") // the payload of the batch was checked once
	}
	switch {
	case b.checked:
		return c, nil
	case !c.key.Valid():
		return c, unprocessable("line.key", "must be 1 to 256 bytes of UTF-8")
	}
	return c, checkBatchCommand(&own, "line")
}

// eachLine reads the first line of the request, and all others that are not blank.
func (b *commandBatch) eachLine(read func(line int, text []byte) (more bool, p *problem)) *problem {
	lines, line := bufio.NewScanner(b.body.newReader()), 1
	lines.Buffer(make([]byte, 32<<10), maxCommandBody)
	for ; lines.Scan(); line++ {
		text := bytes.TrimSpace(lines.Bytes())
		if len(text) == 0 && line > 1 {
			continue
		}
		if more, p := read(line, text); p != nil {
			return atLine(p, line)
		} else if !more {
			return nil
		}
	}
	switch err := lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return atLine(tooLarge("line", maxCommandBody), line)
	case err != nil:
		return storageProblem(err)
	}
	return nil
}
