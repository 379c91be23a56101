package client

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Accepted is a short text that stands for the findings that an operator has seen. It has one entry for each finding,
// separated by commas: a digest of its subject, its count, and digests of the names that matter, separated by dots.
type Accepted string

// Accept returns the text for some findings, which is "none" if there are none.
func Accept(findings []Finding) Accepted {
	if len(findings) == 0 {
		return "none"
	}
	var entries []string
	for _, f := range findings {
		parts := append([]string{f.digestSubject(), strconv.Itoa(f.Count)}, f.digestNames()...)
		entries = append(entries, strings.Join(parts, "."))
	}
	slices.Sort(entries)
	return Accepted(strings.Join(slices.Compact(entries), ","))
}

// ListNew returns the findings that say more than the accepted ones. Devices come and go, so their names do not
// matter, and their count may grow by a tenth. The console's findings.js has the same rule.
func (a Accepted) ListNew(findings []Finding) []Finding {
	entries := strings.Split(string(a), ",")
	return slices.DeleteFunc(slices.Clone(findings), func(f Finding) bool {
		subject, names := f.digestSubject(), f.digestNames()
		return slices.ContainsFunc(entries, func(entry string) bool {
			parts := strings.Split(entry, ".")
			if len(parts) < 2 || parts[0] != subject {
				return false
			}
			count, err := strconv.Atoi(parts[1])
			if f.Unit == "device" {
				count += count / 10
			}
			isUnseen := func(name string) bool { return !slices.Contains(parts[2:], name) }
			return err == nil && f.Count <= count && !slices.ContainsFunc(names, isUnseen)
		})
	})
}

// countedPart matches the part of a finding's message that says how many it concerns: 2 applications ("a", "b").
var countedPart = regexp.MustCompile(
	`(^| )\d+ (device|application|gateway|cluster|broker)s?( \(("([^"\\]|\\.)*"|, |\.\.\.)+\))?`)

// samplePart matches a topic that stands for many.
var samplePart = regexp.MustCompile(` such as "([^"\\]|\\.)*"`)

// digestSubject covers what a finding says, without the parts that vary between dry runs. Only the message names the
// place.
func (f *Finding) digestSubject() string {
	subject := samplePart.ReplaceAllString(countedPart.ReplaceAllString(f.Message, ""), "")
	if f.Kind == "channel_untested" { // its message ends in a network error, and its examples name the cluster
		subject = ""
	}
	return digestText(fmt.Sprintln(f.Kind, f.Severity, f.Blocks, subject))
}

// digestNames returns a digest of each example, unless the examples are devices.
func (f *Finding) digestNames() (digests []string) {
	if f.Unit == "device" {
		return nil
	}
	for _, name := range f.Examples {
		digests = append(digests, digestText(name))
	}
	return digests
}

func digestText(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:4])
}
