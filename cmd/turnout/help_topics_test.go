package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestHelpTopicsFitAScreen(t *testing.T) {
	for _, topic := range helpTopics() {
		lines := strings.Split(topic.Long, "\n")
		if strings.Contains(topic.Short, "\n") || topic.Long == "" || len(lines) > 40 {
			t.Errorf("%s: want a title of one line and up to 40 lines of text, got %d", topic.Name(), len(lines))
		}
		for _, line := range lines {
			if len(line) > 120 {
				t.Errorf("%s: over 120 columns: %s", topic.Name(), line)
			}
		}
	}
}

func TestHelpRefersToRealTopics(t *testing.T) {
	root, reference := (&app{}).rootCommand(), regexp.MustCompile(`turnout\s+help\s+([a-z-]+)`)
	var check func(*cobra.Command)
	check = func(c *cobra.Command) {
		for _, m := range reference.FindAllStringSubmatch(c.Long+"\n"+c.Flags().FlagUsages(), -1) {
			if _, _, err := root.Find(m[1:]); err != nil {
				t.Errorf("the help of %q refers to %q, which does not exist", c.CommandPath(), m[0])
			}
		}
		for _, sub := range c.Commands() {
			check(sub)
		}
	}
	check(root)
}
