//go:build integration

package console

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// window is a size of the browser's window.
type window struct {
	name          string
	width, height int64
}

var (
	phone   = window{"phone", 375, 812}
	desktop = window{"desktop", 1280, 900}
	windows = []window{phone, desktop}
)

// browser is a person in front of a window.
type browser struct {
	t    *testing.T
	ctx  context.Context
	base string // of a gateway

	mu       sync.Mutex // guards problems
	problems []string   // what the browser complains about: errors of scripts, and what the content security policy forbids
	network  []string   // requests that failed, which is no problem by itself: a gateway may be down, and a device have no record
}

// newBrowser opens a window that shows nothing yet. It can reach this machine alone. more are options of Chromium.
func newBrowser(t *testing.T, ctx context.Context, base string, w window, more ...chromedp.ExecAllocatorOption) *browser {
	t.Helper()
	path, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatal("install Debian's chromium: ", err)
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.UserDataDir(t.TempDir()),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND , EXCLUDE 127.0.0.1"))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	options = append(options, more...)
	ctx, endProcess := chromedp.NewExecAllocator(ctx, options...)
	t.Cleanup(endProcess)
	ctx, end := chromedp.NewContext(ctx)
	t.Cleanup(end)
	b := &browser{t: t, ctx: ctx, base: base}
	if err := chromedp.Listen(ctx, b.listen); err != nil {
		t.Fatal("start chromium: ", err)
	}
	b.do("open a window", chromedp.EmulateViewport(w.width, w.height))
	t.Cleanup(func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if t.Failed() && len(b.network) > 0 {
			t.Logf("requests that failed:\n%s", strings.Join(b.network, "\n"))
		}
		if len(b.problems) > 0 {
			t.Errorf("the browser complains:\n%s", strings.Join(b.problems, "\n"))
		}
	})
	return b
}

func (b *browser) listen(event any) {
	text := ""
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		text = e.ExceptionDetails.Text
		if e.ExceptionDetails.Exception != nil {
			text += " " + e.ExceptionDetails.Exception.Description
		}
	case *log.EventEntryAdded:
		if e.Entry.Level == log.EntryLevelError && e.Entry.Source != log.EntrySourceNetwork {
			text = e.Entry.Text
		} else if e.Entry.Level == log.EntryLevelError {
			b.mu.Lock()
			b.network = append(b.network, e.Entry.Text+" "+e.Entry.URL)
			b.mu.Unlock()
		}
	}
	if text != "" {
		b.mu.Lock()
		b.problems = append(b.problems, text)
		b.mu.Unlock()
	}
}

func (b *browser) do(what string, steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(b.ctx, steps...); err != nil {
		b.t.Fatalf("%s: %v\n%s", what, err, b.text())
	}
}

// open enters an address below /console.
func (b *browser) open(path string) {
	b.t.Helper()
	b.do("open "+path, chromedp.Navigate(b.base+"/console"+path))
}

// text is all text that can be seen.
func (b *browser) text() string {
	text, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](`document.body?.innerText || ''`))
	if err != nil {
		return err.Error()
	}
	return strings.NewReplacer("\u202f", " ", "\u00a0", " ").Replace(text)
}

// sees waits until every text is on the page.
func (b *browser) sees(texts ...string) {
	b.t.Helper()
	for _, want := range texts {
		b.until(want, func(text string) bool { return strings.Contains(text, want) })
	}
}

// seesNot waits until a text is gone.
func (b *browser) seesNot(unwanted string) {
	b.t.Helper()
	b.until("the end of "+unwanted, func(text string) bool { return !strings.Contains(text, unwanted) })
}

// patience is how long a person waits for something to appear.
const patience = 30 * time.Second

func (b *browser) eventually(what string, cond func() (bool, string)) error {
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	return harness.Eventually(ctx, what, cond)
}

// eventuallySees waits for something that is not on the page.
func (b *browser) eventuallySees(what string, cond func() (bool, string)) {
	b.t.Helper()
	if err := b.eventually(what, cond); err != nil {
		b.t.Fatal(err)
	}
}

// middle is the place of an element in the window.
func (b *browser) middle(selector string) []float64 {
	b.t.Helper()
	at, err := chromedp.Run(b.ctx, chromedp.Evaluate[[]float64](`(r => [r.x + r.width / 2, r.y + r.height / 2])(document.querySelector("`+selector+`").getBoundingClientRect())`))
	if err != nil {
		b.t.Fatal(err)
	}
	return at
}

func (b *browser) until(what string, found func(text string) bool) {
	b.t.Helper()
	if err := b.eventually(what, func() (bool, string) {
		text := b.text()
		return found(text), text
	}); err != nil {
		b.t.Fatal(err)
	}
}

// find has the browser name an element by what people read: a button, link, field or summary. The last one counts, because a dialog is behind the page.
const find = `(name => {
	const text = e => (e.getAttribute('aria-label') || e.innerText || '').trim().replaceAll(/[\u202f\u00a0]/g, ' ')
	const all = [...document.querySelectorAll('button, a, summary, input[aria-label]')].filter(e => e.checkVisibility() && text(e) === name)
	const fields = [...document.querySelectorAll('label')].filter(e => e.checkVisibility() && text(e) === name).map(e => e.control)
	return [...all, ...fields].at(-1)
})(%s)`

func finder(name string) string {
	quoted, _ := json.Marshal(name)
	return fmt.Sprintf(find, quoted)
}

// types writes into the field with this label, in place of what is there.
func (b *browser) types(label, text string) {
	b.t.Helper()
	b.clicks(label)
	b.do("select "+label, chromedp.Evaluate[chromedp.Void](finder(label)+`.select()`), chromedp.KeyEvent(kb.Delete), chromedp.KeyEvent(text))
}

// chooses takes an option of the field with this label.
func (b *browser) chooses(label, option string) {
	b.t.Helper()
	quoted, _ := json.Marshal(option)
	choose := fmt.Sprintf(`(e => { const o = [...e?.options || []].find(o => o.text === %s); if (!o) return false; e.focus(); e.value = o.value; e.dispatchEvent(new Event('input', {bubbles: true})); e.dispatchEvent(new Event('change', {bubbles: true})); return true })(%s)`, quoted, finder(label))
	if err := b.eventually(option+" of "+label, func() (bool, string) {
		done, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool](choose))
		return done, fmt.Sprintf("%v\n%s", err, b.text())
	}); err != nil {
		b.t.Fatal(err)
	}
}

// drops drags a file from the desktop onto an element.
func (b *browser) drops(file, selector string) {
	b.t.Helper()
	at := b.middle(selector)
	data := &input.DragData{Items: []*input.DragDataItem{}, Files: []string{file}, DragOperationsMask: 1}
	for _, kind := range []input.DispatchDragEventType{input.DispatchDragEventTypeDragEnter, input.DispatchDragEventTypeDragOver, input.DispatchDragEventTypeDrop} {
		if _, err := chromedp.Call(b.ctx, input.DispatchDragEvent, input.DispatchDragEventParams{Type: kind, X: at[0], Y: at[1], Data: data}); err != nil {
			b.t.Fatal(err)
		}
	}
}

// presses presses keys, for example kb.Tab.
func (b *browser) presses(keys string) {
	b.t.Helper()
	b.do("press a key", chromedp.KeyEvent(keys))
}

// harmless fails if a text became more than text, or if the page is wider than its window.
func (b *browser) harmless() {
	b.t.Helper()
	found, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](`document.querySelector('img, iframe, [onerror]') ? 'text became an element' : document.documentElement.scrollWidth > innerWidth ? 'the page is ' + document.documentElement.scrollWidth + ' pixels wide' : ''`))
	if err != nil || found != "" {
		b.t.Errorf("%s: %s %v", b.address(), found, err)
	}
}

// has reports whether there is a button, link or field with this name.
func (b *browser) has(name string) bool {
	b.t.Helper()
	found, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool](finder(name)+` !== undefined`))
	if err != nil {
		b.t.Fatal(err)
	}
	return found
}

func (b *browser) address() string {
	at, err := chromedp.Run(b.ctx, chromedp.Location())
	if err != nil {
		b.t.Fatal(err)
	}
	return at
}
