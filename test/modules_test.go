package test

import (
	"os"
	"strings"
	"testing"
)

// A program that imports api/client inherits every requirement of the main module.
func TestMainModuleIsLight(t *testing.T) {
	text, err := os.ReadFile("../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	for _, heavy := range []string{"k8s.io/", "chromedp", "go-fuse"} {
		if strings.Contains(string(text), heavy) {
			t.Errorf("go.mod requires %s; tests that need it belong in a module of their own", heavy)
		}
	}
}
