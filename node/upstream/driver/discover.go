package driver

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Discovery finds the members of a cluster in which every running node can list them all.
type Discovery struct {
	Spec *fsm.ClusterSpec
	// ListNodes asks one server. It returns names and states; Discovery checks them and adds the addresses.
	ListNodes func(ctx context.Context, url string) ([]Member, error)
	// AdjustURL may correct the management URL that is derived for a node. It may be nil.
	AdjustURL func(node fsm.NodeName, url string) string
}

// answer is the member list of one server.
type answer struct {
	url     string
	members []Member
}

// FindMembers returns the members, and the URL of a server that is among them. The first configured URL that answers
// counts. If none does, or if its answer is doubtful, the remaining URLs and the stored nodes are asked too.
func (d Discovery) FindMembers(ctx context.Context, stored []fsm.Node) (members []Member, url string, err error) {
	var answers []answer
	var others []string
	err = TryURLs(ctx, d.Spec.ManagementURLs, func(i int, raw string) (err error) {
		if members, err = d.askServer(ctx, raw); err == nil {
			answers, others = []answer{{raw, members}}, d.Spec.ManagementURLs[i+1:]
		}
		return err
	})
	switch ClassOf(err) {
	case "":
		if !isDoubtful(members, stored) {
			return members, answers[0].url, nil
		}
		// Only members get a vote. After the operator has pointed the URL at other brokers, the old ones get none.
		if listsStoredNode(members, stored) {
			others = slices.Concat(others, d.pickNodeURLs(stored, rankStopped))
		}
	case ClassUnauthorized, ClassNoCredential, ClassRefusedAddress:
		return nil, "", err // a mistake in the settings, which other nodes must not hide
	default:
		others = d.pickNodeURLs(stored, rankUnlisted)
	}
	if answers = append(answers, d.askServers(ctx, others, stored)...); len(answers) == 0 {
		return nil, "", err
	}
	lists := make([][]Member, len(answers))
	for i, a := range answers {
		lists[i] = a.members
	}
	members = mergeAnswers(lists, stored)
	agreeing := slices.IndexFunc(lists, func(list []Member) bool { return sameSide(list, members) })
	return members, answers[max(0, agreeing)].url, nil
}

// isDoubtful reports whether an answer may come from a node that left its cluster or is cut off from it.
func isDoubtful(members []Member, stored []fsm.Node) bool {
	_, running := countRunning(members, nil)
	return lacksStoredNode(members, stored) || 2*running < len(stored)
}

func listsStoredNode(members []Member, stored []fsm.Node) bool {
	return slices.ContainsFunc(stored, func(n fsm.Node) bool { return HasMember(members, n.Name) })
}

// pickNodeURLs returns URLs of stored nodes that are not configured. Of many it takes a random sample, so that
// successive polls find any survivor.
func (d Discovery) pickNodeURLs(stored []fsm.Node, worstRank int) (urls []string) {
	nodes := slices.Clone(stored)
	slices.SortStableFunc(nodes, func(a, b fsm.Node) int { return cmp.Compare(rankNode(a), rankNode(b)) })
	for _, n := range nodes {
		raw := deriveURL(d.Spec, n)
		if raw == "" || rankNode(n) > worstRank {
			continue
		}
		if d.AdjustURL != nil {
			raw = d.AdjustURL(n.Name, raw)
		}
		if !slices.Contains(d.Spec.ManagementURLs, raw) && !slices.Contains(urls, raw) {
			urls = append(urls, raw)
		}
	}
	const always = maxNodeURLs / 2 // the most promising ones
	for len(urls) > maxNodeURLs {
		i := always + rand.IntN(len(urls)-always)
		urls = slices.Delete(urls, i, i+1)
	}
	return urls
}

// askServers asks all at the same time and returns the good answers in the order of the URLs.
func (d Discovery) askServers(ctx context.Context, urls []string, stored []fsm.Node) []answer {
	answers := make([]answer, len(urls))
	var wg sync.WaitGroup
	for i, raw := range urls {
		wg.Go(func() {
			members, _ := d.askServer(ctx, raw)
			// The address of a node may belong to another cluster by now.
			if slices.Contains(d.Spec.ManagementURLs, raw) || listsStoredNode(members, stored) {
				answers[i] = answer{raw, members}
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(answers, func(a answer) bool { return a.members == nil })
}

func (d Discovery) askServer(ctx context.Context, raw string) ([]Member, error) {
	listed, err := d.ListNodes(ctx, raw)
	if err != nil {
		return nil, err
	}
	return AddressMembers(*d.Spec, ManagementHost(d.Spec, raw), listed)
}

// ManagementHost returns the host that stands for the loopback interface in an answer from this URL. It is always a
// configured one, so that addresses stay the same when a discovered node answers.
func ManagementHost(spec *fsm.ClusterSpec, raw string) string {
	if !slices.Contains(spec.ManagementURLs, raw) {
		raw = spec.ManagementURLs[0]
	}
	return parseURL(raw).Hostname()
}

// AddressMembers gives each member its [NodeAddress], and returns what [CheckMembers] makes of the list.
func AddressMembers(spec fsm.ClusterSpec, managementHost string, listed []Member) ([]Member, error) {
	for i := range listed {
		if m := &listed[i]; m.Name == "" {
			*m = Member{Problem: "an entry without a node name"}
		} else {
			m.Address, m.Problem = NodeAddress(spec, managementHost, m.Name)
		}
	}
	return CheckMembers(listed)
}

// CheckMembers refuses a list that is too long or has no usable entry. Of entries with the same name the first counts.
func CheckMembers(listed []Member) (members []Member, err error) {
	if len(listed) > fsm.MaxClusterNodes {
		return nil, BadAnswer("the answer lists more nodes than a cluster may have")
	}
	for _, m := range listed {
		if m.Name == "" || !HasMember(members, m.Name) {
			members = append(members, m)
		}
	}
	if !slices.ContainsFunc(members, func(m Member) bool { return m.Problem == "" }) {
		return nil, BadAnswer("the answer lists no usable node")
	}
	return members, nil
}

// StateOf returns the state of a node that is listed as running or not.
func StateOf(running bool) fsm.NodeState {
	if running {
		return fsm.NodeUp
	}
	return fsm.NodeDown
}
