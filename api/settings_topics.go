package api

import (
	"cmp"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

const refuseOtherTopics = "refuse"

func topicsJSON(topo *fsm.Topology) *client.TopicSettings {
	other := topo.Settings.OtherTopics
	out := &client.TopicSettings{
		Default:     len(topo.Settings.DeviceTopics) == 0,
		OtherTopics: client.OtherTopics{Policy: cmp.Or(other.Kind, refuseOtherTopics), Cluster: string(other.Cluster)},
	}
	for _, template := range topo.DeviceTopics() {
		out.DeviceTopics = append(out.DeviceTopics, string(template))
	}
	return out
}

func copyTopics(cmd *fsm.PutSettings, patch *client.SettingsPatch) {
	if patch.DeviceTopics != nil {
		cmd.DeviceTopics = &fsm.DeviceTopicsChange{}
		for _, template := range *patch.DeviceTopics {
			cmd.DeviceTopics.Templates = append(cmd.DeviceTopics.Templates, fsm.TopicTemplate(template))
		}
	}
	if other := patch.OtherTopics; other != nil {
		cmd.OtherTopics = &fsm.OtherTopics{Cluster: fsm.ClusterName(other.Cluster)}
		if other.Policy != refuseOtherTopics {
			cmd.OtherTopics.Kind = other.Policy
		}
	}
}
