package fsm

import "strings"

// IdentitySlashes counts the slashes that an identity template puts into every device key.
func IdentitySlashes(template string) (n int) {
	for template != "" {
		literal, rest, _ := strings.Cut(template, "{")
		n += strings.Count(literal, "/")
		_, template, _ = strings.Cut(rest, "}")
	}
	return n
}

// identityFeatures returns the level that an identity template belongs to. Older gateways cannot parse one with a
// common name, or with a part of a value.
func identityFeatures(template string) Features {
	switch {
	case strings.Contains(template, `"}`):
		return FeaturesFourth
	case strings.Contains(template, CommonNamePlaceholder):
		return FeaturesSecond
	}
	return FeaturesFirst
}
