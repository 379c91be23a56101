//go:build integration

package console

import (
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
)

// aim returns a point on an element that nothing covers. A live page can move before the mouse gets there. Such a press
// sets window.missed, and its click does nothing.
const aim = `(find => {
	const e = find()
	if (!e || e.disabled) return null
	e.scrollIntoView({block: 'center'})
	const r = e.getBoundingClientRect(), x = r.x + Math.min(r.width / 2, 40), y = r.y + r.height / 2
	if (!e.contains(document.elementFromPoint(x, y))) return null
	window.missed = true
	addEventListener('pointerdown', down => { window.missed = !find()?.contains(down.target) }, {capture: true, once: true})
	window.ignoreMiss ??= event => { if (window.missed) { event.preventDefault(); event.stopPropagation() } }
	for (const type of ['mousedown', 'click']) addEventListener(type, window.ignoreMiss, true)
	return [x, y]
})(() => %s)`

// clicks waits for an element with this name, and clicks on it once.
func (b *browser) clicks(name string) {
	b.t.Helper()
	b.eventuallySees(name, func() (bool, string) {
		at, err := chromedp.Run(b.ctx, chromedp.Evaluate[[]float64](fmt.Sprintf(aim, finder(name))))
		if err != nil || len(at) != 2 {
			return false, fmt.Sprintf("%v\n%s", err, b.text())
		}
		b.do("click "+name, chromedp.MouseClickXY(at[0], at[1]))
		// An error means that the click has opened another page.
		missed, _ := chromedp.Run(b.ctx, chromedp.Evaluate[bool](`window.missed === true`))
		return !missed, "the page moved under the mouse"
	})
}

// TestClickOnMovingPage moves the page while a button is down, as a new line about a failing node does.
func TestClickOnMovingPage(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), desktop)
	b.open("/clusters")
	b.sees("Add cluster")
	at, err := chromedp.Run(b.ctx, chromedp.Evaluate[[]float64](fmt.Sprintf(aim, finder("Add cluster"))))
	s.must(err)
	useMouse := func(kind input.DispatchMouseEventType) {
		b.do(string(kind), chromedp.MouseEvent(kind, at[0], at[1], chromedp.ButtonLeft, chromedp.ClickCount(1)))
	}
	useMouse(input.DispatchMouseEventTypeMousePressed)
	b.do("move the page", chromedp.Evaluate[chromedp.Void](`document.querySelector('.page').style.marginTop = '200px'`))
	useMouse(input.DispatchMouseEventTypeMouseReleased)
	b.sees("URL of the management API")

	b.open("/clusters")
	b.sees("Add cluster")
	at, err = chromedp.Run(b.ctx, chromedp.Evaluate[[]float64](fmt.Sprintf(aim, finder("Devices"))))
	s.must(err)
	useMouse(input.DispatchMouseEventTypeMousePressed)
	b.do("move a link", chromedp.Evaluate[chromedp.Void](finder("Devices")+`.style.marginTop = '200px'`))
	useMouse(input.DispatchMouseEventTypeMouseReleased)
	b.sees("only blocked")

	// The page moves between aiming and pressing.
	b.open("/clusters")
	b.sees("Add cluster")
	b.do("move the page later", chromedp.Evaluate[chromedp.Void](`void (document.elementFromPoint = (x, y) => {
		delete document.elementFromPoint
		queueMicrotask(() => { document.querySelector('.page').style.marginTop = '200px' })
		return document.elementFromPoint(x, y)
	})`))
	b.clicks("Add cluster")
	b.sees("URL of the management API")
}
