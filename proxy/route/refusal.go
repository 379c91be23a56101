package route

// Refusal is the reason why a CONNECT is not routed, as metrics and the API show it. What the device is told is decided in package proxy, refusal.go.
type Refusal string

// The reasons. The empty Refusal means that the CONNECT is routed.
const (
	Routed Refusal = ""
	// An operator blocked the device. Use `turnout device unblock`.
	Blocked Refusal = "blocked"
	// A [routing rule](docs/tasks/rules.md) refuses the device. `turnout device route` names the rule.
	RuleRefuses Refusal = "rule"
	// No record names a cluster for the device, and the [policy](docs/tasks/devices.md#unknown-devices) refuses unknown devices. Use
	// `turnout device assign`.
	UnknownDevice Refusal = "unknown_device"
	// The cluster of the device was removed, or there is none for new devices. Use `turnout device route` and
	// `turnout policy show`.
	NoCluster Refusal = "no_cluster"
	// The cluster has no node with an address. Use `turnout cluster node list` and `turnout device pin`.
	NoNode Refusal = "no_node"
	// The device is strictly pinned to a node that has left the cluster or has no address. Use
	// `turnout cluster node list` and `turnout device pin`.
	PinGone Refusal = "pin_gone"
	// The gateway has not caught up with the others since its start, or is [detached](docs/tasks/gateways.md#detached-gateways). Wait;
	// see [alarms](docs/reference/health.md#alarms) if it stays so.
	NotReady Refusal = "not_ready"
	// The device is unknown, and its key would be longer than 256 bytes. Use a shorter client identifier, or another
	// [identity](docs/tasks/devices.md).
	KeyTooLong Refusal = "key_too_long"

	// Your [registry](docs/tasks/registry.md) refuses the device, and the cause has its text. Change the device's entry
	// there.
	RegistryRefused Refusal = "registry_refused"
	// Your registry refuses the device for now, and the cause has its text.
	RegistryLater Refusal = "registry_later"
	// The device is unknown, and the registry did not say where it belongs. Follow the cause; see
	// [TurnoutRegistry](docs/alerts.md#turnoutregistry).
	RegistryFailed Refusal = "registry_failed"
)

// Refusals lists all reasons.
func Refusals() []Refusal {
	return []Refusal{Blocked, RuleRefuses, UnknownDevice, NoCluster, NoNode, PinGone, NotReady, KeyTooLong, RegistryRefused, RegistryLater, RegistryFailed}
}
