package devicelist

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/xuri/excelize/v2"
)

// doubtMark separates what a cell shows from why it cannot be trusted. XML cannot contain it.
const doubtMark = "\x00\xfd"

// sheet is a sheet of a workbook as CSV.
type sheet struct {
	text        bytes.Buffer
	rows        int
	firstHidden int
	merged      []string // ranges such as B2:B9

	book    *workbook
	numeric map[int][]int // by column from 1: the rows that store a number there
	arrays  []cellRange   // of array formulas; only the first cell of each has the formula
}

type cellRange struct{ left, right, bottom int }

// storedRow is what the library does not tell about a row: the types and stored values of its cells.
type storedRow struct {
	Number int          `xml:"r,attr"`
	Hidden bool         `xml:"hidden,attr"`
	Cells  []storedCell `xml:"c"`
}

type storedCell struct {
	Name    string  `xml:"r,attr"`
	Type    string  `xml:"t,attr"`
	Style   int     `xml:"s,attr"`
	Value   *string `xml:"v"`
	Formula *struct {
		Type  string `xml:"t,attr"`
		Range string `xml:"ref,attr"`
	} `xml:"f"`
}

// convertSheet takes the text of each cell from the library, and compares it with the stored value. That second
// reading also finds damaged XML, which the library takes for the end of the sheet.
func (b *workbook) convertSheet(name string) (*sheet, error) {
	part, err := b.openSheetXML(name)
	if err != nil {
		return nil, err
	}
	defer part.Close()
	shown, err := b.file.Rows(name)
	if err != nil {
		return nil, err
	}
	defer shown.Close()
	s, limited := &sheet{book: b, numeric: map[int][]int{}}, &budget{from: part}
	reserved := 0
	for decoder := xml.NewDecoder(limited); int64(s.text.Len()) <= b.limit; {
		if err := b.options.reserveMemory(2 * int64(s.text.Cap()-reserved)); err != nil { // also for s.numeric
			return nil, err
		}
		reserved = s.text.Cap()
		limited.left = maxEntry
		switch err := s.readElement(decoder, shown); {
		case errors.Is(err, io.EOF):
			return s, nil
		case errors.Is(err, errRecord):
			return nil, fmt.Errorf("near row %d: a row is too long; delete the columns that are not needed", s.rows)
		case err != nil:
			return nil, fmt.Errorf("the workbook is damaged after row %d: %w", s.rows, err)
		}
	}
	return nil, b.tooLarge()
}

// readElement reads the next token of a sheet, or the next row.
func (s *sheet) readElement(decoder *xml.Decoder, shown *excelize.Rows) error {
	token, err := decoder.Token()
	switch start, _ := token.(xml.StartElement); start.Name.Local {
	case "row":
		var row storedRow
		if err = decoder.DecodeElement(&row, &start); err == nil {
			err = s.addRow(&row, shown)
		}
	case "mergeCell":
		var merge struct {
			Range string `xml:"ref,attr"`
		}
		err = decoder.DecodeElement(&merge, &start)
		s.merged = append(s.merged, merge.Range)
	}
	return err
}

// addRow writes a row, after an empty line for each row that the file leaves out.
func (s *sheet) addRow(row *storedRow, shown *excelize.Rows) error {
	number := cmp.Or(row.Number, s.rows+1)
	if number <= s.rows {
		return errors.New("the rows are out of order")
	}
	for s.rows < number {
		if !shown.Next() {
			return cmp.Or(shown.Error(), io.ErrUnexpectedEOF)
		}
		if s.rows++; s.rows < number {
			s.text.WriteByte('\n')
		}
	}
	cells, err := shown.Columns()
	if err != nil {
		return err
	}
	column := 0
	for _, c := range row.Cells {
		before := column
		if column++; c.Name != "" {
			column, _, _ = excelize.CellNameToCoordinates(c.Name)
		}
		if column <= before {
			return errors.New("the cells are out of order")
		}
		if computed := s.isComputed(&c, column, number); computed || c.value() != "" {
			cells = append(cells, make([]string, max(0, column-len(cells)))...)
			cells[column-1] = c.chooseText(cells[column-1], computed, s.book)
			if c.Type == "" || c.Type == "n" {
				s.numeric[column] = append(s.numeric[column], number)
			}
		}
	}
	if row.Hidden && len(cells) > 0 {
		s.firstHidden = cmp.Or(s.firstHidden, number)
	}
	return s.writeLine(cells)
}

// isComputed reports whether a formula gives a cell its value. It must see all cells in their order.
func (s *sheet) isComputed(c *storedCell, column, row int) bool {
	s.arrays = slices.DeleteFunc(s.arrays, func(r cellRange) bool { return r.bottom < row })
	if c.Formula == nil {
		return slices.ContainsFunc(s.arrays, func(r cellRange) bool { return r.left <= column && column <= r.right })
	}
	if _, end, found := strings.Cut(c.Formula.Range, ":"); found && c.Formula.Type == "array" && len(s.arrays) < maxTitles {
		right, bottom, _ := excelize.CellNameToCoordinates(end)
		s.arrays = append(s.arrays, cellRange{column, right, bottom})
	}
	return true
}

// cellEscapes keeps a row in one line. Like a line end, \v is trimmed around a value and refused within one.
var cellEscapes = strings.NewReplacer("\n", "\v", "\r", "\v", `"`, `""`)

// writeLine quotes only where it must: quotes would make the spaces around a key a part of it.
func (s *sheet) writeLine(cells []string) error {
	start := s.text.Len()
	for i, cell := range cells {
		if i > 0 {
			s.text.WriteByte(',')
		}
		if cell = cellEscapes.Replace(cell); strings.ContainsAny(cell, `",`) {
			cell = `"` + cell + `"`
		}
		if s.text.WriteString(cell); s.text.Len()-start >= maxRecord {
			return errRecord
		}
	}
	return s.text.WriteByte('\n')
}

func (c *storedCell) value() string { return *cmp.Or(c.Value, new("")) }

// chooseText returns the value that a cell means. A number counts only if it is shown with its own digits.
func (c *storedCell) chooseText(shown string, computed bool, book *workbook) string {
	const retype = "; format the column as text and enter it again"
	switch {
	case c.Type == "inlineStr" && shown != "":
		return shown
	case c.Value == nil, c.value() == "" && (c.Type != "str" || book.stale):
		return doubtMark + "the formula has no stored result; open the workbook in a spreadsheet and save it"
	case computed && book.stale && c.value() == "0" && c.Type != "b" && c.Type != "s":
		return shown + doubtMark + "the formula was never calculated; recalculate the workbook in a spreadsheet and save it"
	case c.Type == "e":
		return shown + doubtMark + "this is the error of a formula"
	case c.Type != "" && c.Type != "n" && c.Type != "d":
		return shown
	}
	number, err := strconv.ParseFloat(c.value(), 64)
	digits := strconv.FormatFloat(number, 'f', -1, 64)
	switch {
	case err != nil || number != math.Trunc(number):
	case len(digits) > spreadsheetDigits:
		return shown + doubtMark + "a spreadsheet keeps only 15 digits of a number" + retype
	case strings.TrimLeft(shown, "0") == strings.TrimLeft(digits, "0"):
		return shown // with the zeros of a format such as 000000
	case shortened.MatchString(shown) && len(digits) > 11 && !strings.HasSuffix(digits, "00000") && book.isGeneral(c.Style):
		return digits // an IMEI; zeros at the end or a scientific format would be what is left of 12E10
	}
	return shown + doubtMark + "the cell is a date, a fraction or a formatted number" + retype
}
