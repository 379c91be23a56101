package devicelist

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// maxTitles limits the names of members and arrays that are kept to find the devices.
const maxTitles = 1000

// jsonShape is what the first document of a file has.
type jsonShape struct {
	titles []string              // of the values outside of arrays
	arrays map[string]*jsonArray // by path
}

// jsonArray is what the first entries of an array have.
type jsonArray struct {
	titles  []string
	entries int
}

func (a *jsonArray) hasOnlyKeys() bool { return a.entries == 0 || slices.Equal(a.titles, []string{""}) }

func addTitle(titles *[]string, title string) {
	if len(*titles) < maxTitles && !slices.Contains(*titles, title) {
		*titles = append(*titles, title)
	}
}

// surveyJSON reads the first document. With an error, the shape has what came before it.
func surveyJSON(in *bufio.Reader) (jsonShape, error) {
	s, w := jsonShape{arrays: map[string]*jsonArray{}}, newJSONWalker(in)
	err := w.walkValue("", 0, jsonVisitor{
		scalar: func(path string, _ json.Token) { addTitle(&s.titles, path) },
		array: func(path string) {
			if s.arrays[path] == nil && len(s.arrays) < maxTitles {
				s.arrays[path] = &jsonArray{}
			}
		},
		entry: func(path string, text []byte) error {
			a := s.arrays[path]
			if a == nil || a.entries == sampleRows {
				return nil
			}
			a.entries++
			members, err := listMembers(text)
			for _, m := range members {
				addTitle(&a.titles, m.path)
			}
			return err
		},
	})
	if err != nil {
		return s, w.explainError(err)
	}
	return s, nil
}

// findArrays returns the paths of the arrays that pass a test.
func (s jsonShape) findArrays(test func(path string, a *jsonArray) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.arrays)), func(path string) bool {
		return !test(path, s.arrays[path])
	})
}

// listHeading matches, after plainName, the names under which an array of plain texts or an empty one is the list.
var listHeading = regexp.MustCompile(`^(|keys|items|data|(device|thing|client)(id|name|key)?s)$`)

// openJSON finds the devices in JSON: one in each document, or in one array of each. first is the first line of JSON.
func (l *List) openJSON(in *bufio.Reader, first []byte) error {
	o := &l.options
	l.Form.Format, l.readRows = NDJSON, l.objects
	_, _, wrong, _ := object(first)
	if len(first) == 0 || wrong == "" && o.KeyColumn == "" {
		return nil
	}
	mayBeOurs := o.KeyColumn == "" && first[0] == '{' && bytes.Contains(first, []byte("key"))
	shape, err := surveyJSON(in)
	paths := shape.findArrays(func(path string, a *jsonArray) bool {
		if a.hasOnlyKeys() {
			named := listHeading.MatchString(plainName(path)) || path == o.KeyColumn
			return named && o.pickColumn(shape.titles) < 0
		}
		return o.pickColumn(a.titles) >= 0 || o.KeyColumn == "" && len(findCandidates(a.titles)) > 0
	})
	candidates := findCandidates(shape.titles)
	if o.KeyColumn == "" && len(paths) == 0 && (err != nil && mayBeOurs ||
		slices.ContainsFunc(candidates, func(title string) bool { return strings.EqualFold(title, "key") })) {
		return checkRivals(candidates) // each line gets its own verdict
	}
	if err != nil {
		return err
	}
	inDocuments := o.pickColumn(shape.titles) >= 0
	if len(paths) == 0 && !inDocuments && len(candidates) == 0 {
		paths = shape.findArrays(func(_ string, a *jsonArray) bool { return !a.hasOnlyKeys() })
	}
	switch {
	case len(paths) > 1 || len(paths) == 1 && inDocuments:
		return fmt.Errorf("the JSON may have devices in several places, among them %s; extract one array, "+
			"for example with: jq %s FILE", quoteAll(paths), quote("."+paths[0]))
	case len(paths) == 1:
		return l.adoptJSON(shape.arrays[paths[0]], &paths[0])
	case len(shape.titles) == 0:
		return errors.New("the JSON has no array of devices")
	}
	return l.adoptJSON(&jsonArray{shape.titles, 1}, nil)
}

// checkRivals refuses objects that name a device beside a member key, which may then be a secret.
func checkRivals(candidates []string) error {
	if slices.ContainsFunc(candidates, func(title string) bool { return deviceHeading.MatchString(plainName(title)) }) {
		return new(Options).explainColumns(candidates)
	}
	return nil
}

// adoptJSON reads the entries of the arrays at path as devices or, without a path, the documents themselves.
func (l *List) adoptJSON(a *jsonArray, path *string) error {
	l.Form.Format = JSON
	l.readRows = func(in *bufio.Reader, yield func(Row, error) bool) {
		w := newJSONWalker(in)
		if err := l.walkEntries(w, path, yield); err != nil && !errors.Is(err, errStopped) {
			yield(Row{}, w.explainError(err))
		}
	}
	if a.hasOnlyKeys() {
		l.header, l.foreign = newHeader([]string{""}, 0), true
		return nil
	}
	keyAt := l.options.pickColumn(a.titles)
	if keyAt < 0 {
		return l.options.explainColumns(a.titles)
	}
	return l.adoptHeader(newHeader(a.titles, keyAt))
}

// errStopped ends a walk whose rows are no longer wanted.
var errStopped = errors.New("stopped")

// nextPage matches, after plainName, the members by which APIs say that a list goes on.
var nextPage = regexp.MustCompile(`(next(page)?(token|cursor|marker|link)?|hasmore|continuationtoken)$`)

// walkEntries yields the devices of all documents, which may be the pages of one list.
func (l *List) walkEntries(w *jsonWalker, array *string, yield func(Row, error) bool) error {
	line := 0
	emit := func(text []byte) error {
		// Each row needs a number of its own, so entries that share a line count as lines.
		line = max(line+1, w.currentLine()-bytes.Count(text, []byte("\n")))
		if !yield(l.parseEntry(text, line), nil) {
			return errStopped
		}
		return nil
	}
	var more string
	for w.decoder.More() {
		var text []byte
		var err error
		if array != nil {
			more, err = walkPage(w, *array, emit)
		} else if text, err = w.readEntry(); err == nil {
			err = emit(text)
		}
		if err != nil {
			return err
		}
	}
	if more != "" {
		l.addNote(line, more, "the file is one page of a longer list; export the other pages too")
	}
	if _, err := w.decoder.Token(); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// walkPage emits the entries of one document's array. more is the member that announces another page.
func walkPage(w *jsonWalker, array string, emit func([]byte) error) (more string, err error) {
	found := 0
	err = w.walkValue("", 0, jsonVisitor{
		scalar: func(path string, value json.Token) {
			if value != nil && value != false && value != "" && nextPage.MatchString(plainName(path)) {
				more = path
			}
		},
		array: func(path string) {
			if path == array {
				found++
			}
		},
		entry: func(path string, text []byte) error {
			if path != array {
				return nil
			}
			return emit(text)
		},
	})
	if err == nil && found != 1 {
		err = fmt.Errorf("the document must have the array %s once, and has it %d times", quote(array), found)
	}
	return more, err
}

// parseEntry makes a device of an entry. Problems never show an entry of another system: it may have secrets.
func (l *List) parseEntry(text []byte, line int) Row {
	if !l.foreign {
		return l.parseObject(text, line)
	}
	row := Row{Line: line}
	members, err := listMembers(text)
	if err != nil {
		row.problem("", "", err.Error())
	}
	title := l.header.original[l.header.keyColumn()]
	var seen []string
	for _, m := range members {
		column := columnOf(m.path)
		if m.path == title {
			column = "key"
		} else if column == "" || column == "key" {
			continue
		}
		if slices.Contains(seen, column) {
			row.problem(m.path, "", "the member is there twice")
		} else if m.value != nil {
			row.setMember(column, m.value)
		}
		seen = append(seen, column)
	}
	if row.Device.Key == "" && len(row.Problems) == 0 {
		row.problem(title, "", "the entry has no key")
	}
	l.checkCluster(&row)
	return row
}

// setMember sets a column from a value of JSON.
func (r *Row) setMember(column string, token json.Token) {
	value, isText := token.(string)
	if !isText {
		value = fmt.Sprint(token)
	}
	wrong := setColumn(&r.Device, column, value)
	switch {
	case token == json.Delim('['), column == "key" && !isText && strings.Trim(value, "0123456789") != "":
		wrong = "the value must be text or a whole number"
	case column != "key" || wrong != "":
	case Strange(value) != "":
		wrong = Strange(value)
	case strings.TrimFunc(value, isBlank) != value:
		r.warn(value, warnSpaces)
	case Ordinary(value) != value:
		r.warn(value, warnUnusual)
	}
	if wrong != "" {
		r.problem(column, value, wrong)
	}
}
