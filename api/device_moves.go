package api

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// maxNamedMoves is how many numbers of moves one sentence has.
const maxNamedMoves = 5

// describeMoves returns what moves have done to a device, and nil if they have certainly done nothing.
func (a *API) describeMoves(key fsm.DeviceKey) *client.DeviceMoves {
	h := a.tables.DeviceHistory(key)
	if len(h.Moves)+len(h.Doubts) == 0 {
		return nil
	}
	out := &client.DeviceMoves{Items: []client.DeviceMove{}, Incomplete: strings.Join(listDoubts(h), "; ")}
	for _, m := range slices.Backward(h.Moves) {
		item := client.DeviceMove{
			Move: uint32(m.Move), Kind: "move", By: m.Author.Token,
			From: string(m.From), FromNode: string(m.FromNode), To: string(m.To), ToNode: string(m.ToNode),
		}
		if m.Revert {
			item.Kind = "revert"
		} else if m.Rebalance {
			item.Kind = "rebalance"
		}
		if m.Author.Millis != 0 {
			item.Started = time.UnixMilli(m.Author.Millis).UTC()
		}
		out.Items = append(out.Items, item)
	}
	return out
}

func listDoubts(h fsm.DeviceHistory) (sentences []string) {
	for _, doubt := range slices.Sorted(maps.Keys(h.Doubts)) {
		sentences = append(sentences,
			fmt.Sprintf("what %s did to this device is not known, because %s", nameMoves(h.Doubts[doubt]), doubt))
	}
	return sentences
}

// nameMoves names the last of some moves.
func nameMoves(ids []fsm.MoveID) string {
	var numbers []string
	older := max(0, len(ids)-maxNamedMoves)
	for _, id := range ids[older:] {
		numbers = append(numbers, strconv.FormatUint(uint64(id), 10))
	}
	switch text := strings.Join(numbers, ", "); {
	case older > 0:
		return fmt.Sprintf("moves %s and %d older ones", text, older)
	case len(ids) > 1:
		return "moves " + text
	default:
		return "move " + text
	}
}

// deviceChanges selects the entries of the history that concern one device.
type deviceChanges struct {
	key     fsm.DeviceKey
	history fsm.DeviceHistory
}

// narrowChange reports whether a change concerns the device. The entry of a move gets the places of this device.
func (d *deviceChanges) narrowChange(c *fsm.Change) bool {
	i := slices.IndexFunc(d.history.Moves, func(m fsm.DeviceMove) bool { return m.Seq == c.Seq })
	if i < 0 {
		return ConcernsDevice(c, d.key) || c.IsRestore()
	}
	m := d.history.Moves[i]
	c.Values, c.More = nil, 0
	if m.Rebalance {
		c.Cluster = m.From
	} else {
		c.Values = []fsm.ChangedValue{{Name: "cluster", Old: string(m.From), New: string(m.To)}}
	}
	if m.FromNode+m.ToNode != "" {
		c.Values = append(c.Values, fsm.ChangedValue{Name: "node", Old: string(m.FromNode), New: string(m.ToNode)})
	}
	return true
}

// explainGaps says which moves the selected entries may lack.
func (d *deviceChanges) explainGaps() string {
	var unlisted []fsm.MoveID
	for _, m := range d.history.Moves {
		if m.Seq == 0 {
			unlisted = append(unlisted, m.Move)
		}
	}
	sentences := listDoubts(d.history)
	if len(unlisted) > 0 {
		sentences = append(sentences, "the history has no entry for "+nameMoves(slices.Compact(unlisted))+", which moved this device")
	}
	return strings.Join(sentences, "; ")
}
