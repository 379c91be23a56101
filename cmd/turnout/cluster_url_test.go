package main

import (
	"strings"
	"testing"
)

func TestURLBeforeTheVerbNamesTheGateway(t *testing.T) {
	for args, want := range map[string]string{
		"--url G cluster set west --weight 2":       "--gateway-url G cluster set west --weight 2",
		"--url=G cluster set west --url M":          "--gateway-url=G cluster set west --url M",
		"cluster --url G add west --url=M":          "cluster --gateway-url G add west --url=M",
		"--token-file set --url G cluster set west": "--token-file set --gateway-url G cluster set west",
		"cluster set --url M west":                  "cluster set --url M west",
		"--url G cluster show west":                 "--url G cluster show west",
		"--url G nonsense":                          "--url G nonsense",
	} {
		got := renameLeadingURL((&app{}).rootCommand(), strings.Fields(args))
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %s", args, got, want)
		}
	}
}
