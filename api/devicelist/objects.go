package devicelist

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"iter"
)

// Objects reads the list as NDJSON, as an import over HTTP takes it. Each device is in the line in which it is in the file, with empty lines between,
// so that line numbers in answers are those of the file.
type Objects struct {
	asIs    io.Reader // the text itself, if it is NDJSON that Check found nothing wrong with
	next    func() (Row, error, bool)
	stop    func()
	earlier earlier
	line    int // of the output that is written next
	out     bytes.Buffer
	err     error
}

// Objects begins a pass over the rows without problems. After Check, rows that contradict earlier ones are left out too.
func (l *List) Objects() *Objects {
	if l.Form.Format == NDJSON && l.sound {
		text, err := l.text()
		return &Objects{asIs: text, err: err, stop: func() {}}
	}
	next, stop := iter.Pull2(l.Rows())
	return &Objects{next: next, stop: stop, earlier: l.newEarlier(), line: 1}
}

// Read implements io.Reader. When the list cannot be read on, the output ends in order and Err says why.
func (o *Objects) Read(p []byte) (int, error) {
	if o.asIs != nil && o.err == nil {
		n, err := o.asIs.Read(p)
		if o.err = err; err != nil {
			err = io.EOF
		}
		return n, err
	}
	for o.out.Len() < len(p) && o.err == nil {
		row, err, ok := o.next()
		switch {
		case !ok:
			o.err = io.EOF
		case err != nil:
			o.err = err
		case len(row.Problems) == 0 && o.earlier.findConflict(row) == 0:
			o.err = o.write(row)
		}
	}
	if o.out.Len() == 0 && len(p) > 0 {
		return 0, io.EOF
	}
	return o.out.Read(p)
}

func (o *Objects) write(row Row) error {
	text, err := json.Marshal(row.Device)
	if err != nil {
		return err
	}
	for ; o.line < row.Line; o.line++ {
		o.out.WriteByte('\n')
	}
	o.out.Write(text)
	o.out.WriteByte('\n')
	o.line++
	return nil
}

// Err is why the list ended early, nil if it did not.
func (o *Objects) Err() error {
	if errors.Is(o.err, io.EOF) {
		return nil
	}
	return o.err
}

// Close ends the pass.
func (o *Objects) Close() error {
	o.stop()
	return nil
}
