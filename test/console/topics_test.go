//go:build integration

package console

import (
	"slices"
	"testing"
)

// TestSharedTopics shares a filter, narrows it, and unshares it.
func TestSharedTopics(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	s.addCluster("east")
	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), desktop)
	b.open("/topics")
	b.sees("No topic is shared")
	b.clicks("Share a topic")
	b.types("Topic filter", "groups#")
	b.clicks("Share")
	b.sees("must be a whole level")
	b.types("Topic filter", "groups/+/#")
	b.clicks("Share")
	b.sees("groups/+/# is shared by east, west (2 brokers)", "running")
	b.looksAt(desktop, "topics")

	b.clicks("Change groups/+/#")
	b.types("Clusters", "west")
	b.clicks("Save")
	b.sees("will no longer cross")
	b.clicks("Save all the same")
	b.sees("is shared by west (1 broker)")
	if topic, err := s.api().SharedTopic(s.ctx, "groups/+/#"); err != nil || !slices.Equal(topic.Clusters, []string{"west"}) {
		t.Errorf("%+v, %v", topic, err)
	}

	b.clicks("Unshare groups/+/#")
	b.clicks("Unshare")
	b.sees("is no longer shared", "No topic is shared")
	b.harmless()
}
