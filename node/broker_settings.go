package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// fileBrokerSettings, in the data directory, has the BrokerSettings that this gateway applied last.
const fileBrokerSettings = "broker-settings.json"

// BrokerSettings are settings for the cluster of Options.Brokers. A start applies a field only if it is set and differs
// from the value that this gateway applied last, so a restart undoes nothing that operators have changed.
type BrokerSettings struct {
	// ChannelCredential is "env:NAME" or "file:/path". A cluster without a channel gets an MQTT channel with it.
	ChannelCredential string `json:"channel_credential,omitempty"`
	// CarrySessions turns carrying on. False changes nothing, because turning it off can lose messages.
	CarrySessions bool `json:"carry_sessions,omitempty"`
}

// applyTo writes the fields that differ from last into a cluster's spec.
func (s BrokerSettings) applyTo(spec *fsm.ClusterSpec, last BrokerSettings) {
	if s.ChannelCredential != last.ChannelCredential {
		spec.Channel.Credential = s.ChannelCredential
		if spec.Channel.Kind == "" {
			spec.Channel.Kind = fsm.ChannelMQTT
		}
	}
	if s.CarrySessions && !last.CarrySessions {
		spec.CarrySessions = true
	}
}

// checkCredential reads the credential, unless operators have replaced it in the cluster, which may be nil.
func (s BrokerSettings) checkCredential(c *fsm.Cluster) error {
	if s.ChannelCredential == "" || c == nil || c.Spec.Channel.Credential != s.ChannelCredential {
		return nil
	}
	_, err := driver.ReadCredential(s.ChannelCredential)
	return err
}

// loadSettings reads the settings that were applied last. They fill the fields that this start leaves out.
func (b *brokerList) loadSettings() error {
	text, err := durable.ReadFile(b.settingsFile(), maxConfigBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, &b.appliedSettings)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", b.settingsFile(), err)
	}
	if b.settings.ChannelCredential == "" {
		b.settings.ChannelCredential = b.appliedSettings.ChannelCredential
	}
	b.settings.CarrySessions = b.settings.CarrySessions || b.appliedSettings.CarrySessions
	return nil
}

func (b *brokerList) saveSettings() error {
	if b.settings == b.appliedSettings {
		return nil
	}
	text, err := json.Marshal(b.settings)
	if err != nil {
		return err
	}
	return durable.WriteFile(b.settingsFile(), text)
}

func (b *brokerList) settingsFile() string {
	return filepath.Join(filepath.Dir(b.file), fileBrokerSettings)
}
