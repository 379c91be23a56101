package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
)

// hasIndependentNodes reports whether a cluster has several nodes that share no messages, or may discover such nodes.
func hasIndependentNodes(spec *client.ClusterSpec) bool {
	isDNS := func(url string) bool { return strings.HasPrefix(url, "dns://") }
	switch {
	case len(spec.ManagementURLs) == 0 && len(spec.Addresses) < 2:
		return false
	case spec.Sharing != "":
		return spec.Sharing == "separate"
	case spec.Sticky != nil && !*spec.Sticky:
		return false
	}
	return len(spec.ManagementURLs) == 0 || slices.ContainsFunc(spec.ManagementURLs, isDNS)
}

// warnOfIndependentNodes says early what people otherwise learn from messages that are acknowledged and never arrive.
func (a *app) warnOfIndependentNodes(spec *client.ClusterSpec) {
	if hasIndependentNodes(spec) {
		fmt.Fprintln(a.stderr, "turnout: cluster add: warning: devices on different brokers do not hear each other, "+
			`except on topics shared with "turnout topic share FILTER"; if these nodes form one cluster, set --sharing shared`)
	}
}
