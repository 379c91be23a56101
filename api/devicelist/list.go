package devicelist

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Options say what the caller knows of a list. What is left out is found.
type Options struct {
	Encoding  string // by any name that browsers accept
	Charset   string // that the sender has named; it counts where the text itself does not show its encoding
	Separator rune   // of CSV
	KeysOnly  bool   // a list without a header is taken as one key per line
	// Clusters are the names of all broker clusters. A row with another one is a problem. Without Clusters, each name is taken.
	Clusters []string
	// HasRecord reports whether a device is known. With KeysOnly it helps to tell a heading from a key. It may be nil.
	HasRecord func(key string) bool
}

// List is a list of devices whose form is known. It reads its input anew for each pass.
type List struct {
	Form Form

	in        io.ReadSeeker
	encoding  namedEncoding
	header    header
	keysOnly  bool
	separated bool            // the caller has named the separator
	clusters  map[string]bool // nil: any
	sound     bool            // Check found nothing
	tidied    bool            // a pass has read something in another way than it is written
	repeated  map[uint64]bool // hashes of keys that come more than once, after Check
}

// Row is one device of a list.
type Row struct {
	Line     int // of the file, in which the row begins; from 1
	Device   client.DeviceLine
	Problems []client.ListProblem

	keptKey  bool // a formula kept the key as text, so no spreadsheet changed it
	warnings []client.ListProblem
	skipped  bool // the row is no device; it only carries warnings
}

// Open reads the input once and finds its form. Errors say what to change in the file, or which option to give.
func Open(in io.ReadSeeker, o Options) (*List, error) {
	l := &List{in: in, keysOnly: o.KeysOnly, separated: o.Separator != 0}
	if o.Clusters != nil {
		l.clusters = map[string]bool{}
		for _, name := range o.Clusters {
			l.clusters[name] = true
		}
	}
	var err error
	if o.Encoding != "" {
		l.encoding, err = lookup(o.Encoding)
	} else if _, err = in.Seek(0, io.SeekStart); err == nil {
		l.encoding, err = detect(in, o.Charset)
	}
	if err != nil {
		return nil, err
	}
	text, err := l.text()
	if err != nil {
		return nil, err
	}
	l.Form = Form{Format: NDJSON, Encoding: l.encoding.name}
	if json, err := startsJSON(text); err != nil || json {
		return l, err
	}
	if l.header, err = findHeader(text, o.Separator); err != nil {
		var first noHeader
		if !o.KeysOnly || !errors.As(err, &first) || strings.ContainsAny(string(first), string(separators)) {
			return nil, err
		}
		l.header = header{separator: ',', names: []string{"key"}, original: []string{""}}
	}
	l.Form = Form{Format: CSV, Encoding: l.encoding.name, Separator: l.header.separator, Header: l.header.line}
	if l.header.line == 0 {
		err = l.checkFirstKey(o.HasRecord)
	} else {
		err = l.checkKeyColumn()
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

// text returns the whole input as UTF-8 with "\n" between lines.
func (l *List) text() (*bufio.Reader, error) {
	if _, err := l.in.Seek(0, io.SeekStart); err != nil {
		return nil, fmt.Errorf("read device list: %w", err)
	}
	var from io.Reader = l.in
	if l.encoding.name == utf8Encoding.name {
		in := bufio.NewReaderSize(l.in, maxRecord)
		if mark, _ := in.Peek(3); bytes.Equal(mark, []byte("\xef\xbb\xbf")) {
			_, _ = in.Discard(3)
		}
		from = in // as it is: each value is judged by itself
	} else {
		from = transform.NewReader(l.in, unicode.BOMOverride(l.encoding.NewDecoder()))
	}
	return bufio.NewReaderSize(&lineEnds{from: from}, maxRecord), nil
}

// startsJSON looks at the first line that says something. An empty list counts as JSON.
func startsJSON(in *bufio.Reader) (bool, error) {
	head, err := in.Peek(in.Size())
	if err != nil && !errors.Is(err, io.EOF) {
		return false, fmt.Errorf("read device list: %w", err)
	}
	for line := range bytes.Lines(head) {
		switch line = bytes.TrimSpace(line); {
		case len(line) == 0 || remark(line):
		case line[0] == '[':
			return false, errors.New("this is a JSON array, and a device list has one object per line; convert the file with: jq -c '.[]' FILE")
		default:
			return line[0] == '{', nil
		}
	}
	if len(head) == in.Size() {
		return false, errors.New("the list begins with nothing but white space")
	}
	return len(bytes.TrimSpace(head)) == 0, nil
}

// remark reports whether a line of NDJSON is a comment, or the mark around text that was copied out of a chat or a document.
func remark(line []byte) bool {
	return bytes.HasPrefix(line, []byte("#")) || bytes.HasPrefix(line, []byte("//")) || bytes.HasPrefix(line, []byte("```"))
}

// Rows yields every row that is not empty. An error ends the pass.
func (l *List) Rows() iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		for row, err := range l.allRows() {
			if !row.skipped && !yield(row, err) {
				return
			}
		}
	}
}

// allRows also yields the rows that are skipped.
func (l *List) allRows() iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		in, err := l.text()
		if err != nil {
			yield(Row{}, err)
			return
		}
		if l.Form.Format == NDJSON {
			l.objects(in, yield)
		} else {
			l.records(in, yield)
		}
	}
}

// objects yields the lines of NDJSON.
func (l *List) objects(in *bufio.Reader, yield func(Row, error) bool) {
	for line := 1; ; line++ {
		text, err := in.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			yield(Row{}, fmt.Errorf("line %d has more than %d bytes", line, in.Size()))
			return
		}
		if err != nil && !errors.Is(err, io.EOF) {
			yield(Row{}, fmt.Errorf("read device list: %w", err))
			return
		}
		if text = bytes.TrimSpace(text); remark(text) {
			l.tidied = true
		} else if len(text) > 0 {
			row := Row{Line: line}
			var value, wrong string
			var exact bool
			if row.Device, value, wrong, exact = object(text); !exact {
				l.tidied = true
			}
			if wrong != "" {
				row.problem("", value, wrong)
			} else if wrong := checkKey(row.Device.Key); wrong != "" {
				row.problem("key", row.Device.Key, wrong)
			}
			l.checkCluster(&row)
			if !yield(row, nil) {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// checkCluster compares the cluster of a row with those that exist. Their names have neither capitals nor spaces.
func (l *List) checkCluster(r *Row) {
	if r.Device.Cluster == nil || *r.Device.Cluster == "" || l.clusters[*r.Device.Cluster] {
		return
	}
	if name := strings.ToLower(strings.TrimFunc(*r.Device.Cluster, isBlank)); name != *r.Device.Cluster {
		r.Device.Cluster, l.tidied = &name, true
	}
	if l.clusters != nil && !l.clusters[*r.Device.Cluster] {
		r.problem("cluster", *r.Device.Cluster, "there is no such cluster")
	}
}

func (r *Row) problem(column, value, message string) {
	r.Problems = append(r.Problems, client.ListProblem{Line: r.Line, Column: column, Value: short(value), Message: message})
}

func (r *Row) warn(value, message string) {
	r.warnings = append(r.warnings, client.ListProblem{Line: r.Line, Column: "key", Value: short(value), Message: message})
}

// records yields the rows of CSV below the header.
func (l *List) records(text *bufio.Reader, yield func(Row, error) bool) {
	for range l.header.line {
		if _, err := text.ReadSlice('\n'); err != nil {
			return // the header is the last line
		}
	}
	limited := &budget{from: &formulas{from: text, separator: []byte(string(l.header.separator))}}
	in := csv.NewReader(limited)
	in.Comma, in.TrimLeadingSpace, in.FieldsPerRecord, in.ReuseRecord = l.header.separator, l.header.separator == ' ', -1, true
	for next := l.header.line + 1; ; {
		limited.left = maxRecord
		cells, err := in.Read()
		if errors.Is(err, io.EOF) {
			return
		}
		var bad *csv.ParseError
		if errors.As(err, &bad) {
			row := Row{Line: l.header.line + bad.StartLine}
			row.problem("", "", bad.Err.Error())
			if !yield(row, nil) {
				return
			}
			continue
		}
		if err != nil {
			yield(Row{}, fmt.Errorf("line %d: %w", next, err))
			return
		}
		at, _ := in.FieldPos(0)
		next = l.header.line + at + 1
		if !yield(l.parseRecord(cells, l.header.line+at), nil) {
			return
		}
	}
}

// parseRecord makes a device of a record.
func (l *List) parseRecord(cells []string, line int) Row {
	row := Row{Line: line}
	keyAt := l.header.keyColumn()
	quotedKey := keyAt < len(cells) && strings.HasPrefix(cells[keyAt], quotedMark)
	for i := range cells {
		cells[i] = strings.TrimPrefix(cells[i], quotedMark)
	}
	if row.skipped = l.skipRecord(&row, cells, quotedKey); row.skipped {
		return row
	}
	for i, cell := range cells {
		switch value := clean(cell); {
		case i == keyAt:
			l.readKey(&row, cells, quotedKey)
		case i < len(l.header.names) && l.header.names[i] != "":
			wrong := setColumn(&row.Device, l.header.names[i], value)
			if _, kept := formula(strings.TrimFunc(cell, isBlank)); wrong == "" && !kept {
				wrong = spoilt(l.header.names[i], value)
			}
			if wrong != "" {
				row.problem(l.header.names[i], value, wrong)
			}
		case value != "" && (i >= len(l.header.names) || clean(l.header.original[i]) == ""):
			row.problem("", value, fmt.Sprintf("the value is in column %d, which has no name", i+1))
		}
	}
	if keyAt >= len(cells) {
		row.problem("key", "", "the key is empty")
	}
	if len(cells) == 1 && !l.separated && !row.keptKey {
		l.checkSeparator(&row, cells[0])
	}
	l.checkCluster(&row)
	return row
}

// skipRecord reports whether a record is empty, the header once more, or the frame of a printed table.
// It warns if the record could also be a device.
func (l *List) skipRecord(row *Row, cells []string, quotedKey bool) bool {
	values, titles := countValues(cells), l.header.original
	sameText := func(a, b string) bool { return strings.TrimFunc(a, isBlank) == strings.TrimFunc(b, isBlank) }
	var warning string
	switch {
	case values == 0:
	case len(cells) <= len(titles) && slices.EqualFunc(cells, titles[:len(cells)], sameText):
		warning = warnHeader
	case !quotedKey && decoration(cells):
		warning = warnDecoration
	default:
		return false
	}
	if values == 1 && len(cells) == len(titles) {
		row.warn(cells[l.header.keyColumn()], warning)
	}
	return true
}
