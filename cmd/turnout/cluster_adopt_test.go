package main

import (
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

func TestAdoptionPrintsWarningsOfAllPages(t *testing.T) {
	var total client.Adoption
	total.Add(client.Adoption{Warnings: []string{"first"}})
	total.Add(client.Adoption{Warnings: []string{"second"}})
	var out strings.Builder
	err := (&app{stdout: &out}).printAdoption(total, true)
	if err != nil || !strings.Contains(out.String(), "warning: first\nwarning: second\n") {
		t.Errorf("got %q, %v", out.String(), err)
	}
}
