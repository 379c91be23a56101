package client

import (
	"context"
	"net/http"
	"time"
)

// DeviceLimits bound what each single device may send. A field that a rule leaves out comes from the device's cluster.
type DeviceLimits struct {
	ConnectsPerMinute uint32 `json:"connects_per_minute,omitempty" yaml:"connects_per_minute" doc:"Connects of one device at each gateway, up to 1000000; 0 or left out: no limit"`
	MessagesPerSecond uint32 `json:"messages_per_second,omitempty" yaml:"messages_per_second" doc:"Messages from one connection, up to 1000000; 0 or left out: no limit"`
	BytesPerSecond    uint32 `json:"bytes_per_second,omitempty" yaml:"bytes_per_second" doc:"Bytes from one connection, up to 1 GiB; 0 or left out: no limit"`
	BurstSeconds      uint32 `json:"burst_seconds,omitempty" yaml:"burst_seconds" doc:"Seconds of each rate that a quiet device may spend at once, up to 3600; 0 or left out: 120"`
	Mode              string `json:"mode,omitempty" yaml:"mode" doc:"slow (the default): the device has to wait. report: it is only listed. off: the limits do not apply"`
}

// Offender is a device that was above one limit in the last 15 minutes, or a client ID that two devices fight over.
type Offender struct {
	Key       string    `json:"key" doc:"Device key"`
	ClientID  string    `json:"client_id" doc:"MQTT client identifier"`
	Cluster   string    `json:"cluster,omitempty" doc:"Missing if the device was refused before it was routed"`
	Limit     string    `json:"limit" doc:"connects, messages or bytes; loop: reconnects under a shared rate; client_id: a fight"`
	Action    string    `json:"action" doc:"What the gateway did: slowed, refused or reported. Each has its own item"`
	Count     uint64    `json:"count" doc:"Connects, messages or bytes that this happened to; recent takeovers in a fight"`
	Seconds   int       `json:"seconds" doc:"Seconds in which the device was above the limit; decides the rank"`
	Addresses []string  `json:"addresses" nullable:"false" doc:"Up to four IP addresses of the device"`
	First     time.Time `json:"first" doc:"When it first happened"`
	Last      time.Time `json:"last" doc:"When it last happened"`
}

// OffenderList has the worst devices first. Each gateway remembers at most 1,000.
type OffenderList struct {
	Items []Offender `json:"items" nullable:"false"`
	Total int        `json:"total" doc:"Length of the list without the parameter limit"`
	Coverage
}

// Offenders lists the devices above their limits. cluster may be empty for all, and limit 0 for the default.
func (c *Client) Offenders(ctx context.Context, cluster string, limit int) (OffenderList, error) {
	query := filters(map[string]string{"cluster": cluster}, 0, limit)
	return call[OffenderList](ctx, c, request{method: http.MethodGet, path: "/v1/devices:offenders", query: query}, 0)
}
