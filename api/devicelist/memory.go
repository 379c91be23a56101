package devicelist

import (
	"archive/zip"
	"bufio"
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/encoding/htmlindex"
)

// The size of a workbook says little about its memory: the library makes a structure of hundreds of bytes from an element
// of five, and copies a shared string for each cell that names it. So the parts are measured before the library sees them.

// Estimates, in bytes.
const (
	rowBytes      = 12   // the hash of a row's key
	repeatBytes   = 256  // a key with several rows, beyond its text
	partBytes     = 1024 // an entry or folder of a ZIP archive
	elementBytes  = 512  // a decoded XML element
	stringBytes   = 144  // one of the two elements of a plain shared string
	maxFormatText = 1024 // of a number format; Excel allows 255 characters
)

const (
	maxXMLDepth = 256
	// maxExpansion is how many times Options.MaxWorkbookBytes the decoded elements may take.
	maxExpansion = 8
)

var errMemory = errors.New("the list needs too much memory")

func (o *Options) reserveMemory(bytes int64) error {
	if o.Reserve != nil && !o.Reserve(bytes) {
		return errMemory
	}
	return nil
}

// workbookCost has the figures that decide how much memory the library needs.
type workbookCost struct {
	decoded       int64   // bytes of what it decodes as a whole
	widest        rowCost // the maximum of each figure
	longestString int64   // of the shared strings
	repeats       int64   // how often a number format repeats a cell's text
}

// rowCost counts what the cells of one row contain.
type rowCost struct{ elements, values, text int64 }

// reserveParts reserves the memory for opening the workbook and reading any one row.
func (b *workbook) reserveParts() error {
	if b.options.Reserve == nil {
		return nil
	}
	cost, unpacked := workbookCost{repeats: 1}, int64(0)
	for _, f := range b.archive.File {
		folders := strings.Count(f.Name, "/") + strings.Count(f.Name, `\`)
		unpacked += 2*int64(f.UncompressedSize64) + partBytes*int64(folders) // the library's buffer doubles at the end
		if err := cost.measurePart(f, maxExpansion*b.limit); err != nil {
			return fmt.Errorf("part %s of the workbook %w; save the sheet as CSV UTF-8", quote(f.Name), err)
		}
	}
	return b.options.reserveMemory(unpacked + cost.sumBytes())
}

func (c *workbookCost) sumBytes() int64 {
	text := c.widest.text + c.widest.values*(c.longestString+maxFormatText)
	return c.decoded + c.widest.elements*elementBytes + 2*text*c.repeats
}

// measurePart ignores damage: the library stops at the same place, and reports it if the part matters.
func (c *workbookCost) measurePart(f *zip.File, limit int64) error {
	part, err := f.Open()
	if err != nil {
		return nil
	}
	defer part.Close()
	limited := &budget{from: part, left: maxEntry}
	in := bufio.NewReader(limited)
	head, _ := in.Peek(512)
	if before, _, _ := bytes.Cut(head, []byte("<")); bytes.IndexByte(before, 0) >= 0 { // a picture, for example
		return nil
	}
	decoder := xml.NewDecoder(in)
	decoder.CharsetReader = decodeCharset
	scan := partScan{workbookCost: c, whole: isDecodedWhole(f.Name)}
	for c.sumBytes() <= limit && scan.depth <= maxXMLDepth {
		limited.left = maxEntry
		token, err := decoder.RawToken()
		if errors.Is(err, errRecord) {
			return errors.New("has a value that is too long")
		} else if err != nil {
			return nil
		}
		scan.addToken(token)
	}
	return errors.New("needs too much memory")
}

func decodeCharset(name string, in io.Reader) (io.Reader, error) {
	encoding, err := htmlindex.Get(name)
	if err != nil {
		return nil, err
	}
	return encoding.NewDecoder().Reader(in), nil
}

// isDecodedWhole reports whether the library keeps all elements of a part. It reads sheets row by row.
func isDecodedWhole(name string) bool {
	name = path.Base(strings.ToLower(strings.ReplaceAll(name, `\`, "/")))
	return path.Ext(name) == ".rels" || slices.Contains([]string{
		"[content_types].xml", "workbook.xml", "styles.xml", "theme1.xml", "calcchain.xml", "sharedstrings.xml",
	}, name)
}

// partScan adds the tokens of one part to a workbookCost. Any part may be linked as a sheet.
type partScan struct {
	*workbookCost
	whole           bool // see isDecodedWhole
	root            string
	depth           int
	cellDepth       int // 0 outside a cell
	number, highest int // of rows
	row             rowCost
	stringText      int64 // of the present shared string
}

func (s *partScan) addToken(token xml.Token) {
	switch t := token.(type) {
	case xml.StartElement:
		if s.depth++; s.root == "" {
			s.root = t.Name.Local
			s.whole = s.whole || s.root == "workbook"
		}
		s.addElement(t)
		s.addToRow(t)
	case xml.EndElement:
		if s.depth--; s.depth < s.cellDepth {
			s.cellDepth = 0
		}
		if s.depth == 1 {
			s.stringText = 0
		}
	case xml.CharData:
		s.addText(int64(len(t)))
	}
	s.widest = rowCost{
		max(s.widest.elements, s.row.elements), max(s.widest.values, s.row.values), max(s.widest.text, s.row.text),
	}
}

func (s *partScan) addText(length int64) {
	if s.whole {
		s.decoded += length
	}
	if s.cellDepth > 0 {
		s.row.text += length
	}
	if s.root == "sst" {
		s.stringText += length
		s.longestString = max(s.longestString, s.stringText)
	}
}

func (s *partScan) addElement(e xml.StartElement) {
	const usualAttributes = 32 // more are namespaces, which the decoder keeps
	s.decoded += int64(max(0, len(e.Attr)-usualAttributes)) * stringBytes
	switch name := e.Name.Local; {
	case name == "mergeCell", s.root == "calcChain", s.root == "sst" && (name == "si" || name == "t"):
		s.decoded += stringBytes
	case s.whole:
		s.decoded += elementBytes
	default:
		return
	}
	for _, a := range e.Attr {
		if s.decoded += int64(len(a.Value)); a.Name.Local == "formatCode" {
			s.repeats = max(s.repeats, int64(strings.Count(a.Value, "@")+len(a.Value)/maxFormatText))
			s.decoded += int64(len(a.Value)) * stringBytes // the tokens of the format
		}
	}
}

func (s *partScan) addToRow(e xml.StartElement) {
	switch name := e.Name.Local; {
	case s.cellDepth > 0:
		if s.row.elements++; name == "v" {
			s.row.values++
		}
	case name == "c":
		if s.cellDepth = s.depth; s.root != "calcChain" { // its elements have the same name, and are counted already
			s.row.elements++
		}
	case name == "row":
		s.number++
		for _, a := range e.Attr {
			if a.Name.Local == "r" {
				s.number, _ = strconv.Atoi(a.Value)
			}
		}
		if s.number > s.highest { // the library joins rows that are out of order
			s.highest, s.row = s.number, rowCost{}
		}
	}
}
