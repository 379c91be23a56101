package api

import (
	"bufio"
	"context"
	"encoding/json"
	"net/http"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// exportPage is how many records are read from the tables at once.
const exportPage = 1000

func (a *API) exportDevices(_ context.Context, in *FilterParams) (*stream, error) {
	f, p := a.filter(in)
	if p != nil {
		return nil, p
	}
	return &stream{Body: func(ctx huma.Context) {
		_, w := humachi.Unwrap(ctx)
		ctx.SetHeader("Content-Type", ndjson)
		ctx.SetStatus(http.StatusOK)
		if err := a.export(ctx.Context(), w, f); err != nil {
			panic(http.ErrAbortHandler) // the status is out: only a broken connection tells that the export is not whole
		}
	}}, nil
}

// export writes all devices that match. The receiver has bodyTimeout for each page.
func (a *API) export(ctx context.Context, w http.ResponseWriter, f fsm.DeviceFilter) error {
	buf := bufio.NewWriterSize(w, 64<<10)
	enc := json.NewEncoder(buf)
	enc.SetEscapeHTML(false)
	var after fsm.DeviceKey
	var line exportLine
	for {
		setWriteDeadline(w, deadline(bodyTimeout))
		page, next := a.tables.Devices(after, exportPage, f)
		topo := a.tables.Topology()
		for i := range page {
			line.set(topo, &page[i])
			if err := enc.Encode(&line.DeviceLine); err != nil {
				return err
			}
		}
		if next == "" {
			return buf.Flush()
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		after = next
	}
}

// exportLine is the line of a device, with the values that it points to. One serves for all lines of an export, which so leaves little to the garbage
// collector: that would come the more often the more devices there are, and have the more to go through each time.
type exportLine struct {
	client.DeviceLine
	cluster, pin    string
	strict, blocked bool
}

// set fills in what an operator can say of a device. A pin whose node is gone is no pin any more.
func (l *exportLine) set(topo *fsm.Topology, d *fsm.Device) {
	l.cluster, l.strict, l.blocked = "", d.PinStrict, d.Blocked
	l.DeviceLine = client.DeviceLine{Key: string(d.Key), Cluster: &l.cluster, Blocked: &l.blocked, BlockedUntil: findBlockEnd(d)}
	c := topo.ClusterByID(d.Cluster)
	if c == nil {
		return
	}
	l.cluster = string(c.Name)
	if n, ok := c.Node(d.Pin); ok {
		l.pin = string(n.Name)
		l.Pin, l.PinStrict = &l.pin, &l.strict
	}
}
