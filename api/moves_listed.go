package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func (a *API) registerListedMove() {
	o := op("start-listed-move", http.MethodPost, "/v1/moves:listed", "Start a move of the devices in a list, which may be longer than that of start-move")
	o.RequestBody = &huma.RequestBody{
		Required:    true,
		Description: "The first line is the body of start-move without keys. Each further line is {key}, at most 8 KiB; other fields of an export are read past",
		Content:     map[string]*huma.MediaType{ndjson: {Schema: &huma.Schema{Type: huma.TypeString}}},
	}
	register(a, RoleOperate, o, a.startListedMove)
}

type listedMoveInput struct {
	MoveParams
	rawRequest
}

func (a *API) startListedMove(ctx context.Context, in *listedMoveInput) (*answer[client.MoveResult], error) {
	if p := checkMediaType(in.request, ndjson); p != nil {
		return nil, p
	}
	select {
	case a.lists <- struct{}{}:
		defer func() { <-a.lists }()
	default:
		return nil, newProblem(http.StatusServiceUnavailable, client.CodeOverloaded, "too many lists at once; nothing was moved").with("Retry-After", "5")
	}
	held := a.openUpload()
	defer held.release()
	spec, p := readMove(in.writer, in.request.Body, held)
	if p != nil {
		drain(in.writer, in.request.Body)
		return nil, p
	}
	infoFrom(ctx).lines = len(spec.Keys)
	setReadDeadline(in.writer, time.Time{})
	setWriteDeadline(in.writer, time.Time{}) // a long list takes many commands; the client has a timeout of its own
	out, err := a.beginMove(ctx, spec, in.MoveParams)
	setWriteDeadline(in.writer, deadline(writeTimeout))
	return out, err
}

// readMove reads a move and the keys of its devices.
func readMove(w http.ResponseWriter, body io.Reader, held *uploadMemory) (spec client.MoveSpec, p *problem) {
	in := bufio.NewReaderSize(body, maxLine)
	for line := 1; ; line++ {
		if line%maxBatchLines == 1 {
			setReadDeadline(w, deadline(bodyTimeout))
		}
		text, err := in.ReadSlice('\n')
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			return spec, atLine(tooLarge("line", maxLine), line)
		case err != nil && !errors.Is(err, io.EOF):
			return spec, readProblem(err, "body", 0)
		}
		text = bytes.TrimSpace(text)
		switch {
		case line == 1:
			if p := moveLine(bytes.TrimPrefix(text, byteOrderMark), &spec); p != nil {
				return spec, atLine(p, line)
			}
		case len(text) > 0:
			d, p := parseLine(text)
			if p != nil {
				return spec, atLine(p, line)
			}
			if !held.reserve(int64(movedKeyBytes + len(d.Key))) {
				return spec, held.refusal
			}
			if len(spec.Keys) == fsm.MaxMoveKeys {
				return spec, unprocessable("body", fmt.Sprintf("has more than %d devices; select them by cluster, prefix or pattern, or move them in several parts", fsm.MaxMoveKeys))
			}
			spec.Keys = append(spec.Keys, string(d.Key))
		}
		if err != nil {
			if len(spec.Keys) == 0 {
				return spec, unprocessable("body", "has no devices: each line behind the first one names one")
			}
			return spec, nil
		}
	}
}

// moveLine reads the first line. No schema has checked it.
func moveLine(text []byte, spec *client.MoveSpec) *problem {
	if p := decodeStrict(text, spec, "line"); p != nil {
		return p
	}
	var given struct {
		Rate    *uint32  `json:"rate"`
		Percent *float64 `json:"percent"`
	}
	if err := json.Unmarshal(text, &given); err != nil {
		return unprocessable("line", "must be a move")
	}
	_, closes := fsm.ParseCloseMode(spec.Close)
	switch {
	case given.Rate != nil && *given.Rate == 0:
		return unprocessable("line.rate", "must be at least 1")
	case given.Percent != nil && *given.Percent == 0:
		return unprocessable("line.percent", "must be above 0")
	case len(spec.Keys) > 0:
		return unprocessable("line.keys", "must be missing: the devices are in the lines that follow")
	case !closes:
		return unprocessable("line.close", "must be next_connect, close or disconnect")
	case spec.Kind != "" && spec.Kind != "move":
		return unprocessable("line.kind", "must be move: a rebalance takes no list")
	}
	return nil
}

// atLine says which line of the body is wrong.
func atLine(p *problem, line int) *problem {
	p.Import = &client.ImportResult{Line: line}
	return p
}
