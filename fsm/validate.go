package fsm

import (
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"
)

func invalid(field, format string, args ...any) error {
	return NewError(CodeInvalid, field, format, args...)
}

// Validate implements Command.
func (c *Init) Validate() error {
	s := &c.Settings
	if !validText(s.ClusterID, 64) {
		return invalid("cluster_id", "must be 1 to 64 bytes")
	}
	if len(s.Secret) < 16 || len(s.Secret) > 64 {
		return invalid("secret", "must be 16 to 64 bytes")
	}
	if !validText(s.Identity, 256) {
		return invalid("identity", "must be 1 to 256 bytes")
	}
	if err := checkClosePerSecond(s.Closing.PerSecond); err != nil {
		return err
	}
	if !s.Rebalance.IsZero() {
		return invalid("rebalance", "can be set once the gateways run")
	}
	if s.Expiry != (ExpirySettings{}) {
		return invalid("expiry", "is set when the installation knows it")
	}
	if len(s.DeviceTopics) > 0 || s.OtherTopics != (OtherTopics{}) {
		return invalid("device_topics", "can be set once the gateways run")
	}
	if s.Unknown.features() > FeaturesFirst {
		return invalid("unknown.policy", "must be %q, %q or %q at first; others can be set once the gateways run", PolicyRefuse, PolicyCluster, PolicyWeighted)
	}
	return s.Unknown.validate()
}

func checkClosePerSecond(rate uint32) error {
	if rate > MaxRate {
		return invalid("closing.per_second", "must be 0 to %d", MaxRate)
	}
	return nil
}

// Validate implements Command.
func (c *PutCluster) Validate() error {
	if err := checkCluster(c.Name); err != nil {
		return err
	}
	return c.Spec.Validate()
}

// Validate implements Command.
func (c *RemoveCluster) Validate() error { return checkCluster(c.Name) }

// Validate implements Command.
func (c *UpdateNodes) Validate() error {
	if err := checkCluster(c.Cluster); err != nil {
		return err
	}
	if len(c.Upsert)+len(c.Remove) > 2*MaxClusterNodes {
		return invalid("nodes", "at most %d in one change", 2*MaxClusterNodes)
	}
	for i, n := range c.Upsert {
		if !validText(string(n.Name), MaxNameBytes) {
			return invalid(fmt.Sprintf("nodes[%d].name", i), "must be 1 to %d bytes of printable UTF-8", MaxNameBytes)
		}
		if n.Address != "" {
			if err := checkHostPort(n.Address); err != nil {
				return invalid(fmt.Sprintf("nodes[%d].address", i), "%v", err)
			}
		}
		if n.State < NodeUp || n.State > NodeEvacuating {
			return invalid(fmt.Sprintf("nodes[%d].state", i), "is not a known state")
		}
	}
	for i, name := range c.Remove {
		if !validText(string(name), MaxNameBytes) {
			return invalid(fmt.Sprintf("remove[%d]", i), "must be 1 to %d bytes of printable UTF-8", MaxNameBytes)
		}
	}
	return nil
}

// Validate implements Command.
func (c *NoteDiscovery) Validate() error {
	if c.Trouble != "" && !validText(c.Trouble, MaxNameBytes) {
		return invalid("trouble", "must be at most %d bytes of printable UTF-8", MaxNameBytes)
	}
	return checkCluster(c.Cluster)
}

// Validate implements Command.
func (c *SetNode) Validate() error {
	if !validText(string(c.Node), MaxNameBytes) {
		return invalid("node", "must be 1 to %d bytes of printable UTF-8", MaxNameBytes)
	}
	if c.Close != nil {
		if err := c.Close.validate(); err != nil {
			return err
		}
		if !c.Draining && c.Close.Mode != CloseNextConnect {
			return invalid("close", "closes only sessions on a draining node")
		}
	}
	return checkCluster(c.Cluster)
}

// Validate implements Command.
func (c *PutDevices) Validate() error {
	if len(c.Changes) == 0 || len(c.Changes) > MaxBatch {
		return invalid("devices", "1 to %d in one batch", MaxBatch)
	}
	for i := range c.Changes {
		d := &c.Changes[i]
		if !d.Key.Valid() {
			return invalidKey(i)
		}
		if d.Cluster != nil && *d.Cluster != "" && !d.Cluster.Valid() {
			return &Error{Code: CodeInvalid, Field: "cluster", Item: i, Message: "is not the name of a cluster"}
		}
		if d.BlockedUntil != 0 && (d.Blocked == nil || !*d.Blocked) {
			return &Error{Code: CodeInvalid, Field: "blocked_until", Item: i, Message: "needs blocked to be true"}
		}
		if d.Pin != nil && *d.Pin != "" && !validText(string(*d.Pin), MaxNameBytes) {
			return &Error{Code: CodeInvalid, Field: "pin", Item: i, Message: "is not the name of a node"}
		}
	}
	if c.Close != nil {
		return c.Close.validate()
	}
	return nil
}

func (o *CloseOrder) validate() error {
	switch {
	case !o.Mode.Valid():
		return invalid("close.mode", "is not known")
	case o.PerSecond > MaxRate:
		return invalid("close.per_second", "must be 0 to %d", MaxRate)
	case o.Mode == CloseNextConnect && o.PerSecond != 0:
		return invalid("close.per_second", "mode %q closes nothing", CloseNextConnect)
	}
	return nil
}

// Validate implements Command.
func (c *RemoveDevices) Validate() error {
	return checkKeys(c.Keys)
}

func checkKeys(keys []DeviceKey) error {
	if len(keys) == 0 || len(keys) > MaxBatch {
		return invalid("keys", "1 to %d in one batch", MaxBatch)
	}
	for i, key := range keys {
		if !key.Valid() {
			return invalidKey(i)
		}
	}
	return nil
}

// Validate implements Command.
func (c *Bind) Validate() error {
	if len(c.Bindings) == 0 || len(c.Bindings) > MaxBatch {
		return invalid("bindings", "1 to %d in one batch", MaxBatch)
	}
	if n := len(c.Tenants); n != 0 && n != tenantBytes*len(c.Bindings) {
		return invalid("tenants", "must be empty or have %d bytes for each binding", tenantBytes)
	}
	for i := range c.Bindings {
		if !c.Bindings[i].Key.Valid() {
			return invalidKey(i)
		}
	}
	return nil
}

// Validate implements Command.
func (c *PutSettings) Validate() error {
	if c.Identity != nil && !validText(*c.Identity, 256) {
		return invalid("identity", "must be 1 to 256 bytes")
	}
	if err := c.Rebalance.validate(); err != nil {
		return err
	}
	if ch := c.Closing; ch != nil && ch.PerSecond != nil {
		if err := checkClosePerSecond(*ch.PerSecond); err != nil {
			return err
		}
	}
	if err := c.validateTopics(); err != nil {
		return err
	}
	if err := c.Expiry.validate(); err != nil {
		return err
	}
	if c.Unknown != nil {
		return c.Unknown.validate()
	}
	return nil
}

// Validate implements Command.
func (c *PutGateway) Validate() error {
	g := &c.Gateway
	switch {
	case !validText(string(g.ID), 64):
		return invalid("id", "must be 1 to 64 bytes")
	case !validText(g.Name, MaxNameBytes):
		return invalid("name", "must be 1 to %d bytes of printable UTF-8", MaxNameBytes)
	}
	optional := []struct{ field, text string }{{"zone", g.Zone}, {"api_address", g.APIAddress}, {"release", g.Release}}
	for _, o := range optional {
		if o.text != "" && !validText(o.text, MaxNameBytes) {
			return invalid(o.field, "must be at most %d bytes of printable UTF-8", MaxNameBytes)
		}
	}
	if err := checkHostPort(g.PeerAddress); err != nil {
		return invalid("peer_address", "%v", err)
	}
	return nil
}

// Validate implements Command.
func (c *RemoveGateway) Validate() error {
	if !validText(string(c.ID), 64) {
		return invalid("id", "must be 1 to 64 bytes")
	}
	return nil
}

func invalidKey(item int) error {
	return &Error{Code: CodeInvalid, Field: "key", Item: item, Message: fmt.Sprintf("must be 1 to %d bytes of UTF-8", MaxKeyBytes)}
}

func checkCluster(n ClusterName) error {
	if !n.Valid() {
		return invalid("name", "must be 1 to 63 of a-z, 0-9 and '-', not '-' at an end")
	}
	return nil
}

// validText reports whether s is 1 to most bytes of UTF-8 without control characters.
func validText(s string, most int) bool {
	return len(s) > 0 && len(s) <= most && utf8.ValidString(s) && strings.IndexFunc(s, func(r rune) bool { return r < 0x20 || r == 0x7f }) < 0
}

func checkURL(s string, schemes ...string) error {
	if len(s) > MaxURLBytes {
		return fmt.Errorf("must be at most %d bytes", MaxURLBytes)
	}
	u, err := url.Parse(s)
	if err != nil || !utf8.ValidString(s) {
		return fmt.Errorf("is not a URL")
	}
	known := false
	for _, scheme := range schemes {
		known = known || u.Scheme == scheme
	}
	switch {
	case !known:
		return fmt.Errorf("must begin with %s://", strings.Join(schemes, ":// or "))
	case u.User != nil:
		return fmt.Errorf("must not carry a user name or password; name a credential instead")
	case u.Hostname() == "":
		return fmt.Errorf("must name a host")
	case u.RawQuery != "" || u.Fragment != "":
		return fmt.Errorf("must not carry a query or a fragment")
	case u.Port() != "":
		return checkPort(u.Port())
	}
	return nil
}

func checkCredential(s string) error {
	if s != "" && !isReference(s) {
		return fmt.Errorf("must be a reference, env:NAME or file:/path, never the secret itself")
	}
	return nil
}

// isReference reports whether s says where every gateway finds something.
func isReference(s string) bool {
	return validText(s, 1024) && (strings.HasPrefix(s, "env:") && len(s) > 4 || strings.HasPrefix(s, "file:/"))
}

func checkHostPort(s string) error {
	host, port, err := net.SplitHostPort(s)
	if err != nil || !validText(host, MaxNameBytes) || strings.Contains(host, " ") {
		return fmt.Errorf("must be host:port")
	}
	return checkPort(port)
}

func checkPort(port string) error {
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || len(port) > 5 { // zeros in front would count for nothing
		return fmt.Errorf("port must be 1 to 65535")
	}
	return nil
}
