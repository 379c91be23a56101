package client

// Policy says where unknown devices go.
type Policy struct {
	Policy  string `json:"policy" doc:"refuse, cluster, weighted, least_loaded or ask"`
	Cluster string `json:"cluster,omitempty" doc:"For policy or fallback cluster"`

	// For policy ask.
	URL       string `json:"url,omitempty" doc:"Of the registry that is asked, for policy ask only"`
	Fallback  string `json:"fallback,omitempty" doc:"If the registry does not answer, for policy ask only: later, refuse, cluster, weighted or least_loaded; later if missing"`
	TimeoutMS uint32 `json:"timeout_ms,omitempty" doc:"How long a device waits for the registry, 100 to 60000, but at most half of connect_timeout; 0 means 2000"`
	Version   uint64 `json:"version" doc:"For If-Match; shared with the settings"`
}

// PolicyPut replaces the policy for unknown devices.
type PolicyPut struct {
	Policy  string `json:"policy" doc:"refuse, cluster, weighted, least_loaded or ask"`
	Cluster string `json:"cluster,omitempty" doc:"Name of a cluster, for policy or fallback cluster only"`

	// For policy ask.
	URL       string `json:"url,omitempty" since:"2" doc:"Of the registry that is asked, for policy ask only"`
	Fallback  string `json:"fallback,omitempty" since:"2" doc:"If the registry does not answer, for policy ask only: later, refuse, cluster, weighted or least_loaded; later if missing"`
	TimeoutMS uint32 `json:"timeout_ms,omitempty" since:"2" doc:"How long a device waits for the registry, 100 to 60000, but at most half of connect_timeout; 0 means 2000"`
}

// Settings are the replicated settings that an operator may see.
type Settings struct {
	ClusterID string `json:"cluster_id" doc:"Of the installation"`
	Identity  string `json:"identity" doc:"Identity template: CONNECT to device key"`
	Version   uint64 `json:"version" doc:"For If-Match; shared with the policy"`

	Closing ClosingSettings `json:"closing" doc:"Bound of all closing of connections, but that by a gateway which drains or stops"`
	Expiry  ExpirySettings  `json:"expiry" doc:"When bindings of devices that are not seen any more go"`
	Topics  *TopicSettings  `json:"topics,omitempty" doc:"Where the messages of applications go"`

	Rebalance *RebalanceSettings `json:"rebalance,omitempty" doc:"How connections are spread over the gateways"`
}

// ClosingSettings bound how sessions are closed whose device was moved or blocked, and those that somebody asks to end.
type ClosingSettings struct {
	PerSecond uint32 `json:"per_second" doc:"Connections closed in a second on all gateways together"`
	Stopped   bool   `json:"stopped" doc:"Nothing is closed; what was ordered is kept"`
}

// ExpirySettings say when the binding of a device goes that no session confirms, and its record with it when an operator said nothing about the device.
type ExpirySettings struct {
	Days   uint32 `json:"days" doc:"Days without a connection after which a binding goes"`
	Never  bool   `json:"never" doc:"No binding ever goes by itself"`
	PerDay uint32 `json:"per_day" doc:"Bindings that go in one day at most"`
	Day    uint32 `json:"day" doc:"The replicated day; it advances at most once in 24 hours, whatever a clock says"`
}

// SettingsPatch changes settings.
type SettingsPatch struct {
	Identity *string `json:"identity,omitempty" doc:"New identity template"`
	Force    bool    `json:"force,omitempty" doc:"Change it although devices are recorded under keys of the old one"`

	Closing *ClosingPatch `json:"closing,omitempty" doc:"What of the closing changes"`
	Expiry  *ExpiryPatch  `json:"expiry,omitempty" doc:"What of the expiry changes"`

	DeviceTopics *[]string    `json:"device_topics,omitempty" doc:"Templates with {key}; empty: the default"`
	OtherTopics  *OtherTopics `json:"other_topics,omitempty" doc:"For messages of applications that name no device"`

	Rebalance *RebalanceSettings `json:"rebalance,omitempty" doc:"How connections are spread over the gateways"`
}

// ClosingPatch changes ClosingSettings; what is left out stays.
type ClosingPatch struct {
	PerSecond *uint32 `json:"per_second,omitempty" doc:"1 to 1000000; 0: the default, 100"`
	Stopped   *bool   `json:"stopped,omitempty" doc:"true stops all closing, false lets it go on"`
}

// ExpiryPatch changes ExpirySettings; what is left out stays.
type ExpiryPatch struct {
	Days   *uint32 `json:"days,omitempty" doc:"1 to 10000; 0: the default, 30"`
	Never  *bool   `json:"never,omitempty" doc:"true: no binding ever goes by itself, false: they go"`
	PerDay *uint32 `json:"per_day,omitempty" doc:"1 to 1073741824; 0: the default, 100000"`
}
