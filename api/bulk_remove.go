package api

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

type removeInput struct {
	WriteParams
	DryRun bool `query:"dry_run" doc:"true: delete nothing, and count what would be deleted"`
	Force  bool `query:"force" doc:"Has no effect, because no finding blocks a removal"`
	rawRequest
}

func (a *API) removeDevices(ctx context.Context, in *removeInput) (*answer[client.ImportResult], error) {
	if p := checkMediaType(in.request, ndjson); p != nil {
		return nil, p
	}
	wait, p := in.timeout()
	if p != nil {
		return nil, p
	}
	return a.finishBulk(ctx, &importer{api: a, writer: in.writer, dry: in.DryRun, remove: true}, in.request.Body, wait)
}

// finishBulk runs an import or a removal to its end or its first problem, and makes the answer.
func (a *API) finishBulk(
	ctx context.Context, im *importer, body io.Reader, wait time.Duration,
) (*answer[client.ImportResult], error) {
	slots := a.batches
	if im.csv != nil {
		slots = a.lists
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	default:
		drain(im.writer, body)
		return nil, tooManyImports()
	}
	setWriteDeadline(im.writer, time.Time{}) // a long list takes minutes
	p := im.importBody(ctx, body)
	info := infoFrom(ctx)
	info.lines, info.index = im.result.Accepted, im.result.Index
	if im.dry {
		info.outcome = "dry_run"
	}
	if p != nil {
		shown, cancel := context.WithTimeout(ctx, time.Second)
		_ = a.tables.WaitIndex(shown, im.result.Index) // so that whoever looks now finds what was written
		cancel()
		drain(im.writer, body)
		p.Import = &im.result
		return nil, p
	}
	im.result.Created = im.created
	setReadDeadline(im.writer, time.Time{})
	setWriteDeadline(im.writer, deadline(wait+writeTimeout))
	if wait > 0 && im.result.Index > 0 {
		im.result.Lagging = a.lagging(ctx, im.result.Index, wait)
	}
	return list(im.result.Index, im.result), nil
}

// delete removes the records of the batch. A command is refused whole when one key has no record, so such keys are taken out and counted.
func (im *importer) delete(ctx context.Context, propose proposal) (fsm.Result, error) {
	keys := make([]fsm.DeviceKey, len(im.changes))
	for i := range im.changes {
		keys[i] = im.changes[i].Key
	}
	slices.Sort(keys)
	for len(keys) > 0 {
		res, err := propose.do(ctx, im.api.recorded(ctx, &fsm.RemoveDevices{Keys: keys}, true))
		var refused *fsm.Error
		if errors.As(err, &refused) && refused.Code == fsm.CodeNotFound && refused.Item >= 0 && refused.Item < len(keys) {
			im.result.Missing++
			keys = slices.Delete(keys, refused.Item, refused.Item+1)
			// The tables of this gateway have reached the refusal by now, so they know the others that are missing.
			keys = slices.DeleteFunc(keys, func(k fsm.DeviceKey) bool {
				_, known := im.api.tables.Device(k)
				if !known {
					im.result.Missing++
				}
				return !known
			})
			continue
		}
		if err == nil {
			im.result.Accepted += len(keys)
		}
		return res, err
	}
	return fsm.Result{}, nil
}
