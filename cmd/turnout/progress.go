package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// progressBar is the width of a bar in characters.
const progressBar = 24

// progressPause is between two lines of progress that do not go to a terminal.
const progressPause = 10 * time.Second

// progress shows on standard error how far something has come. A terminal shows it in one line that changes; anything else gets a line now and then.
type progress struct {
	a        *app
	verb     string
	terminal int
	open     bool      // the line on the terminal has not ended
	text     string    // last note that did not go to a terminal
	at       time.Time // of the last line that did not go to a terminal
}

func (a *app) newProgress(verb string) *progress {
	p := &progress{a: a, verb: verb, terminal: a.columns}
	if p.terminal == 0 {
		p.terminal = terminalColumns(a.stderr)
	}
	return p
}

// show shows that done of total are done. note says more, such as why it does not go on; a new note is shown at once.
func (p *progress) show(done, total int, text, note string) {
	if note != "" {
		text += "; " + note
	}
	if p.terminal > 0 {
		text = bar(done, total) + " " + text
	}
	p.print(text, note)
}

// note says why there is no news.
func (p *progress) note(text string) { p.print(text, text) }

func (p *progress) print(text, note string) {
	text = oneLine(text)
	if p.terminal > 0 {
		fmt.Fprintf(unguarded(p.a.stderr), "\r%s\x1b[K", characters.Truncate(text, max(1, p.terminal-1), "…"))
		p.open = true
		return
	}
	if now := time.Now(); note != p.text || now.Sub(p.at) >= progressPause {
		p.text, p.at = note, now
		fmt.Fprintf(p.a.stderr, "turnout: %s: %s\n", p.verb, text)
	}
}

// end ends the line on a terminal. It must be called before anything else is printed.
func (p *progress) end() {
	if p.open {
		fmt.Fprintln(p.a.stderr)
		p.open = false
	}
}

// bar draws a share with its percentage. It is full only if everything is done.
func bar(done, total int) string {
	share := 1.0
	if total > 0 {
		share = min(1, max(0, float64(done)/float64(total)))
	}
	full := int(share * progressBar)
	return fmt.Sprintf("%s%s %3d %%", strings.Repeat("█", full), strings.Repeat("░", progressBar-full), int(share*100))
}

// remaining writes an estimate of the time to the end: seconds below two minutes, minutes below two hours, and hours.
func remaining(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s left", max(1, int(d.Round(time.Second).Seconds())))
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min left", int(d.Round(time.Minute).Minutes()))
	}
	return fmt.Sprintf("%d h left", int(d.Round(time.Hour).Hours()))
}

// followPatience is for how long --follow goes on asking a gateway that does not answer.
const followPatience = time.Minute

// watch asks every second, until ask is done or fails. A gateway may restart meanwhile. after says what goes on after Ctrl-C.
func (a *app) watch(ctx context.Context, verb, after string, ask func(ctx context.Context, p *progress) (done bool, err error)) error {
	p := a.newProgress(verb)
	defer p.end()
	tick := time.NewTicker(cmp.Or(a.pause, followPause))
	defer tick.Stop()
	answered := time.Now()
	for {
		done, err := ask(ctx, p)
		switch {
		case ctx.Err() != nil:
			return errors.New("interrupted; " + after)
		case done:
			return err
		case err == nil:
			answered = time.Now()
		case !passing(err) || time.Since(answered) > followPatience:
			return err
		default:
			p.note(oneLine(a.describe(err)))
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// passing reports whether an error may be over a moment later.
func passing(err error) bool {
	var p *client.Problem
	return !errors.As(err, &p) || p.Status >= http.StatusInternalServerError || p.Status == http.StatusTooManyRequests
}
