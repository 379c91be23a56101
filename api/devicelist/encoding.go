package devicelist

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/wlynxg/chardet"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
)

const (
	// maxSample limits the words beyond ASCII that are kept to recognize a code page.
	maxSample = 4096
	// enoughWords is how many different words beyond ASCII it takes to be sure of a code page: "Kühl" in windows-1252 is also valid Chinese.
	enoughWords = 5
	// enoughConfidence is that of the detector. It gives code pages of Western Europe 0.73 at most; alike decides on those.
	enoughConfidence = 0.9
)

// western are code pages that have the letters of Western Europe in the same places, and some others in different ones.
var western = []string{"windows-1252", "windows-1250", "windows-1254", "windows-1257"}

// candidates are shown for a doubtful value, most usual first.
var candidates = []string{"windows-1252", "windows-1250", "windows-1251", "gb18030", "shift_jis", "big5", "euc-kr"}

// namedEncoding is an encoding and its usual name.
type namedEncoding struct {
	encoding.Encoding
	name string
}

var utf8Encoding = named("utf-8")

// lookup returns an encoding by any name that browsers accept.
func lookup(name string) (namedEncoding, error) {
	e, err := htmlindex.Get(strings.TrimSpace(name))
	if err != nil {
		return namedEncoding{}, fmt.Errorf("encoding %q is not known; examples are utf-8, utf-16le, windows-1252, shift_jis and gb18030", name)
	}
	canonical, err := htmlindex.Name(e)
	return namedEncoding{e, canonical}, err
}

// named is lookup for names in this file.
func named(name string) namedEncoding {
	e, err := lookup(name)
	if err != nil {
		panic(err)
	}
	return e
}

// word is a piece of text with bytes beyond ASCII that are not UTF-8, and the line in which it stands.
type word struct {
	text string
	line int
}

// detect finds the encoding of everything that r has. It is sure or returns an error. charset is what the sender says, "" for nothing.
func detect(r io.Reader, charset string) (namedEncoding, error) {
	raw := bufio.NewReaderSize(r, 64<<10)
	head, err := raw.Peek(4096)
	if err != nil && !errors.Is(err, io.EOF) {
		return namedEncoding{}, fmt.Errorf("read device list: %w", err)
	}
	if e, ok := unicodeForm(head); ok {
		return e, nil
	}
	if kind := binaryKind(head); kind != "" {
		return namedEncoding{}, errors.New(kind)
	}
	words, valid, err := foreignWords(bufio.NewReaderSize(&lineEnds{from: raw}, maxRecord))
	switch {
	case err != nil:
		return namedEncoding{}, fmt.Errorf("read device list: %w", err)
	case len(words) == 0:
		return utf8Encoding, nil
	case valid > 0:
		return namedEncoding{}, fmt.Errorf("line %d: most of the file is UTF-8, but %s is not: the text is damaged; correct it and save the file as UTF-8",
			words[0].line, quote(words[0].text))
	}
	// Many programs send utf-8 or us-ascii whatever the text is.
	if e, err := lookup(charset); err == nil && e.name != utf8Encoding.name && !strings.Contains(strings.ToLower(charset), "ascii") && readable(e, words) {
		return e, nil
	}
	if e, ok := codePage(words); ok {
		return e, nil
	}
	return namedEncoding{}, doubtful(words[0])
}

// unicodeForm recognizes a byte order mark, and UTF-16 without one: every other byte of ordinary text is then zero.
func unicodeForm(head []byte) (namedEncoding, bool) {
	switch {
	case bytes.HasPrefix(head, []byte("\xef\xbb\xbf")):
		return utf8Encoding, true
	case bytes.HasPrefix(head, []byte("\xff\xfe")):
		return named("utf-16le"), true
	case bytes.HasPrefix(head, []byte("\xfe\xff")):
		return named("utf-16be"), true
	}
	var zeros [2]int
	for i, b := range head {
		if b == 0 {
			zeros[i%2]++
		}
	}
	switch half := len(head) / 2; {
	case half < 4:
	case zeros[1] > half*2/3 && zeros[0] == 0:
		return named("utf-16le"), true
	case zeros[0] > half*2/3 && zeros[1] == 0:
		return named("utf-16be"), true
	}
	return namedEncoding{}, false
}

// binaryKind says what to do about a file that is no text at all.
func binaryKind(head []byte) string {
	switch {
	case bytes.HasPrefix(head, []byte("\xd0\xcf\x11\xe0")):
		return "this is an old Excel workbook, or one with a password; save the table as .xlsx without one, or as CSV UTF-8"
	case bytes.HasPrefix(head, []byte("\x1f\x8b")), bytes.HasPrefix(head, []byte("\x28\xb5\x2f\xfd")):
		return "this file is compressed; unpack it first, for example: zcat FILE | turnout device import -"
	case bytes.HasPrefix(head, []byte("%PDF")):
		return "this is a PDF document; a device list is CSV, .xlsx or JSON"
	}
	return ""
}

// foreignWords returns different words that are not UTF-8, and how many lines and words beyond ASCII are.
func foreignWords(in *bufio.Reader) (words []word, valid int, err error) {
	seen := map[string]bool{}
	for line := 1; ; line++ {
		text, err := in.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			text = completeRune(bytes.Clone(text), in)
		}
		switch {
		case ascii(text):
		case utf8.Valid(text):
			valid++
		default:
			for _, w := range bytes.FieldsFunc(text, isSeparator) {
				switch {
				case ascii(w):
				case utf8.Valid(w):
					valid++
				case !seen[string(w)] && len(words) < maxSample:
					seen[string(w)] = true
					words = append(words, word{string(w), line})
				}
			}
		}
		switch {
		case errors.Is(err, io.EOF):
			return words, valid, nil
		case errors.Is(err, bufio.ErrBufferFull):
			line-- // JSON may be one line of any length
		case err != nil:
			return nil, 0, err
		}
	}
}

// completeRune appends the rest of the UTF-8 character in which a piece of text ends.
func completeRune(text []byte, in *bufio.Reader) []byte {
	next, _ := in.Peek(utf8.UTFMax - 1)
	n := 0
	for n < len(next) && !utf8.RuneStart(next[n]) {
		n++
	}
	text = append(text, next[:n]...)
	_, _ = in.Discard(n)
	return text
}

// isSeparator is for text of any code page. "|" is not among them: it can be the second byte of an Asian character.
func isSeparator(r rune) bool { return r < ' ' || r == ',' || r == ';' || r == '"' }

func ascii(b []byte) bool {
	for _, c := range b {
		if c >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// codePage finds the encoding of words if there are enough of them and no other reading is likely.
func codePage(words []word) (namedEncoding, bool) {
	if len(words) < enoughWords {
		return namedEncoding{}, false
	}
	var sample strings.Builder
	for _, w := range words {
		sample.WriteString(w.text + "\n")
	}
	for _, r := range chardet.DetectAll([]byte(sample.String())) {
		if r.Confidence < enoughConfidence {
			continue
		}
		name := r.Encoding
		if name == "GB2312" { // of which it is a part
			name = "gb18030"
		}
		if e, err := lookup(name); err == nil && readable(e, words) {
			return e, true
		}
	}
	if alike(words) {
		return named(western[0]), true
	}
	return namedEncoding{}, false
}

// readable reports whether an encoding has a character for all of the bytes.
func readable(e namedEncoding, words []word) bool {
	return !slices.ContainsFunc(words, func(w word) bool { return strings.ContainsRune(decode(e, w.text), utf8.RuneError) })
}

// alike reports whether the words are of Western Europe and read the same in all of its code pages: single letters beyond ASCII, each beside
// letters of ASCII. Asian text has them in pairs.
func alike(words []word) bool {
	for _, w := range words {
		first := decode(named(western[0]), w.text)
		for _, other := range western[1:] {
			if decode(named(other), w.text) != first {
				return false
			}
		}
		before := false
		for _, r := range first {
			beyond := r >= utf8.RuneSelf
			if beyond && (before || !unicode.IsLetter(r)) {
				return false
			}
			before = beyond
		}
	}
	return true
}

func decode(e namedEncoding, text string) string {
	out, err := e.NewDecoder().String(text)
	if err != nil {
		return string(utf8.RuneError)
	}
	return out
}

// doubtful shows how a word reads in the usual encodings, so that a person can choose.
func doubtful(w word) error {
	var readings []string
	seen := map[string]bool{}
	for _, name := range candidates {
		text := decode(named(name), w.text)
		if !strings.ContainsRune(text, utf8.RuneError) && !strings.ContainsFunc(text, unicode.IsControl) && !seen[text] && len(readings) < 4 {
			seen[text] = true
			readings = append(readings, fmt.Sprintf("%s as %s", quote(text), name))
		}
	}
	if len(readings) == 0 {
		return fmt.Errorf("line %d: the file is not UTF-8 and its encoding is not known; save it as UTF-8", w.line)
	}
	return fmt.Errorf("line %d: the file is not UTF-8 and its encoding is not certain: a value reads %s; name the encoding (--encoding) or save the file as UTF-8",
		w.line, strings.Join(readings, ", "))
}
