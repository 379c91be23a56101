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

	// KeyColumn names the column with the device keys, and lets the list have unknown columns. For a table without a
	// header it is a number from 1, or [EveryColumn]. In JSON it may be a path such as ids.device_id.
	KeyColumn string
	// Identity returns the identity template. Unless that is the default, a column of client identifiers has to be
	// named. It may be nil.
	Identity func() string
	Cluster  string // of the rows that name none
	Sheet    string // of a workbook that has several
	// MaxWorkbookBytes limits the unpacked size of a workbook, which is read into memory. 0 means 512 MiB.
	MaxWorkbookBytes int64
	// Reserve is asked when Open or Check needs about so many more bytes of memory. If it returns false, they fail.
	// It may be nil.
	Reserve func(bytes int64) bool
}

// List is a list of devices whose form is known. It reads its input anew for each pass.
type List struct {
	Form Form

	in        io.ReadSeeker
	encoding  namedEncoding
	header    header
	options   Options
	readRows  func(*bufio.Reader, func(Row, error) bool) // makes one pass in the list's format
	notes     []client.ListProblem                       // warnings about the whole list
	foreign   bool                                       // another system wrote the list, so unknown columns are ignored
	separated bool                                       // the caller has named the separator
	clusters  map[string]bool                            // nil: any
	sound     bool                                       // Check found nothing
	tidied    bool                                       // a pass has read something in another way than it is written
	repeated  map[uint64]bool                            // hashes of keys that come more than once, after Check

	numericRows []int      // of a workbook: the rows that store their key as a number
	hex         hexVerdict // after Check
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
	o.Cluster, o.KeyColumn = strings.ToLower(clean(o.Cluster)), clean(o.KeyColumn)
	l := &List{in: in, options: o, separated: o.Separator != 0}
	if o.Clusters != nil {
		l.clusters = map[string]bool{}
		for _, name := range o.Clusters {
			l.clusters[name] = true
		}
	}
	if o.Cluster != "" && l.clusters != nil && !l.clusters[o.Cluster] {
		return nil, fmt.Errorf("there is no cluster %s", quote(o.Cluster))
	}
	if err := l.findForm(); err != nil {
		return nil, err
	}
	return l, nil
}

// findForm finds format, encoding and columns.
func (l *List) findForm() error {
	magic, err := readStart(l.in, len(zipMagic))
	switch o := &l.options; {
	case err != nil:
		return fmt.Errorf("read device list: %w", err)
	case string(magic) == zipMagic:
		return l.openWorkbook()
	case o.Sheet != "":
		return errors.New("a sheet is named, but the file is not an .xlsx workbook")
	case o.Encoding != "":
		l.encoding, err = lookup(o.Encoding)
	default:
		l.encoding, err = detect(l.in, o.Charset)
	}
	if err != nil {
		return err
	}
	l.Form.Encoding = l.encoding.name
	text, err := l.text()
	if err != nil {
		return err
	}
	switch first, isJSON, err := startsJSON(text); {
	case err != nil:
		return err
	case isJSON:
		return l.openJSON(text, first)
	}
	return l.openTable(text)
}

// readStart returns up to n bytes from the start of a file, and rewinds it.
func readStart(in io.ReadSeeker, n int) ([]byte, error) {
	if _, err := in.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	start, err := io.ReadAll(io.LimitReader(in, int64(n)))
	if err == nil {
		_, err = in.Seek(0, io.SeekStart)
	}
	return start, err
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

// startsJSON returns the first line that says something. An empty list counts as JSON.
func startsJSON(in *bufio.Reader) (first []byte, isJSON bool, err error) {
	head, err := in.Peek(in.Size())
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, false, fmt.Errorf("read device list: %w", err)
	}
	for line := range bytes.Lines(head) {
		switch line = bytes.TrimSpace(line); {
		case len(line) == 0 || remark(line):
		default:
			return bytes.Clone(line), line[0] == '{' || line[0] == '[', nil
		}
	}
	if len(head) == in.Size() {
		return nil, false, errors.New("the list begins with nothing but white space")
	}
	return nil, len(bytes.TrimSpace(head)) == 0, nil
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
		l.readRows(in, yield)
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
		} else if len(text) > 0 && !yield(l.parseObject(text, line), nil) {
			return
		}
		if err != nil {
			return
		}
	}
}

// checkCluster compares the cluster of a row with those that exist. Their names have neither capitals nor spaces.
func (l *List) checkCluster(r *Row) {
	if given := l.options.Cluster; given != "" && (r.Device.Cluster == nil || *r.Device.Cluster == "") {
		r.Device.Cluster, l.tidied = new(given), true
	} else if given != "" && !strings.EqualFold(*r.Device.Cluster, given) {
		r.warn(r.Device.Key, "the row keeps its own cluster; "+given+" is only for rows that name none")
	}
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
			if bad.Line > bad.StartLine { // skipping this one row would hide those behind it
				const text = "line %d: a quote is not closed, and takes in the rows up to line %d"
				yield(Row{}, fmt.Errorf(text, row.Line, l.header.line+bad.Line))
				return
			}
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
		width := len(cells)
		if l.options.KeyColumn == EveryColumn {
			width = 1
		}
		for device := range slices.Chunk(cells, width) {
			if !yield(l.parseRecord(device, l.header.line+at), nil) {
				return
			}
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
		shown, doubt, _ := strings.Cut(cell, doubtMark)
		switch value := clean(shown); {
		case doubt != "" && i < len(l.header.names) && l.header.names[i] != "":
			row.problem(l.header.names[i], value, doubt)
		case l.contradictsEarlierCell(cells, i):
			row.problem(l.header.names[i], value, "the other column of this name has another value")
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
			if l.foreign {
				value = "" // it may be a secret
			}
			row.problem("", value, fmt.Sprintf("the value is in column %d, which has no name", i+1))
		}
	}
	if keyAt >= len(cells) {
		row.problem("key", "", "the key is empty")
	}
	if l.foreign && l.Form.Format == CSV && keyAt < len(cells) && len(cells) == 1 && countValues(l.header.original) > 1 {
		row.warn(row.Device.Key, "the row has only one of the columns, and is read as a device")
	}
	if len(cells) == 1 && !l.separated && !row.keptKey && !strings.Contains(cells[0], doubtMark) {
		l.checkSeparator(&row, cells[0])
	}
	l.checkHexKey(&row)
	l.checkCluster(&row)
	return row
}

// contradictsEarlierCell reports whether the column of a cell is there twice, with different values.
func (l *List) contradictsEarlierCell(cells []string, i int) bool {
	if i >= len(l.header.names) || l.header.names[i] == "" {
		return false
	}
	first := slices.Index(l.header.names, l.header.names[i])
	return first < i && clean(cells[first]) != clean(cells[i])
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
