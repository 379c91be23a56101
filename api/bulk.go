package api

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"mime"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/devicelist"
	"github.com/turnout-mqtt/turnout/fsm"
)

// Bounds of an import. A batch is one command: all of its lines or none.
const (
	maxLine       = 8 << 10 // bytes, newline included
	maxBatchLines = 1000
	maxBatchBytes = 256 << 10
)

const ndjson = "application/x-ndjson"

// byteOrderMark is what some editors and shells put in front of a file in UTF-8.
var byteOrderMark = []byte("\ufeff")

// Import and export lie beside /v1/devices/, not below it: there, every name is a device key.
func (a *API) registerBulk() {
	in := op("import-devices", http.MethodPost, "/v1/devices:import",
		"Import devices from lines of JSON, CSV or a workbook; fields that a line leaves out stay as they are; "+
			"if a line is wrong, nothing is written; no connection is closed")
	in.Description = importDescription
	in.RequestBody = &huma.RequestBody{
		Required:    true,
		Description: "Lines of {key, cluster, pin, pin_strict, blocked, blocked_until}, each at most 8 KiB; batches have up to 1000 lines and 256 KiB",
		Content: map[string]*huma.MediaType{
			ndjson:    {Schema: &huma.Schema{Type: huma.TypeString}},
			xlsxMedia: {Schema: &huma.Schema{Type: huma.TypeString, Format: "binary"}},
			fileMedia: {Schema: &huma.Schema{Type: huma.TypeString, Format: "binary"}},
			csvMedia:  {Schema: &huma.Schema{Type: huma.TypeString}},
		},
	}
	register(a, RoleOperate, in, a.importDevices)

	remove := op("remove-devices", http.MethodPost, "/v1/devices:remove",
		"Delete the records of many devices, in batches; keys without a record are counted and left out; no connection is closed")
	remove.RequestBody = &huma.RequestBody{
		Required:    true,
		Description: "Lines of {key}, each at most 8 KiB; other fields of an export are read past",
		Content:     map[string]*huma.MediaType{ndjson: {Schema: &huma.Schema{Type: huma.TypeString}}},
	}
	register(a, RoleOperate, remove, a.removeDevices)

	out := read("export-devices", "/v1/devices:export", "Export devices as lines of JSON that an import takes; records that change meanwhile may be seen before or after")
	out.Responses = responses(ndjson, "Lines of {key, cluster, pin, pin_strict, blocked, blocked_until}")
	register(a, RoleRead, out, a.exportDevices)
}

type importInput struct {
	WriteParams
	DryRun       bool   `query:"dry_run" doc:"true: change nothing, and count what the import would do"`
	Force        bool   `query:"force" doc:"Has no effect, because no finding blocks an import"`
	Encoding     string `query:"encoding" doc:"Encoding of a CSV list, such as windows-1252; found by itself where it is certain"`
	Separator    string `query:"separator" doc:"Separator of a CSV list; found by itself"`
	KeyColumn    string `query:"key_column" doc:"Column with the device keys; unknown columns are then ignored"`
	Cluster      string `query:"cluster" doc:"Cluster of the rows that name none"`
	Sheet        string `query:"sheet" doc:"Sheet of a workbook that has several"`
	SkipRejected bool   `query:"skip_rejected" doc:"true: write the other rows although some are rejected"`
	Stream       bool   `query:"stream" doc:"true: write lines of JSON as they arrive, up to the first bad batch"`
	rawRequest
}

func (a *API) importDevices(ctx context.Context, in *importInput) (*answer[client.ImportResult], error) {
	media, parameters, err := mime.ParseMediaType(in.request.Header.Get("Content-Type"))
	if err != nil || media != ndjson && media != csvMedia && media != xlsxMedia && media != fileMedia {
		return nil, fieldProblem(http.StatusUnsupportedMediaType, client.CodeMediaType, "header.Content-Type",
			"must be "+ndjson+" or "+csvMedia+", or "+fileMedia+" for a list in any other format")
	}
	wait, p := in.timeout()
	if p != nil {
		return nil, p
	}
	im := importer{api: a, writer: in.writer, dry: in.DryRun, skipRejected: in.SkipRejected, stream: in.Stream}
	detect := media != ndjson || in.KeyColumn != "" || in.Cluster != "" || in.Sheet != ""
	if in.Stream && (detect || in.SkipRejected) {
		return nil, unprocessable("query.stream", "cannot be combined with CSV, key_column, cluster or skip_rejected")
	}
	if detect {
		im.csv = &devicelist.Options{
			Encoding: in.Encoding, Charset: parameters["charset"],
			KeyColumn: in.KeyColumn, Cluster: in.Cluster, Sheet: in.Sheet,
		}
		if im.csv.Separator, err = devicelist.ParseSeparator(in.Separator); err != nil {
			drain(in.writer, in.request.Body)
			return nil, unprocessable("query.separator", err.Error())
		}
	}
	return a.finishBulk(ctx, &im, in.request.Body, wait)
}

// drain takes some more of a body that is not wanted: a sender that is still writing would lose the answer to a reset connection.
func drain(w http.ResponseWriter, body io.Reader) {
	setReadDeadline(w, deadline(2*time.Second))
	_, _ = io.CopyN(io.Discard, body, 4<<20)
	setWriteDeadline(w, deadline(writeTimeout))
}

// importer checks a list, gathers its lines into batches and proposes them one after the other.
type importer struct {
	api    *API
	writer http.ResponseWriter
	result client.ImportResult
	memory *uploadMemory

	csv          *devicelist.Options // nil for NDJSON
	dry          bool                // count what would change, and write nothing
	remove       bool                // delete the records instead of writing them
	skipRejected bool                // write the other lines if some are wrong
	stream       bool                // write the lines as they arrive, unchecked

	leftOut lineSet // by the check
	created int     // records that the check found to be new

	streamed *listAssessment // only with stream, which has no check

	line    int // number of the line read last
	changes []fsm.DeviceChange
	numbers []int // line of each change
	bytes   int
}

// lineVisitor gets a line that is not empty. A problem ends the pass.
type lineVisitor func(line int, text []byte) *problem

// lineSource makes one pass over a list.
type lineSource func(lineVisitor) *problem

// importBody checks the whole body, and then writes it.
func (im *importer) importBody(ctx context.Context, body io.Reader) *problem {
	if im.stream && !im.dry {
		setReadDeadline(im.writer, deadline(bodyTimeout))
		im.streamed = new(im.api.beginList(false))
		p := im.writeLines(ctx, func(visit lineVisitor) *problem { return im.scanLines(body, visit) })
		im.result.Assessment = im.streamed.finishList(ctx)
		return p
	}
	stored, p := im.api.spoolBody(im.writer, body)
	if p != nil {
		return p
	}
	defer stored.close()
	im.memory = im.api.openUpload()
	defer im.memory.release()
	// Another gateway may have acknowledged a new cluster a moment ago.
	if im.api.catchUp(ctx) != nil {
		return newProblem(http.StatusServiceUnavailable, client.CodeNoLeader,
			"the list cannot be checked without a leader; nothing was written").with("Retry-After", "1")
	}
	lines := func(visit lineVisitor) *problem { return im.scanLines(stored.newReader(), visit) }
	if im.csv != nil {
		if lines, p = im.openCSV(stored.newReader()); p != nil {
			return cmp.Or(im.memory.refusal, p)
		}
	}
	if p := im.checkList(ctx, lines); p != nil || im.dry {
		return p
	}
	return im.writeLines(ctx, lines)
}

// writeLines commits batches until the end of the list or the first problem.
func (im *importer) writeLines(ctx context.Context, lines lineSource) *problem {
	p := lines(func(line int, text []byte) *problem {
		if im.leftOut.has(line) {
			return nil
		}
		if len(im.changes) == maxBatchLines || im.bytes+len(text) > maxBatchBytes {
			// Another batch follows, so the local tables need not show this one yet.
			if p := im.flush(ctx, line-1, im.api.opts.Proposer.ProposeAhead); p != nil {
				return p
			}
		}
		change, p := parseLine(text)
		if p != nil {
			im.result.Line = line
			return p
		}
		im.changes, im.numbers, im.bytes = append(im.changes, change), append(im.numbers, line), im.bytes+len(text)
		return nil
	})
	if p != nil {
		return p
	}
	return im.flush(ctx, im.line, im.api.opts.Proposer.Propose)
}

// scanLines visits the lines of a body. Only a body that ended in order has a last line.
func (im *importer) scanLines(body io.Reader, visit lineVisitor) *problem {
	in := bufio.NewReaderSize(body, maxLine)
	for im.line = 0; ; {
		text, err := in.ReadSlice('\n')
		if len(text) > 0 {
			im.line++
		}
		if err != nil && !errors.Is(err, io.EOF) {
			im.result.Line = im.line
			if errors.Is(err, bufio.ErrBufferFull) {
				return tooLarge("line", maxLine)
			}
			return readProblem(err, "body", 0)
		}
		if im.line == 1 {
			text = bytes.TrimPrefix(text, byteOrderMark)
		}
		if text = bytes.TrimSpace(text); len(text) > 0 {
			if p := visit(im.line, text); p != nil {
				return p
			}
		}
		if err != nil {
			return nil
		}
	}
}

func parseLine(text []byte) (fsm.DeviceChange, *problem) {
	d, ok := devicelist.ParseExported(text)
	if !ok {
		if p := decodeStrict(text, &d, "line"); p != nil {
			return fsm.DeviceChange{}, p
		}
	}
	change := fsm.DeviceChange{
		Key: fsm.DeviceKey(d.Key), Cluster: (*fsm.ClusterName)(d.Cluster), Pin: (*fsm.NodeName)(d.Pin), PinStrict: d.PinStrict, Blocked: d.Blocked,
	}
	if !d.BlockedUntil.IsZero() {
		if year := d.BlockedUntil.Year(); d.Blocked == nil || !*d.Blocked || year < 2000 || year > 2100 {
			return change, unprocessable("line.blocked_until", "needs blocked to be true, and a year from 2000 to 2100")
		}
		change.BlockedUntil = fsm.UnixTime(d.BlockedUntil.Unix())
	}
	if !change.Key.Valid() {
		return change, unprocessable("line.key", "must be 1 to 256 bytes of UTF-8")
	}
	return change, nil
}

// flush commits the batch; through is the line up to which everything is committed then.
func (im *importer) flush(ctx context.Context, through int, propose proposal) *problem {
	if len(im.changes) > 0 {
		// The whole body may have been read, and then the deadline would cancel ctx while the cluster decides.
		setReadDeadline(im.writer, time.Time{})
		ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
		defer cancel()
		if im.streamed != nil {
			im.streamed.addChanges(im.api.tables.NewDraft(), im.changes)
		}
		write := im.put
		if im.remove {
			write = im.delete
		}
		res, err := write(ctx, propose)
		if err != nil {
			return im.refused(err)
		}
		im.result.Index = max(im.result.Index, res.Index)
	}
	im.result.LastCommittedLine = through
	im.changes, im.numbers, im.bytes = im.changes[:0], im.numbers[:0], 0
	if im.stream {
		setReadDeadline(im.writer, deadline(bodyTimeout))
	}
	return nil
}

// proposal is a method of [Proposer].
type proposal func(context.Context, fsm.Command) (fsm.Result, error)

// do proposes a command, and makes an error of a refusal.
func (f proposal) do(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	res, err := f(ctx, cmd)
	if err == nil {
		err = res.Err()
	}
	return res, err
}

func (im *importer) put(ctx context.Context, propose proposal) (fsm.Result, error) {
	res, err := propose.do(ctx, im.api.recorded(ctx, &fsm.PutDevices{Changes: im.changes}, true))
	if err == nil {
		im.result.Accepted += len(im.changes)
	}
	return res, err
}

// refused finds the line that a refusal of the batch is about.
func (im *importer) refused(err error) *problem {
	p := lineRefusal(err)
	if e, ok := errors.AsType[*fsm.Error](err); ok && len(p.Errors) > 0 && e.Item >= 0 && e.Item < len(im.numbers) {
		im.result.Line = im.numbers[e.Item]
	}
	return p
}

// lineRefusal is a refusal of the tables that names a field of a line.
func lineRefusal(err error) *problem {
	p := refusal(err, false)
	if e, ok := errors.AsType[*fsm.Error](err); ok && len(p.Errors) > 0 {
		p.Errors[0].Location = "line"
		if e.Field != "" {
			p.Errors[0].Location += "." + e.Field
		}
	}
	return p
}
