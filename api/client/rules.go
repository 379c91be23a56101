package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Rule is a routing rule. Of all rules that match a device, the first one counts.
type Rule struct {
	Name    string    `json:"name,omitempty" yaml:"name" doc:"1 to 63 of a-z, 0-9 and -"`
	Match   RuleMatch `json:"match,omitzero" yaml:"match" doc:"Devices must have all of these values; left out: every device"`
	Action  string    `json:"action,omitempty" yaml:"action" enum:"cluster,refuse,continue" doc:"cluster (the default), refuse, or continue: no later rule applies, and the device stays in its recorded cluster or the policy chooses one"`
	Cluster string    `json:"cluster,omitempty" yaml:"cluster" doc:"Name of the broker cluster that the devices belong to"`
	Node    string    `json:"node,omitempty" yaml:"node" doc:"Name of a node of that cluster; while it is down, draining or gone, the others take its devices"`
	Version uint64    `json:"version,omitempty" yaml:"version" doc:"For If-Match; ignored in a request"`

	DeviceLimits DeviceLimits `json:"device_limits,omitzero" yaml:"device_limits" since:"4" doc:"Limits for each device that the rule matches; they override those of its cluster"`
}

// RuleMatch has the conditions of a rule. Texts are compared as they are; * stands for any text, and /.../ is a regular expression (RE2) for a part of the value.
type RuleMatch struct {
	ClientID      string `json:"client_id,omitempty" yaml:"client_id" doc:"Client identifier"`
	Username      string `json:"username,omitempty" yaml:"username" doc:"MQTT user name"`
	Key           string `json:"key,omitempty" yaml:"key" doc:"Device key"`
	CertificateCN string `json:"certificate_cn,omitempty" yaml:"certificate_cn" doc:"Common name of the client certificate"`
	ServerName    string `json:"server_name,omitempty" yaml:"server_name" doc:"Server name that the device asks for in its TLS handshake (SNI), in lower case"`
	Listener      string `json:"listener,omitempty" yaml:"listener" doc:"Name of the listener"`
	Source        string `json:"source,omitempty" yaml:"source" doc:"Network or address that the device connects from" example:"10.20.0.0/16"`
	Protocol      string `json:"protocol,omitempty" yaml:"protocol" enum:"3.1,3.1.1,5.0" doc:"Version of MQTT"`
}

// RuleList has the rules in their order.
type RuleList struct {
	Items   []Rule `json:"items" nullable:"false"`
	Version uint64 `json:"version,omitempty" doc:"Version of the list, for If-Match; ignored in a request"`
}

// HiddenRule can never apply.
type HiddenRule struct {
	Name string `json:"name" doc:"Name of the rule"`
	By   string `json:"by" doc:"The earlier rule that matches every device that this one matches"`
}

// RulesResult is the answer to a change of the whole list.
type RulesResult struct {
	WriteResult
	Changes *RuleChanges `json:"changes,omitempty" doc:"With dry_run: what the request would do"`
}

// RuleChanges is what a new list of rules would do.
type RuleChanges struct {
	Assessment *Assessment `json:"assessment,omitempty" doc:"What the rules would do to devices and applications"`

	Added     []string     `json:"added" nullable:"false" doc:"Names of new rules"`
	Changed   []string     `json:"changed" nullable:"false" doc:"Names of changed rules"`
	Removed   []string     `json:"removed" nullable:"false" doc:"Names of removed rules"`
	Reordered bool         `json:"reordered" doc:"Rules that stay are in another order"`
	Hidden    []HiddenRule `json:"hidden,omitempty" doc:"Rules that could never apply"`
	Warnings  []string     `json:"warnings,omitempty" doc:"Conditions that hardly mean what they say"`
	Devices   RuleForecast `json:"devices"`
}

// RuleForecast says what the rules would do with the devices that have a record, when they connect next.
type RuleForecast struct {
	Records   int            `json:"records" doc:"Device records"`
	Moved     int            `json:"moved" doc:"Devices that would go to another cluster than the recorded one"`
	MovedTo   map[string]int `json:"moved_to,omitempty" doc:"The same by cluster"`
	Refused   int            `json:"refused" doc:"Devices that would be refused by a rule"`
	Fixed     int            `json:"fixed" doc:"Devices that no rule concerns, because an operator assigned, pinned or blocked them"`
	Uncertain int            `json:"uncertain" doc:"Devices whose way depends on what their record does not say, such as the listener"`
}

// RuleWrite says how to write one rule.
type RuleWrite struct {
	WriteOptions
	Before, After string // the rule beside which it goes
	Position      int    // from 1; 0: where it is, and a new rule goes to the end
	Force         bool   // store it although a rule could then never apply
}

// previewWait is added to the client's timeout for a look at all device records.
const previewWait = 100 * time.Second

// Rules lists the routing rules.
func (c *Client) Rules(ctx context.Context) (RuleList, error) {
	return read[RuleList](ctx, c, "/v1/rules", nil, nil)
}

// Rule returns one routing rule.
func (c *Client) Rule(ctx context.Context, name string) (Rule, error) {
	return read[Rule](ctx, c, "/v1/rules", []string{name}, nil)
}

// PutRule adds a routing rule, or replaces or moves the one of this name.
func (c *Client) PutRule(ctx context.Context, name string, r Rule, w RuleWrite) (WriteResult, error) {
	query := addFlags(w.query(), map[string]bool{"force": w.Force})
	for key, value := range map[string]string{"before": w.Before, "after": w.After} {
		if value != "" {
			query.Set(key, value)
		}
	}
	if w.Position > 0 {
		query.Set("position", strconv.Itoa(w.Position))
	}
	return call[WriteResult](ctx, c, request{method: http.MethodPut, path: "/v1/rules", segments: []string{name}, query: query, header: w.header(), body: r}, w.wait())
}

// DeleteRule removes a routing rule.
func (c *Client) DeleteRule(ctx context.Context, name string, w WriteOptions) (WriteResult, error) {
	return c.write(ctx, http.MethodDelete, "/v1/rules", []string{name}, nil, w)
}

// ReplaceRules replaces all routing rules.
func (c *Client) ReplaceRules(ctx context.Context, rules []Rule, force bool, w WriteOptions) (RulesResult, error) {
	query := addFlags(w.query(), map[string]bool{"force": force})
	return c.replaceRules(ctx, rules, query, w)
}

// PreviewRules says what ReplaceRules would do, and changes nothing. It looks at every device record.
// It assumes force, so rules that could never apply are listed and are no error.
func (c *Client) PreviewRules(ctx context.Context, rules []Rule) (RuleChanges, error) {
	return c.CheckRules(ctx, rules, true, WriteOptions{})
}

// CheckRules is like PreviewRules, and fails where ReplaceRules with the same arguments would.
func (c *Client) CheckRules(ctx context.Context, rules []Rule, force bool, w WriteOptions) (RuleChanges, error) {
	query := addFlags(url.Values{"dry_run": {"true"}}, map[string]bool{"force": force})
	res, err := c.replaceRules(ctx, rules, query, w)
	if err != nil || res.Changes == nil {
		return RuleChanges{}, err
	}
	return *res.Changes, nil
}

func (c *Client) replaceRules(ctx context.Context, rules []Rule, query url.Values, w WriteOptions) (RulesResult, error) {
	if rules == nil {
		rules = []Rule{}
	}
	extra := w.wait()
	if query.Has("dry_run") {
		extra = previewWait
	}
	return call[RulesResult](ctx, c, request{method: http.MethodPut, path: "/v1/rules", query: query, header: w.header(), body: RuleList{Items: rules}}, extra)
}
