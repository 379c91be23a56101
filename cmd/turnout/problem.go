package main

import (
	"net/http"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
)

// problemText writes a refusal of the admin API for people, who know the arguments of a command but not the request that it sends.
func problemText(p client.Problem) string {
	if p.Code == "" { // not a Turnout answer
		p.Code = p.Title
	}
	if p.Assessment.Blocks() { // runChange has printed the findings, which the errors repeat
		p.Detail, p.Errors = errBlocked.Error(), nil
	}
	var parts []string
	if len(p.Errors) == 0 || p.Errors[0].Location == "body" {
		parts = append(parts, p.Detail) // otherwise it only says that something is wrong
	}
	for _, e := range p.Errors {
		parts = append(parts, fieldText(p.Status, e))
	}
	p.Detail, p.Errors = strings.Join(parts, "; "), nil
	return p.Error()
}

func fieldText(status int, e client.FieldError) string {
	switch e.Location {
	case "header.If-None-Match":
		return "it exists already; use set to change it"
	case "header.If-Match":
		return "somebody else has changed it in the meantime; look at it and try again"
	}
	part, field, _ := strings.Cut(e.Location, ".")
	if field == "" || part == "path" && status != http.StatusUnprocessableEntity {
		return e.Message
	}
	return field + ": " + e.Message
}
