package devicelist

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

const (
	// maxEntry limits one entry of JSON, and one row of a workbook.
	maxEntry = 1 << 20
	// maxDepth limits how deep the objects of an envelope are nested.
	maxDepth = 32
)

// lineCounter counts the line ends that are written to it.
type lineCounter int

// Write implements io.Writer.
func (c *lineCounter) Write(p []byte) (int, error) {
	*c += lineCounter(bytes.Count(p, []byte("\n")))
	return len(p), nil
}

// jsonWalker reads JSON documents of any size, one entry of an array at a time.
type jsonWalker struct {
	decoder *json.Decoder
	limit   budget
	lines   lineCounter // that the decoder has read
}

// jsonVisitor gets the parts of a document. A path joins the names of the enclosing members with dots.
type jsonVisitor struct {
	scalar func(path string, value json.Token)
	array  func(path string)
	entry  func(path string, text []byte) error
}

func newJSONWalker(in *bufio.Reader) *jsonWalker {
	w := &jsonWalker{}
	w.limit = budget{from: io.TeeReader(in, &w.lines), left: maxEntry}
	w.decoder = json.NewDecoder(&w.limit)
	w.decoder.UseNumber()
	return w
}

// currentLine returns the line of the next byte.
func (w *jsonWalker) currentLine() int {
	var ahead lineCounter
	_, _ = io.Copy(&ahead, w.decoder.Buffered())
	return int(w.lines-ahead) + 1
}

// readEntry returns the text of the next value.
func (w *jsonWalker) readEntry() (text json.RawMessage, err error) {
	w.limit.left = maxEntry
	err = w.decoder.Decode(&text)
	return text, err
}

// walkValue visits the next value. It does not look into the entries of arrays.
func (w *jsonWalker) walkValue(path string, depth int, v jsonVisitor) error {
	w.limit.left = maxEntry
	token, err := w.decoder.Token()
	switch {
	case err != nil:
		return err
	case depth > maxDepth:
		return fmt.Errorf("objects are nested more than %d deep", maxDepth)
	case token == json.Delim('['):
		v.array(path)
		for err == nil && w.decoder.More() {
			var text []byte
			if text, err = w.readEntry(); err == nil {
				err = v.entry(path, text)
			}
		}
	case token == json.Delim('{'):
		for err == nil && w.decoder.More() {
			if token, err = w.decoder.Token(); err == nil {
				err = w.walkValue(strings.TrimPrefix(path+"."+short(fmt.Sprint(token)), "."), depth+1, v)
			}
		}
	default:
		v.scalar(path, token)
		return nil
	}
	if err == nil {
		_, err = w.decoder.Token() // the closing bracket
	}
	return err
}

// explainError gives an error of the walk its line.
func (w *jsonWalker) explainError(err error) error {
	line := w.currentLine()
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("line %d: the JSON ends too early; the file is cut off", w.lines+1)
	case errors.Is(err, errRecord):
		return fmt.Errorf("line %d: an entry has more than %d bytes", line, maxEntry)
	case errors.As(err, new(*json.SyntaxError)):
		return fmt.Errorf("line %d or below: not valid JSON: %w; "+
			"JSON has straight double quotes, no comments and no comma before a closing bracket", line, err)
	}
	return fmt.Errorf("line %d: %w", line, err)
}

// member is a value in an entry, under its path. An array has the value '['.
type member struct {
	path  string
	value json.Token
}

// listMembers flattens an entry. One that is no object has one member with an empty path.
func listMembers(text []byte) (out []member, err error) {
	w := jsonWalker{decoder: json.NewDecoder(bytes.NewReader(text))}
	w.decoder.UseNumber()
	err = w.walkValue("", 0, jsonVisitor{
		scalar: func(path string, value json.Token) { out = append(out, member{path, value}) },
		array:  func(path string) { out = append(out, member{path, json.Delim('[')}) },
		entry:  func(string, []byte) error { return nil },
	})
	return out, err
}
