package main

import (
	"embed"
	"strings"

	"github.com/spf13/cobra"
)

// helpFiles has one file for each help topic: a title, an empty line, and the text.
//
//go:embed help/*.txt
var helpFiles embed.FS

// helpTopics returns the pages of "turnout help TOPIC", for behaviour that belongs to no single command.
func helpTopics() []*cobra.Command {
	var topics []*cobra.Command
	files, _ := helpFiles.ReadDir("help") // reading embedded files cannot fail
	for _, file := range files {
		content, _ := helpFiles.ReadFile("help/" + file.Name())
		title, text, _ := strings.Cut(strings.TrimSpace(string(content)), "\n\n")
		topics = append(topics, &cobra.Command{Use: strings.TrimSuffix(file.Name(), ".txt"), Short: title, Long: text})
	}
	return topics
}
