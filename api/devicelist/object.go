package devicelist

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"unicode/utf8"

	"github.com/turnout-mqtt/turnout/api/client"
)

// parseObject makes a device of an object with the members of an export.
func (l *List) parseObject(text []byte, line int) Row {
	device, value, wrong, exact := object(text)
	var dropped []string
	if strings.Contains(wrong, "unknown field") && !paddedBase64.MatchString(device.Key) {
		if text, dropped = dropUnknownMembers(text); len(dropped) > 0 {
			device, value, wrong, _ = object(text)
			exact = false
		}
	}
	row := Row{Line: line, Device: device}
	for _, name := range dropped {
		if len(l.notes) < maxProblems {
			l.addNote(line, name, "the member "+quote(name)+" is ignored")
		}
	}
	l.tidied = l.tidied || !exact
	if wrong != "" {
		row.problem("", value, wrong)
	} else if wrong := checkKey(device.Key); wrong != "" {
		row.problem("key", device.Key, wrong)
	}
	l.checkCluster(&row)
	return row
}

// explainDecoding puts an error of the decoder into the words of JSON.
func explainDecoding(err error) string {
	var mismatch *json.UnmarshalTypeError
	switch {
	case !errors.As(err, &mismatch):
		return strings.TrimPrefix(err.Error(), "json: ")
	case mismatch.Field == "":
		return "it must be an object"
	case mismatch.Type.Kind() == reflect.Bool:
		return mismatch.Field + " must be true or false"
	}
	return mismatch.Field + " must be text in quotes"
}

// object reads one line of NDJSON and says what is wrong with it. exact is false if the names of its members have other letter cases than those of a device.
func object(text []byte) (d client.DeviceLine, value, wrong string, exact bool) {
	if plainObject(text, &d) {
		return d, "", "", true
	}
	d = client.DeviceLine{}
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&d); errors.Is(err, io.ErrUnexpectedEOF) {
		return d, string(text), "the object does not end in its line; write each device in one line, as jq -c does", true
	} else if err != nil {
		return d, string(text), "the line is not a device: " + explainDecoding(err), true
	}
	if end := dec.InputOffset(); end < int64(len(text)) {
		return d, string(text[end:]), "there is more text behind the object", true
	}
	wrong, exact = members(text)
	if wrong == "" && strings.ContainsRune(d.Key, utf8.RuneError) {
		wrong = "the key has a character that an earlier program could not read (U+FFFD)"
	}
	return d, string(text), wrong, exact
}

// members looks for what a decoder passes over in an object that it can read: names that come twice, and null.
func members(text []byte) (wrong string, exact bool) {
	dec := json.NewDecoder(bytes.NewReader(text))
	_, _ = dec.Token() // the brace
	seen := map[string]bool{}
	exact = true
	for dec.More() {
		token, _ := dec.Token()
		name := fmt.Sprint(token)
		plain := strings.ToLower(name)
		exact = exact && plain == name
		value, err := dec.Token()
		switch {
		case err != nil:
			return "the line is not a device", exact
		case seen[plain]:
			return plain + " is there twice", exact
		case value == nil:
			return plain + " is null; leave it out to keep what is stored", exact
		}
		seen[plain] = true
	}
	return "", exact
}

// ParseExported quickly reads a line in the exact form of an export. For any other line ok is false.
func ParseExported(text []byte) (d client.DeviceLine, ok bool) {
	if !utf8.Valid(text) || !plainObject(text, &d) {
		return client.DeviceLine{}, false
	}
	return d, true
}

// plainObject reads an object as exports have it: without white space, escapes, null or repeated names. That is most of a large list, and takes a tenth
// of the time that a JSON decoder needs. It reports false for anything else.
func plainObject(text []byte, d *client.DeviceLine) bool {
	if len(text) < 2 || text[0] != '{' || text[len(text)-1] != '}' {
		return false
	}
	for rest := text[1:]; ; rest = rest[1:] {
		name, after, ok := plainString(rest)
		if !ok || len(after) < 2 || after[0] != ':' {
			return false
		}
		rest = after[1:]
		var value string
		var truth bool
		switch {
		case rest[0] == '"':
			var v []byte
			if v, rest, ok = plainString(rest); !ok {
				return false
			}
			value = string(v)
		case bytes.HasPrefix(rest, []byte("true")):
			truth, rest = true, rest[4:]
		case bytes.HasPrefix(rest, []byte("false")):
			rest = rest[5:]
		default:
			return false
		}
		isText := after[1] == '"'
		switch {
		case isText && string(name) == "key" && d.Key == "" && value != "":
			d.Key = value
		case isText && string(name) == "cluster" && d.Cluster == nil:
			d.Cluster = pointer(value)
		case isText && string(name) == "pin" && d.Pin == nil:
			d.Pin = pointer(value)
		case !isText && string(name) == "pin_strict" && d.PinStrict == nil:
			d.PinStrict = pointer(truth)
		case !isText && string(name) == "blocked" && d.Blocked == nil:
			d.Blocked = pointer(truth)
		default:
			return false
		}
		if len(rest) == 1 {
			return true // the brace
		}
		if len(rest) == 0 || rest[0] != ',' {
			return false
		}
	}
}

// pointer allocates only what is kept: the address of a variable of the loop would cost an allocation for each name.
func pointer[T any](v T) *T { return &v }

// plainString splits a string without escapes from what follows it.
func plainString(text []byte) (value, rest []byte, ok bool) {
	if len(text) == 0 || text[0] != '"' {
		return nil, nil, false
	}
	end := bytes.IndexByte(text[1:], '"')
	if end < 0 {
		return nil, nil, false
	}
	value, rest = text[1:1+end], text[end+2:]
	for _, c := range value {
		if c < ' ' || c == '\\' {
			return nil, nil, false
		}
	}
	return value, rest, true
}
