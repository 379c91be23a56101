package fsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// SubscriptionTemplate is a subscription that an operator states for all devices of a cluster: a topic filter, in which
// "{key}" and "{client_id}" stand for the device. Its QoS is 1, unless " qos=0" or " qos=2" follows the filter.
type SubscriptionTemplate string

// MaxDeviceSubscriptions limits ClusterSpec.DeviceSubscriptions.
const MaxDeviceSubscriptions = 64

const (
	clientIDPlaceholder = "{client_id}"
	sharePrefix         = "$share/"
	qosSeparator        = " qos="
)

// split returns the filter and the QoS of a valid template.
func (t SubscriptionTemplate) split() (filter string, qos byte) {
	filter, digit, _ := strings.Cut(string(t), qosSeparator)
	if digit == "" {
		return filter, 1
	}
	return filter, digit[0] - '0'
}

// expand returns the subscription of one device. ok is false if the device's names would change the meaning of the
// filter: the key "#" must not subscribe to the topics of all devices.
func (t SubscriptionTemplate) expand(o SessionOwner) (_ Subscription, ok bool) {
	filter, qos := t.split()
	var expanded strings.Builder
	for rest := filter; rest != ""; {
		text, placeholder, found := strings.Cut(rest, "{")
		expanded.WriteString(text)
		if !found {
			break
		}
		name := o.ClientID
		if strings.HasPrefix(placeholder, keyPlaceholder[1:]) {
			name = string(o.Key)
		}
		if name == "" || strings.ContainsAny(name, "+#\x00") || expanded.Len() == 0 && name[0] == '$' {
			return Subscription{}, false
		}
		expanded.WriteString(name)
		_, rest, _ = strings.Cut(placeholder, "}")
	}
	return Subscription{Filter: expanded.String(), Options: qos}, true
}

func (t SubscriptionTemplate) check() error {
	filter, qos, hasQoS := strings.Cut(string(t), qosSeparator)
	switch {
	case strings.TrimSpace(filter) == "":
		return errors.New("is empty")
	case !validText(string(t), maxTemplateBytes):
		return fmt.Errorf("must be at most %d bytes of printable UTF-8", maxTemplateBytes)
	case strings.Contains(string(t), ","):
		return errors.New("must not contain a comma; give each filter as an item of its own")
	case strings.ContainsFunc(filter, func(r rune) bool { return unicode.In(r, unicode.Cf, unicode.Quotation_Mark) }):
		return errors.New("must not contain quotes or invisible characters")
	case hasQoS && qos != "0" && qos != "1" && qos != "2":
		return errors.New("must end with qos=0, qos=1 or qos=2 if it names a QoS")
	case strings.ContainsFunc(filter, unicode.IsSpace):
		return errors.New(`must not contain a space, except as in "all/# qos=0"; separate filters with commas`)
	case strings.Contains(strings.ToLower(filter), "qos="):
		return errors.New(`needs a space before the QoS, as in "all/# qos=0"`)
	case strings.Contains(filter, ";"):
		return errors.New("must not contain a semicolon; separate filters with commas")
	case hasForeignPlaceholder(filter):
		return errors.New("{key} and {client_id} are the only placeholders")
	}
	if shared, ok := strings.CutPrefix(filter+"/", sharePrefix); ok {
		group, rest, _ := strings.Cut(shared, "/")
		if group == "" || strings.ContainsAny(group, "+#{") || len(rest) < 2 {
			return errors.New("must have the form $share/GROUP/FILTER, without wildcards or placeholders in the group")
		}
	}
	for level := range strings.SplitSeq(strings.TrimSuffix("/"+filter, "/#"), "/") {
		if level != "+" && strings.ContainsAny(level, "+#") {
			return errors.New("+ must be a whole level, and # the whole last level")
		}
	}
	return nil
}

// hasForeignPlaceholder also finds those of the brokers' access rules, such as %c and ${username}.
func hasForeignPlaceholder(filter string) bool {
	return strings.Contains(filter, "${") ||
		slices.ContainsFunc(strings.Split(filter, "/"), func(level string) bool { return level == "%c" || level == "%u" }) ||
		strings.ContainsAny(strings.NewReplacer(keyPlaceholder, "", clientIDPlaceholder, "").Replace(filter), "{}")
}

func (s *ClusterSpec) validateDeviceSubscriptions() error {
	if len(s.DeviceSubscriptions) > MaxDeviceSubscriptions {
		return invalid("device_subscriptions", "at most %d filters", MaxDeviceSubscriptions)
	}
	var filters []string
	for i, template := range s.DeviceSubscriptions {
		field := fmt.Sprintf("device_subscriptions[%d]", i)
		if err := template.check(); err != nil {
			return invalid(field, "%v", err)
		}
		filter, _ := template.split()
		if slices.Contains(filters, filter) {
			return invalid(field, "repeats an earlier filter")
		}
		filters = append(filters, filter)
	}
	return nil
}

// statedAt returns the subscriptions that the operator has stated for the sessions of a place.
func (t *Topology) statedAt(p Place) []SubscriptionTemplate {
	if c := t.byID[p.Cluster]; c != nil {
		return c.Spec.DeviceSubscriptions
	}
	return nil
}

// addStated adds stated subscriptions to the noted ones, whose options and cancellations take precedence. all is false
// if a template does not fit the device.
func addStated(noted []Subscription, stated []SubscriptionTemplate, o SessionOwner) (_ []Subscription, all bool) {
	all = true
	for _, template := range stated {
		sub, ok := template.expand(o)
		if ok && !slices.ContainsFunc(noted, func(n Subscription) bool { return n.Filter == sub.Filter }) {
			noted = append(noted, sub)
		}
		all = all && ok
	}
	return noted, all
}

// maxCancelled is how many cancelled filters a set keeps in case the operator states them later.
const maxCancelled = 16

// markCancelled returns a change that also records the filters which c unsubscribes from an incomplete set. Otherwise a
// carry would bring back a stated filter that the device has dropped.
func markCancelled(c *SessionChange, noted []Subscription, stated []SubscriptionTemplate) *SessionChange {
	room := maxCancelled - len(noted) + len(slices.DeleteFunc(noted, Subscription.isCancelled))
	subs, _ := addStated(nil, stated, c.Owner)
	marked := SessionChange{Owner: c.Owner, Unsubscribe: c.Unsubscribe}
	for _, filter := range c.Unsubscribe {
		if room > 0 || slices.ContainsFunc(subs, func(s Subscription) bool { return s.Filter == filter }) {
			marked.Subscribe = append(marked.Subscribe, Subscription{Filter: filter, Options: optionsCancelled})
			room--
		}
	}
	marked.Subscribe = append(marked.Subscribe, c.Subscribe...)
	return &marked
}
