package main

import (
	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// newcomerFlags say what is recorded of the devices of a broker cluster.
type newcomerFlags struct {
	sticky           bool
	sharing          string
	most, newDevices uint32
	capacity         uint32
}

func (k *newcomerFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.BoolVar(&k.sticky, "sticky", true, "record the node of each device, so that the device returns to it; use --sticky=false for brokers that share all sessions")
	choiceFlag(c, &k.sharing, "sharing", "",
		"whether the nodes share messages and sessions; by default they do if a management API lists them; "+
			"see turnout help application-routing",
		"shared", "separate", "default")
	f.Uint32Var(&k.capacity, "capacity", 0, "`NUMBER` of devices that the brokers can serve; an alarm is raised at 80 %, and nothing is refused; 0 means --max-devices")
	f.Uint32Var(&k.most, "max-devices", 0, "maximum `NUMBER` of recorded devices; further devices are served but not recorded; 0 means no limit")
	f.Uint32Var(&k.newDevices, "new-devices-per-second", 0, "maximum `NUMBER` of new devices that all gateways together record per second; further devices are served but not recorded; 0 means no limit")
}

// layOver writes the flags that were given into a spec.
func (k *newcomerFlags) layOver(spec *client.ClusterSpec, changed func(string) bool) {
	if changed("sticky") {
		spec.Sticky = &k.sticky
	}
	if changed("sharing") {
		if spec.Sharing = k.sharing; k.sharing == "default" {
			spec.Sharing = ""
		}
	}
	if changed("capacity") {
		spec.Capacity = k.capacity
	}
	if changed("max-devices") {
		spec.MaxDevices = k.most
	}
	if changed("new-devices-per-second") {
		spec.NewDevicesPerSecond = k.newDevices
	}
}

// newcomerFields shows the settings that differ from the defaults.
func newcomerFields(s client.ClusterSpec) (fields []field) {
	if s.Sticky != nil && !*s.Sticky {
		fields = append(fields, field{"sticky", "no"})
	}
	fields = append(fields, field{"sharing", s.Sharing})
	if s.Capacity > 0 {
		fields = append(fields, field{"capacity", number(s.Capacity)})
	}
	if s.MaxDevices > 0 {
		fields = append(fields, field{"max devices", number(s.MaxDevices)})
	}
	if s.NewDevicesPerSecond > 0 {
		fields = append(fields, field{"new devices per second", number(s.NewDevicesPerSecond)})
	}
	return fields
}
