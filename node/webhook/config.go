package webhook

import (
	"errors"
	"fmt"
	"net/url"
	"time"
)

// Config says where events go.
type Config struct {
	URL string `yaml:"url"` // empty: none are sent
	// SecretFile holds the key of the signatures, in one line.
	SecretFile string `yaml:"secret_file"`
	// CAFile names the authorities of the receiver; empty: those of the system.
	CAFile string `yaml:"ca_file"`
	// BatchSize is the most events in one request, BatchInterval how long they are collected.
	BatchSize     int           `yaml:"batch_size"`
	BatchInterval time.Duration `yaml:"batch_interval"`
	// Buffer is how many events wait at most.
	Buffer int `yaml:"buffer"`
	// OfflineAfter is how long a device may be without a session before it is offline.
	OfflineAfter time.Duration `yaml:"offline_after"`
	// Standard decodes a whsec_ secret and ends the requests after status 410, as Standard Webhooks describes.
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
