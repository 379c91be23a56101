package fsm

import (
	"fmt"
	"iter"
	"slices"
	"strings"
)

// TopicTemplate is an MQTT topic filter in which "{key}" stands for a device key, such as "devices/{key}/#".
type TopicTemplate string

// DefaultDeviceTopic applies, with the command topic of each cluster, while the settings name no device topics.
const DefaultDeviceTopic TopicTemplate = "devices/{key}/#"

// MaxDeviceTopics limits Settings.DeviceTopics.
const MaxDeviceTopics = 64

const (
	keyPlaceholder   = "{key}"
	maxTemplateBytes = 1024
)

// Kinds of OtherTopics.
const (
	OtherTopicsRefuse  = ""
	OtherTopicsCluster = "cluster"
	OtherTopicsAll     = "all"
)

// OtherTopics says where an application's message goes if its topic names no device.
type OtherTopics struct {
	Kind    string      `cbor:"1,keyasint,omitempty"`
	Cluster ClusterName `cbor:"2,keyasint,omitempty"` // for OtherTopicsCluster
}

// DeviceTopics returns the templates in force, in the order in which they are tried.
func (t *Topology) DeviceTopics() []TopicTemplate {
	if len(t.Settings.DeviceTopics) > 0 {
		return t.Settings.DeviceTopics
	}
	templates := []TopicTemplate{DefaultDeviceTopic}
	for _, c := range t.Clusters {
		topic := c.Spec.Channel.Topic
		covered := strings.HasPrefix(topic, strings.TrimSuffix(string(DefaultDeviceTopic), "#"))
		if topic != "" && !covered && !slices.Contains(templates, TopicTemplate(topic)) {
			templates = append(templates, TopicTemplate(topic))
		}
	}
	return templates
}

// Filter returns the topic filter of one device. It returns false for a key that no topic name can contain.
func (t TopicTemplate) Filter(key DeviceKey) (string, bool) {
	if strings.ContainsAny(string(key), "+#\x00") {
		return "", false
	}
	return strings.ReplaceAll(string(t), keyPlaceholder, string(key)), true
}

// Keys yields each key with which the template matches a topic name, the shortest first. There can be several,
// because a key may contain slashes.
func (t TopicTemplate) Keys(topic string) iter.Seq[DeviceKey] {
	return func(yield func(DeviceKey) bool) {
		before, after, _ := strings.Cut(string(t), keyPlaceholder)
		rest, ok := consumeTopic(before, topic, "")
		if !ok || strings.HasPrefix(topic, "$") && !strings.HasPrefix(before, "$") { // MQTT 5, 4.7.2
			return
		}
		for n := 1; n <= min(len(rest), MaxKeyBytes); n++ {
			if left, ok := consumeTopic(after, rest[n:], rest[:n]); ok && left == "" && !yield(DeviceKey(rest[:n])) {
				return
			}
		}
	}
}

// consumeTopic matches a part of a template with the start of a topic, and returns the rest of the topic.
func consumeTopic(pattern, topic, key string) (rest string, ok bool) {
	for pattern != "" {
		switch {
		case pattern == "/#":
			return "", topic == "" || topic[0] == '/'
		case pattern[0] == '+':
			level, _, _ := strings.Cut(topic, "/")
			pattern, topic = pattern[1:], topic[len(level):]
		case strings.HasPrefix(pattern, keyPlaceholder):
			if topic, ok = strings.CutPrefix(topic, key); !ok {
				return "", false
			}
			pattern = pattern[len(keyPlaceholder):]
		case topic != "" && topic[0] == pattern[0]:
			pattern, topic = pattern[1:], topic[1:]
		default:
			return "", false
		}
	}
	return topic, true
}

func (t TopicTemplate) validate(field string) error {
	text := string(t)
	switch {
	case !validText(text, maxTemplateBytes):
		return invalid(field, "must be 1 to %d bytes of printable UTF-8", maxTemplateBytes)
	case text != strings.TrimSpace(text):
		return invalid(field, "must not begin or end with a space")
	case !strings.Contains(text, keyPlaceholder):
		return invalid(field, "must contain {key}, as in %s", DefaultDeviceTopic)
	case strings.ContainsAny(strings.ReplaceAll(text, keyPlaceholder, ""), "{}"):
		return invalid(field, "{key} is the only placeholder; write + for any other level")
	}
	for level := range strings.SplitSeq(strings.TrimSuffix(text, "/#"), "/") {
		if level != "+" && strings.ContainsAny(level, "+#") {
			return invalid(field, "+ must be a whole level, and # the whole last level")
		}
	}
	return nil
}

func (c *PutSettings) validateTopics() error {
	if c.DeviceTopics != nil {
		if len(c.DeviceTopics.Templates) > MaxDeviceTopics {
			return invalid("device_topics", "at most %d templates", MaxDeviceTopics)
		}
		for i, template := range c.DeviceTopics.Templates {
			if err := template.validate(fmt.Sprintf("device_topics[%d]", i)); err != nil {
				return err
			}
		}
	}
	switch o := c.OtherTopics; {
	case o == nil:
	case o.Kind != OtherTopicsRefuse && o.Kind != OtherTopicsCluster && o.Kind != OtherTopicsAll:
		return invalid("other_topics.policy", `must be "refuse", %q or %q`, OtherTopicsCluster, OtherTopicsAll)
	case o.Kind == OtherTopicsCluster && !o.Cluster.Valid():
		return invalid("other_topics.cluster", "must be the name of a cluster")
	case o.Kind != OtherTopicsCluster && o.Cluster != "":
		return invalid("other_topics.cluster", "applies only to the policy %q", OtherTopicsCluster)
	}
	return nil
}

// DeviceTopicsChange replaces Settings.DeviceTopics. An empty list brings back the default.
type DeviceTopicsChange struct {
	Templates []TopicTemplate `cbor:"1,keyasint,omitempty"`
}

func (s *Settings) changeTopics(c *PutSettings, topo *Topology) error {
	if c.DeviceTopics != nil {
		s.DeviceTopics = c.DeviceTopics.Templates
	}
	if o := c.OtherTopics; o != nil {
		if o.Cluster != "" && topo.Cluster(o.Cluster) == nil {
			return invalid("other_topics.cluster", "no such cluster")
		}
		s.OtherTopics = *o
	}
	return nil
}

func joinTemplates[T ~string](templates []T, separator string) string {
	texts := make([]string, len(templates))
	for i, t := range templates {
		texts[i] = string(t)
	}
	return strings.Join(texts, separator)
}
