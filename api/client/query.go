package client

import (
	"net/url"
	"strconv"
	"time"
)

// filters returns query parameters for the texts that are not empty, and for since and limit above 0.
func filters(texts map[string]string, since time.Duration, limit int) url.Values {
	v := url.Values{}
	for name, s := range texts {
		if s != "" {
			v.Set(name, s)
		}
	}
	if since > 0 {
		v.Set("since", since.String())
	}
	if limit > 0 {
		v.Set("limit", strconv.Itoa(limit))
	}
	return v
}

// addFlags adds the parameters that are true to a query, and returns it.
func addFlags(query url.Values, flags map[string]bool) url.Values {
	for name, on := range flags {
		if on {
			query.Set(name, "true")
		}
	}
	return query
}
