package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// topicFlags say where the messages of applications go.
type topicFlags struct {
	device []string
	other  string
}

func (k *topicFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.StringSliceVar(&k.device, "device-topics", nil,
		"`TEMPLATES` that find the device key in a topic, separated by commas; "+
			"default stands for devices/{key}/# and the command topics")
	f.StringVar(&k.other, "other-topics", "",
		"`POLICY` for messages of applications that name no device: refuse, all or cluster:NAME")
}

// layOver writes the flags that were given into a patch.
func (k *topicFlags) layOver(patch *client.SettingsPatch, changed func(string) bool) error {
	if changed("device-topics") {
		templates := []string{}
		for _, text := range k.device {
			if text = strings.TrimSpace(text); text != "" && (text != "default" || len(k.device) > 1) {
				templates = append(templates, text)
			}
		}
		patch.DeviceTopics = &templates
	}
	if changed("other-topics") {
		policy, cluster, _ := strings.Cut(k.other, ":")
		if k.other != "refuse" && k.other != "all" && (policy != "cluster" || cluster == "") {
			return usageError("--other-topics must be refuse, all or cluster:NAME")
		}
		patch.OtherTopics = &client.OtherTopics{Policy: policy, Cluster: cluster}
	}
	return nil
}

// topicFields returns nothing for a gateway of an older release.
func topicFields(s *client.TopicSettings) []field {
	if s == nil {
		return nil
	}
	templates := strings.Join(s.DeviceTopics, ", ")
	if s.Default {
		templates += " (default)"
	}
	other := strings.TrimSuffix(s.OtherTopics.Policy+":"+s.OtherTopics.Cluster, ":")
	return []field{{"device topics", templates}, {"other topics", other}}
}
