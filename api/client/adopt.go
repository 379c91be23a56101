package client

import (
	"context"
	"net/http"
	"time"
)

// AdoptRequest asks for one page of a cluster's clients to be recorded at their present nodes.
type AdoptRequest struct {
	DryRun bool   `json:"dry_run,omitempty" doc:"Count, but record nothing"`
	Cursor string `json:"cursor,omitempty" maxLength:"16384" doc:"next_cursor of the previous page; left out: the first page"`
}

// Adoption says what became of the clients of one page, or would in a dry run.
type Adoption struct {
	Clients    int            `json:"clients" doc:"Sessions that the brokers listed"`
	Recorded   int            `json:"recorded" doc:"Newly recorded at their present node"`
	Unchanged  int            `json:"unchanged" doc:"Recorded there already"`
	Nodes      map[string]int `json:"nodes" doc:"Recorded and unchanged devices by node"`
	Skipped    []AdoptSkip    `json:"skipped" nullable:"false"`
	Warnings   []string       `json:"warnings,omitempty" doc:"Why the list of the brokers may lack clients"`
	NextCursor string         `json:"next_cursor,omitempty" doc:"Missing on the last page"`
}

// AdoptSkip counts the clients that were not recorded for one reason.
type AdoptSkip struct {
	Reason  string `json:"reason" doc:"One word of a fixed set, such as other_cluster"`
	Text    string `json:"text" doc:"Explanation for people"`
	Clients int    `json:"clients" doc:"Number of clients"`
	Example string `json:"example" doc:"One of the client identifiers, shortened if it is long"`
}

// Add counts a further page.
func (a *Adoption) Add(page Adoption) {
	a.Clients += page.Clients
	a.Recorded += page.Recorded
	a.Unchanged += page.Unchanged
	a.NextCursor = page.NextCursor
	a.Warnings = append(a.Warnings, page.Warnings...)
	if a.Nodes == nil {
		a.Nodes = map[string]int{}
	}
	for node, devices := range page.Nodes {
		a.Nodes[node] += devices
	}
	for _, skip := range page.Skipped {
		a.AddSkip(skip)
	}
}

// AddSkip counts skipped clients under their reason.
func (a *Adoption) AddSkip(skip AdoptSkip) {
	for i := range a.Skipped {
		if a.Skipped[i].Reason == skip.Reason {
			a.Skipped[i].Clients += skip.Clients
			return
		}
	}
	a.Skipped = append(a.Skipped, skip)
}

// AdoptPage records one page of a cluster's clients. It is safe to repeat.
func (c *Client) AdoptPage(ctx context.Context, cluster string, r AdoptRequest) (Adoption, error) {
	req := request{method: http.MethodPost, path: "/v1/clusters", segments: []string{cluster, "adopt"}, body: r}
	return call[Adoption](ctx, c, req, 90*time.Second)
}
