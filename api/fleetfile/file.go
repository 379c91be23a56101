// Package fleetfile reads, writes and compares fleet.yaml: the clusters, rules, policy, settings and shared topics of a
// cluster of gateways. Its keys are the JSON names of [client.Fleet], so a new field of the admin API needs no code here.
//
// It refuses what YAML would read differently from how it looks. Gateways decide whether the values are valid.
package fleetfile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/devicelist"
	"github.com/turnout-mqtt/turnout/api/yamlfile"
)

// MaxBytes limits a file, and a request that applies one. It has room for the most clusters and nodes that the
// gateways store, all with the longest names and addresses.
const MaxBytes = 256 << 20

// File is a fleet with the lines of its values.
type File struct {
	Fleet  client.Fleet
	places yamlfile.Places
}

// Read parses YAML or JSON. Errors name their lines.
func Read(in io.Reader) (*File, error) {
	text, err := io.ReadAll(io.LimitReader(in, MaxBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > MaxBytes {
		return nil, fmt.Errorf("the file has more than %d MiB", MaxBytes>>20)
	}
	f := &File{}
	if f.places, err = yamlfile.DecodeJSONKeys(text, &f.Fleet); err != nil {
		return nil, err
	}
	for _, list := range []struct {
		key     string
		missing bool
	}{
		{"rules", f.Fleet.Rules == nil},
		{"shared_topics", f.Fleet.SharedTopics == nil},
		{"settings.device_topics", f.Fleet.Settings == nil || f.Fleet.Settings.DeviceTopics == nil},
	} {
		if f.places[list.key] > 0 && list.missing {
			return nil, f.newProblem(list.key, "has no value; write [] for none, or leave it out to keep what is stored")
		}
	}
	for i, s := range f.Fleet.SharedTopics {
		if key := fmt.Sprintf("shared_topics[%d].clusters", i); f.places[key] > 0 && len(s.Clusters) == 0 {
			return nil, f.newProblem(key, `is empty, which would join all clusters; name some, or write ["*"]`)
		}
	}
	switch {
	case reflect.ValueOf(f.Fleet).IsZero():
		return nil, errors.New("the file has none of clusters, rules, policy, settings and shared_topics")
	case f.Fleet.Settings != nil && f.Fleet.Settings.Force:
		return nil, f.newProblem("settings.force", "does not belong in a file; use --change-identity")
	}
	return f, nil
}

// Write writes a fleet as YAML. The same fleet always gives the same bytes.
func Write(out io.Writer, fleet client.Fleet) error {
	text, err := yamlfile.EncodeJSONKeys(fleet)
	if err == nil {
		_, err = out.Write(text)
	}
	return err
}

// Locate puts the line in front of a key such as clusters.west.port.
func (f *File) Locate(key string) string {
	if line := f.places.Find(key); line > 0 {
		return fmt.Sprintf("line %d, %s", line, key)
	}
	return key
}

func (f *File) newProblem(key, text string) error {
	return &yamlfile.Problem{Line: f.places.Find(key), Text: key + " " + text}
}

// MissingValues names the keys that protect or locate a cluster or a shared topic, and that the file leaves blank.
func (f *File) MissingValues() (out []string) {
	for _, name := range slices.Sorted(maps.Keys(f.Fleet.Clusters)) {
		spec := f.Fleet.Clusters[name]
		tls, channel := cmp.Or(spec.TLS, &client.UpstreamTLS{}), cmp.Or(spec.Channel, &client.ChannelSpec{})
		values := map[string]string{
			"credential": spec.Credential, "management_ca": spec.ManagementCA, "proxy_protocol": spec.ProxyProtocol,
			"tls.ca": tls.CA, "tls.cert": tls.Cert, "tls.key": tls.Key, "tls.server_name": tls.ServerName,
			"channel.url": channel.URL, "channel.ca": channel.CA, "channel.credential": channel.Credential,
			"channel.reply_credential": channel.ReplyCredential, "management_urls": strings.Join(spec.ManagementURLs, ""),
		}
		for _, field := range slices.Sorted(maps.Keys(values)) {
			if key := "clusters." + name + "." + field; f.places[key] > 0 && strings.TrimSpace(values[field]) == "" {
				out = append(out, f.newProblem(key, "has no value, so its default applies; give it a value or remove it").Error())
			}
		}
	}
	for i, s := range f.Fleet.SharedTopics {
		if key := fmt.Sprintf("shared_topics[%d].credential", i); f.places[key] > 0 && s.Credential == "" {
			out = append(out, f.newProblem(key, "has no value, so its default applies; give it a value or remove it").Error())
		}
	}
	return out
}

// CheckConditions refuses conditions of rules that do not mean what they look like. It never changes one. Unusual
// characters are accepted in the conditions of the trusted rules.
func (f *File) CheckConditions(trusted []client.Rule) error {
	var problems []error
	for i, rule := range f.Fleet.Rules {
		meant := slices.ContainsFunc(trusted, func(r client.Rule) bool { return r.Match == rule.Match })
		for field, value := range reflect.ValueOf(rule.Match).Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			key, text := fmt.Sprintf("rules[%d].match.%s", i, name), value.String()
			switch {
			case text == "" && f.places[key] > 0:
				problems = append(problems, f.newProblem(key, "is empty, which would match every device; leave it out"))
			case !meant && devicelist.Ordinary(strings.TrimSpace(text)) != text:
				problems = append(problems, f.newProblem(key, "has white space around it, a non-breaking space or "+
					"a decomposed accent, which would have to match too; type it again, or use --force"))
			}
		}
	}
	return errors.Join(problems...)
}
