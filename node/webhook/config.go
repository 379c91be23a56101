package webhook

import (
	"errors"
	"fmt"
	"net/url"
	"time"
)

// Config says where events go.
type Config struct {
	// `https://` or `http://` address of the receiver. Without it, nothing is sent. Needs `takeover` and
	// `connection_log_bytes`.
	//
	// `turnout.device.online` comes again when the device changes its node or gateway, and with a new `time` after
	// faults. The `reason` of `turnout.device.offline` is a cause of `turnout_session_ends_total`, or `gateway_lost`.
	// `subject` is absent if the device's name is blank or has control characters; `data.device` always has it. One
	// `Webhook-Id` always has the same body. If an upgrade changes the URL, the new receiver gets `online` for each
	// kept connection.
	//
	// Three events concern a gateway, which `data.gateway` and `data.gateway_name` name. `turnout.gateway.lost` comes
	// within about 10 s after it crashed or was cut off; `devices` counts its devices, and `offline` follows for those
	// that do not return. `turnout.gateway.back` says that it was only cut off, and `online` follows for each of its
	// devices. `turnout.gateway.reset` has `before` and a `reason`: `crash` when it starts again, `gateway_lost` after
	// a loss with unknown connections, or `events_dropped`. If several gateways crash at once, `lost` has no `devices`;
	// then come `online` for every connected device and `reset` for every gateway.
	URL string `yaml:"url"`
	// File with the signing key, one line of at least 16 bytes.
	SecretFile string `yaml:"secret_file"`
	// CAs of the receiver's certificate, PEM. If unset, the system's CAs apply.
	CAFile string `yaml:"ca_file"`
	// Maximum events per request, 1 to 5000.
	BatchSize int `yaml:"batch_size"`
	// How long events are collected, `100ms` to `1m`.
	BatchInterval time.Duration `yaml:"batch_interval"`
	// Maximum queued events, about 250 bytes each. Beyond that, the oldest are dropped.
	//
	// A reconnect storm or a lost gateway may cause more events; a working receiver loses none unless it falls behind
	// by twice the gateway's connections. A gateway that stops saves its waiting events in `data_dir` and sends them
	// after the restart; another gateway reports its devices that do not return.
	Buffer int `yaml:"buffer"`
	// How long a device may be without a connection before it is offline, `1s` to `1h`.
	//
	// An offline event also waits until every gateway has confirmed that the device did not return, or is declared
	// lost. It waits while its gateway reaches less than half of the gateways (not counting those that shut down
	// gracefully), and during any hand-over until the old process has ended. If the new process crashes in a hand-over,
	// its devices that do not return go offline; if the old one does, the receiver gets `online` for the kept
	// connections, and `reset`.
	OfflineAfter time.Duration `yaml:"offline_after"`
	// Decode a `whsec_` secret and stop after status 410, as [Standard Webhooks](docs/tasks/webhook.md) describes.
	//
	// With `true`, `Content-Type` has no `charset=UTF-8`, and after status 410 the gateway raises the alarm and keeps
	// the events until SIGHUP, a restart or a new secret. With `false`, it retries after 410 and signs with the text of
	// a `whsec_` secret, of which `turnout config check` warns. Any other secret is always used as text, so give it to
	// a library as raw bytes. `test/webhook/sdk_test.go` has a receiver made of the official Go SDKs.
	Standard bool `yaml:"standard"`
}

// DefaultConfig sends nothing.
func DefaultConfig() Config {
	return Config{BatchSize: 500, BatchInterval: time.Second, Buffer: 200_000, OfflineAfter: 10 * time.Second}
}

// Validate checks the values, but reads no files. Errors name the key and its bound.
func (c *Config) Validate() error {
	var errs []error
	wrong := func(bad bool, format string, args ...any) {
		if bad {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	if c.URL != "" {
		u, err := url.Parse(c.URL)
		wrong(err != nil || u.Host == "" || u.User != nil || u.Fragment != "" || u.Scheme != "https" && u.Scheme != "http",
			"webhook.url: must be https://host/path or http://host/path, without user and password")
		wrong(c.SecretFile == "", "webhook.secret_file: must name the file with the key of the signatures")
	}
	wrong(c.BatchSize < 1 || c.BatchSize > 5000, "webhook.batch_size: must be 1 to 5000 events")
	wrong(c.BatchInterval < 100*time.Millisecond || c.BatchInterval > time.Minute, "webhook.batch_interval: must be 100ms to 1m")
	wrong(c.Buffer < c.BatchSize || c.Buffer > 10_000_000, "webhook.buffer: must be webhook.batch_size to 10000000 events")
	wrong(c.OfflineAfter < time.Second || c.OfflineAfter > time.Hour, "webhook.offline_after: must be 1s to 1h")
	return errors.Join(errs...)
}

// CheckFiles reads the files that the configuration names, as New does.
func CheckFiles(c Config) error { return newSender(c).Reload() }

// Warnings returns what is probably a mistake in the files that the configuration names.
func Warnings(c Config) []string { return newSender(c).Warnings() }
