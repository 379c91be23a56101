package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// DeviceQuery chooses devices for a listing or an export. The zero value chooses all.
type DeviceQuery struct {
	Prefix   string
	Contains string // anywhere in the key
	Cluster  string
	Node     string // pinned or bound to it; needs Cluster
	Blocked  *bool
	Limit    int    // of one page, 0 for the gateway's default
	Cursor   string // of the page to begin with

	// These two are for listings, whose pages then have a total.
	Order     string // asc or desc, by key
	Connected bool
}

func (q DeviceQuery) values() url.Values {
	v := filters(map[string]string{"prefix": q.Prefix, "contains": q.Contains, "cluster": q.Cluster, "node": q.Node, "cursor": q.Cursor}, 0, q.Limit)
	if q.Blocked != nil {
		v.Set("blocked", strconv.FormatBool(*q.Blocked))
	}
	if q.Order != "" {
		v.Set("order", q.Order)
	}
	return addFlags(v, map[string]bool{"connected": q.Connected})
}

// DevicePage returns one page of devices.
func (c *Client) DevicePage(ctx context.Context, q DeviceQuery) (DevicePage, error) {
	return read[DevicePage](ctx, c, "/v1/devices", nil, q.values())
}

// Devices iterates over all devices that match, page by page. It ends after the first error.
func (c *Client) Devices(ctx context.Context, q DeviceQuery) iter.Seq2[Device, error] {
	return func(yield func(Device, error) bool) {
		for {
			page, err := c.DevicePage(ctx, q)
			if err != nil {
				yield(Device{}, err)
				return
			}
			for _, d := range page.Items {
				if !yield(d, nil) {
					return
				}
			}
			if page.NextCursor == "" {
				return
			}
			if page.NextCursor == q.Cursor {
				yield(Device{}, errors.New("list devices: the cursor does not move"))
				return
			}
			q.Cursor = page.NextCursor
		}
	}
}

// Device returns the record of one device.
func (c *Client) Device(ctx context.Context, key string) (Device, error) {
	return read[Device](ctx, c, "/v1/devices", []string{key}, nil)
}

// PutDevice replaces the operator's whole word on a device.
func (c *Client) PutDevice(ctx context.Context, key string, d DevicePut, w WriteOptions) (WriteResult, error) {
	return c.write(ctx, http.MethodPut, "/v1/devices", []string{key}, d, w)
}

// PatchDevice changes parts of a device record.
func (c *Client) PatchDevice(ctx context.Context, key string, d DevicePatch, w WriteOptions) (WriteResult, error) {
	return c.write(ctx, http.MethodPatch, "/v1/devices", []string{key}, d, w)
}

// DeleteDevice deletes the record of a device. The device itself may come back and be placed anew.
func (c *Client) DeleteDevice(ctx context.Context, key string, w WriteOptions) (WriteResult, error) {
	return c.write(ctx, http.MethodDelete, "/v1/devices", []string{key}, nil, w)
}

// SendCommand sends a command to a device and returns what is known to have happened to it.
func (c *Client) SendCommand(ctx context.Context, key string, cmd Command) (CommandResult, error) {
	wait, _ := time.ParseDuration(cmd.WaitReply) // the gateway refuses a wrong one
	return call[CommandResult](ctx, c, request{method: http.MethodPost, path: "/v1/devices", segments: []string{key, "commands"}, body: cmd}, max(wait, 0))
}

// ImportDevices writes NDJSON lines (DeviceLine) into the tables, and none of them if one is wrong.
// It has no timeout but ctx. When the import stops before its end the error
// is a *Problem whose Import says how far it came; the same is returned as the result.
func (c *Client) ImportDevices(ctx context.Context, lines io.Reader, w WriteOptions) (ImportResult, error) {
	return c.bulk(ctx, "/v1/devices:import", lines, w.query())
}

// ImportOptions say what an import does about wrong lines. They exclude each other.
type ImportOptions struct {
	SkipRejected bool // write the other lines, and list the wrong ones in the result
	Stream       bool // write batches as they arrive, up to the first one with a wrong line
}

// ImportDevicesWith is [Client.ImportDevices] with options.
func (c *Client) ImportDevicesWith(
	ctx context.Context, lines io.Reader, o ImportOptions, w WriteOptions,
) (ImportResult, error) {
	query := addFlags(w.query(), map[string]bool{"skip_rejected": o.SkipRejected, "stream": o.Stream})
	return c.bulk(ctx, "/v1/devices:import", lines, query)
}

// PreviewImport counts what [Client.ImportDevices] would do with the lines, and changes nothing. Lines that would stop the import are rejected, and the
// preview goes on: ImportDevices fails if Rejected is not 0.
func (c *Client) PreviewImport(ctx context.Context, lines io.Reader) (ImportResult, error) {
	return c.bulk(ctx, "/v1/devices:import", lines, url.Values{"dry_run": {"true"}, "skip_rejected": {"true"}})
}

// RemoveDevices deletes the records of many devices. It takes lines as ImportDevices does, of which only the keys count.
func (c *Client) RemoveDevices(ctx context.Context, lines io.Reader, w WriteOptions) (ImportResult, error) {
	return c.bulk(ctx, "/v1/devices:remove", lines, w.query())
}

// PreviewRemove counts what [Client.RemoveDevices] would delete, and deletes nothing.
func (c *Client) PreviewRemove(ctx context.Context, lines io.Reader) (ImportResult, error) {
	return c.bulk(ctx, "/v1/devices:remove", lines, url.Values{"dry_run": {"true"}})
}

func (c *Client) bulk(ctx context.Context, path string, lines io.Reader, query url.Values) (ImportResult, error) {
	out, err := callUnbounded[ImportResult](ctx, c, request{method: http.MethodPost, path: path, query: query, stream: lines, media: mediaLines})
	if p, ok := errors.AsType[*Problem](err); ok && p.Import != nil {
		return *p.Import, err
	}
	return out, err
}

// maxLineBytes bounds one line of an export; a device line is under 2 KiB.
const maxLineBytes = 64 << 10

// ExportDevices streams all devices that match. It has no timeout but ctx, and it ends after the first error. A stream that the gateway
// broke off ends with an error, never as if it were complete.
func (c *Client) ExportDevices(ctx context.Context, q DeviceQuery) iter.Seq2[DeviceLine, error] {
	return func(yield func(DeviceLine, error) bool) {
		resp, err := c.send(ctx, request{method: http.MethodGet, path: "/v1/devices:export", query: c.consistency(q.values())})
		if err != nil {
			yield(DeviceLine{}, err)
			return
		}
		defer resp.Body.Close()
		lines := bufio.NewScanner(resp.Body)
		lines.Buffer(make([]byte, 0, 4096), maxLineBytes)
		for lines.Scan() {
			var d DeviceLine
			if err := json.Unmarshal(lines.Bytes(), &d); err != nil {
				yield(DeviceLine{}, fmt.Errorf("decode export: %w", err))
				return
			}
			if !yield(d, nil) {
				return
			}
		}
		if err := lines.Err(); err != nil {
			yield(DeviceLine{}, fmt.Errorf("read export: %w", err))
		}
	}
}
