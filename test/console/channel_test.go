//go:build integration

package console

import (
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/turnout-mqtt/turnout/api/client"
)

// TestChannelFindingsStandAtTheirFields saves a cluster's form with two credentials that cannot be read.
func TestChannelFindingsStandAtTheirFields(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	spec := client.ClusterSpec{Driver: "static", Addresses: map[string]string{"n1": nowhere}}
	spec.Channel = &client.ChannelSpec{Kind: "mqtt", Credential: "file:/missing/commands", ReplyCredential: "file:/missing/replies"}
	s.written("add a cluster", func() error {
		_, err := s.api().PutCluster(s.ctx, "lab", spec, client.WriteOptions{WaitAll: true})
		return err
	})
	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), desktop)
	b.open("/clusters/lab")
	b.clicks("Change")
	b.types("Weight", "2")
	b.clicks("Change")
	b.sees("cannot be read on this gateway")
	b.do("read the notes", chromedp.Evaluate[chromedp.Void](`for (const name of ['channel_credential', 'reply_credential']) {
		const input = document.querySelector('[name=' + name + ']')
		if (!input.value || !input.parentNode.querySelector('.wrong').textContent.includes(input.value)) throw new Error(name)
	}`))
	b.harmless()
}
