// Package census compares a broker's list of clients with the broker's own totals, and words the warnings. Brokers
// leave clients out without an error, for example those that the credential may not see or that answer slowly.
//
// It reads the totals before the first page and after the last. The counts travel in the cursor, so that any gateway
// can take the next page.
package census

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// Unknown stands for a number that the broker did not report.
const Unknown = -1

const (
	// countTimeout keeps a slow total from using up the time of the list.
	countTimeout = 15 * time.Second
	// cursorPrefix begins a cursor of the form "count:LISTED:TOTAL:CURSOR OF THE DRIVER".
	cursorPrefix = "count:"
)

// Totals has the number of sessions on each node, or Unknown for a node that did not answer.
type Totals map[fsm.NodeName]int

// ParseCount returns Unknown for a missing or unusable number.
func ParseCount(n json.Number) int {
	count, err := strconv.ParseUint(n.String(), 10, 31)
	if err != nil {
		return Unknown
	}
	return int(count)
}

// sum adds the nodes that answered. It is Unknown if none did.
func (t Totals) sum() int {
	sum := Unknown
	for _, count := range t {
		if count >= 0 {
			sum = max(sum, 0) + count
		}
	}
	return sum
}

// FindShortfall reports whether a list is too short for the totals from before and after it, and returns the total
// that it was compared with. One of the totals may be Unknown.
//
// Clients come and go, so the lower total counts. If the total changed, the list may also lack as many entries as the
// change, up to one percent.
func FindShortfall(listed, before, after int) (total int, short bool) {
	low, high := min(before, after), max(before, after)
	if low < 0 {
		low = high
	}
	return low, listed < low-min(high-low, low/100)
}

// Lister is a driver.ClientLister that adds warnings to the last page. It needs all of its fields.
type Lister struct {
	URLs []string // of the management API
	// ReadPage returns one page, as driver.ClientLister does.
	ReadPage func(ctx context.Context, cursor string) (driver.ClientPage, error)
	// ReadTotals asks the server at one management URL.
	ReadTotals func(ctx context.Context, url string) (Totals, error)
	// Advice names what hides clients in this product, and what to do about it.
	Advice string
}

// ListClients implements driver.ClientLister.
func (l Lister) ListClients(ctx context.Context, cursor string) (driver.ClientPage, error) {
	at, err := parseCursor(cursor)
	if err != nil {
		return driver.ClientPage{}, err
	}
	if cursor == "" {
		totals, _ := l.countSessions(ctx) // the count after the last page can stand in
		at.before = totals.sum()
	}
	page, err := l.ReadPage(ctx, at.cursor)
	if err != nil {
		return driver.ClientPage{}, err
	}
	if at.listed != Unknown {
		at.listed += len(page.Clients)
	}
	switch page.Next {
	case "":
		page.Warnings = append(page.Warnings, l.compareTotals(ctx, at)...)
	case at.cursor: // the caller cannot see this, because the count in the cursor grows
		return driver.ClientPage{}, driver.BadAnswer("the list does not advance")
	default:
		page.Next = fmt.Sprintf("%s%d:%d:%s", cursorPrefix, at.listed, at.before, page.Next)
	}
	return page, nil
}

func (l Lister) countSessions(ctx context.Context) (totals Totals, err error) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	err = driver.TryURLs(ctx, l.URLs, func(_ int, url string) (err error) {
		if totals, err = l.ReadTotals(ctx, url); err == nil && totals.sum() == Unknown {
			return driver.BadAnswer("the answer has no totals")
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return totals, nil
}

func (l Lister) compareTotals(ctx context.Context, at position) (warnings []string) {
	totals, err := l.countSessions(ctx)
	if err != nil {
		warnings = append(warnings, DescribeUnknown("sessions", err))
	}
	for _, node := range slices.Sorted(maps.Keys(totals)) {
		if totals[node] < 0 {
			warnings = append(warnings, fmt.Sprintf(
				"node %s is stopped or does not answer, so its sessions may be missing; adopt again when it is back", node))
		}
	}
	if at.listed == Unknown {
		return append(warnings, "an older gateway read a part of the list, so it was not compared with the brokers' totals")
	}
	if total, short := FindShortfall(at.listed, at.before, totals.sum()); short {
		advice := l.Advice
		if total-at.listed <= total/100 { // equal totals do not prove that nobody reconnected in between
			advice = "clients that reconnected meanwhile can explain so small a difference; if it stays: " + advice
		}
		warnings = append(warnings, fmt.Sprintf("the brokers list only %d of their %d sessions; %s", at.listed, total, advice))
	}
	return warnings
}

// DescribeUnknown is the warning for a total that the brokers did not report. err may be nil.
func DescribeUnknown(things string, err error) string {
	why := ""
	if e, ok := errors.AsType[*driver.Error](err); ok {
		why = ": " + e.Detail
	}
	return "the brokers did not report their number of " + things + ", so clients may be missing" + why
}

// position is the content of a cursor.
type position struct {
	listed int    // clients on the earlier pages
	before int    // the total before the first page
	cursor string // of the driver
}

func parseCursor(cursor string) (position, error) {
	if cursor == "" {
		return position{}, nil
	}
	rest, hasCounts := strings.CutPrefix(cursor, cursorPrefix)
	if !hasCounts { // an older gateway gave it out
		return position{Unknown, Unknown, cursor}, nil
	}
	parts := strings.SplitN(rest, ":", 3)
	if len(parts) < 3 || parts[2] == "" {
		return position{}, driver.ErrCursor
	}
	return position{ParseCount(json.Number(parts[0])), ParseCount(json.Number(parts[1])), parts[2]}, nil
}
