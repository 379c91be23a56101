package main

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestDocsUseRealCommands checks the verbs and long flags of the commands in the manual, including those that
// TestManual cannot run.
func TestDocsUseRealCommands(t *testing.T) {
	repository := os.DirFS("../..")
	pages, err := fs.Glob(repository, "docs/*/*.md")
	if err != nil || len(pages) < 40 {
		t.Fatalf("found %d pages: %v", len(pages), err)
	}
	root := (&app{}).rootCommand()
	root.InitDefaultCompletionCmd()
	example := regexp.MustCompile("(?m)(?:^[ $]*|`)(?:bin/)?turnout ([a-z][^`#|;&\n]*)")
	longFlag := regexp.MustCompile(` --([a-z-]+)`)
	for _, page := range append(pages, "README.md", "docs/alerts.md", "docs/metrics.md") {
		text, err := fs.ReadFile(repository, page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range example.FindAllStringSubmatch(string(text), -1) {
			verbs, _, _ := strings.Cut(m[1], " -")
			verbs, _, _ = strings.Cut(verbs, " >") // a redirection is no subcommand
			command, rest, err := root.Find(strings.Fields(verbs))
			if err != nil || command.HasSubCommands() && len(rest) > 0 {
				t.Errorf("%s: turnout %s: no such command", page, m[1])
				continue
			}
			command.InitDefaultHelpFlag()
			for _, flag := range longFlag.FindAllStringSubmatch(m[1], -1) {
				if command.Flag(flag[1]) == nil {
					t.Errorf("%s: %s has no flag --%s", page, command.CommandPath(), flag[1])
				}
			}
		}
	}
}
