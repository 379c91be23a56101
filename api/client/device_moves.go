package client

import "time"

// DeviceMoves is what moves have done to one device.
type DeviceMoves struct {
	Items      []DeviceMove `json:"items" nullable:"false" doc:"The newest first"`
	Incomplete string       `json:"incomplete,omitempty" doc:"Which other moves may have moved the device, and why that is not known"`
}

// DeviceMove is a move, a rebalance or a revert that gave a device another home.
type DeviceMove struct {
	Move     uint32    `json:"move" doc:"Number of the move"`
	Kind     string    `json:"kind" enum:"move,rebalance,revert" doc:"Kind of the move"`
	From     string    `json:"from" doc:"Name of the cluster"`
	FromNode string    `json:"from_node,omitempty" doc:"Missing if the device had no node"`
	To       string    `json:"to" doc:"Name of the cluster"`
	ToNode   string    `json:"to_node,omitempty" doc:"Missing until the device has connected there"`
	By       string    `json:"by,omitempty" doc:"Name of the token that started it"`
	Started  time.Time `json:"started,omitzero" doc:"When it was started; the device may have had its turn later. Missing if that is no longer known"`
}
