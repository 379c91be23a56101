package emqx

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"

	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// ClientMountpoint implements driver.MountpointReader. EMQX has filled in the placeholders.
func (d restAPI) ClientMountpoint(ctx context.Context, clientID string) (string, error) {
	body, _, err := d.requestClient(ctx, http.MethodGet, clientID, "")
	if err != nil {
		return "", err
	}
	return parseMountpoint(body)
}

// ListenerMountpoints implements driver.MountpointReader.
func (d restAPI) ListenerMountpoints(ctx context.Context) (byPort map[string]string, err error) {
	err = driver.TryURLs(ctx, d.spec.ManagementURLs, func(_ int, raw string) (err error) {
		byPort, err = d.readListeners(ctx, raw)
		return err
	})
	return byPort, err
}

func (d restAPI) readListeners(ctx context.Context, raw string) (map[string]string, error) {
	var listeners []struct {
		ID     string `json:"id"`
		Bind   string `json:"bind"`
		Enable bool   `json:"enable"`
	}
	a, err := d.sendRequest(ctx, raw, http.MethodGet, "/listeners", nil)
	if err = cmp.Or(err, a.Decode(&listeners)); err != nil {
		return nil, err
	}
	byPort := map[string]string{}
	for _, l := range listeners {
		if !l.Enable {
			continue
		}
		a, err := d.sendRequest(ctx, raw, http.MethodGet, "/listeners/"+url.PathEscape(l.ID), nil)
		if err = cmp.Or(err, a.Err()); err != nil {
			return nil, err
		}
		port := l.Bind[strings.LastIndex(l.Bind, ":")+1:]
		if byPort[port], err = parseMountpoint(a.Body); err != nil {
			return nil, err
		}
	}
	if len(byPort) == 0 { // a node that still loads its configuration
		return nil, driver.BadAnswer("the answer has no listener")
	}
	return byPort, nil
}

// parseMountpoint reads the description of a client or a listener. null means none, but a missing field proves nothing.
func parseMountpoint(body []byte) (mountpoint string, err error) {
	var reply struct {
		Mountpoint json.RawMessage `json:"mountpoint"`
	}
	if json.Unmarshal(body, &reply) != nil || json.Unmarshal(reply.Mountpoint, &mountpoint) != nil {
		return "", driver.BadAnswer("the answer does not name the mountpoint")
	}
	return mountpoint, nil
}

// unmountFilter returns a listed filter as the client wrote it. In a shared subscription the mountpoint follows the
// group. ok is false if the filter lacks the mountpoint, because the client subscribed through another listener.
func unmountFilter(filter, mountpoint string) (_ string, ok bool) {
	inner := filter
	if rest, shared := strings.CutPrefix(filter, "$share/"); shared {
		_, inner, _ = strings.Cut(rest, "/")
	} else {
		inner = strings.TrimPrefix(filter, "$queue/")
	}
	own, ok := strings.CutPrefix(inner, mountpoint)
	return strings.TrimSuffix(filter, inner) + own, ok && own != ""
}
