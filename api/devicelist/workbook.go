package devicelist

import (
	"archive/zip"
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/xuri/excelize/v2"
)

// defaultMaxWorkbook has room for the 1,048,576 rows of a sheet.
const defaultMaxWorkbook = 512 << 20

// zipMagic begins a ZIP archive, and so an .xlsx file (ECMA-376).
const zipMagic = "PK\x03\x04"

// workbook is an .xlsx file in memory.
type workbook struct {
	file    *excelize.File
	archive *zip.Reader
	limit   int64
	options *Options
	// stale says that the writer left formulas for a spreadsheet to calculate. Such programs store 0 as their result.
	stale bool
}

// isGeneral reports whether a style has no number format.
func (b *workbook) isGeneral(style int) bool {
	s, err := b.file.GetStyle(style)
	return style == 0 || err == nil && s.NumFmt == 0 && s.CustomNumFmt == nil ||
		err == nil && s.CustomNumFmt != nil && strings.EqualFold(*s.CustomNumFmt, "General")
}

// readStale reads the calculation properties. The library cannot tell a false attribute from a missing one.
func (b *workbook) readStale() (bool, error) {
	text, err := fs.ReadFile(b.archive, "xl/workbook.xml")
	if err != nil {
		return false, err
	}
	var book struct {
		Calc struct {
			OnLoad    bool `xml:"fullCalcOnLoad,attr"`
			OnSave    bool `xml:"calcOnSave,attr"`
			Completed bool `xml:"calcCompleted,attr"`
		} `xml:"calcPr"`
	}
	book.Calc.OnSave, book.Calc.Completed = true, true // the defaults of ECMA-376
	err = xml.Unmarshal(text, &book)
	return book.Calc.OnLoad || !book.Calc.OnSave || !book.Calc.Completed, err
}

// openWorkbook turns one sheet into CSV with a line for each row, so that every check of a table applies to it.
func (l *List) openWorkbook() error {
	book, err := loadWorkbook(l.in, &l.options)
	if err != nil {
		return err
	}
	defer book.file.Close()
	name, err := l.chooseSheet(book)
	if err != nil {
		return err
	}
	s, err := book.convertSheet(name)
	if err != nil {
		return fmt.Errorf("read sheet %s: %w", quote(name), err)
	}
	l.in, l.encoding, l.options.Separator = bytes.NewReader(s.text.Bytes()), utf8Encoding, ','
	text, err := l.text()
	if err != nil {
		return err
	}
	if err := l.openTable(text); err != nil {
		return fmt.Errorf("sheet %s: %w", quote(name), err)
	}
	l.Form = Form{Format: XLSX, Header: l.header.line, Sheet: name}
	l.numericRows = s.numeric[l.header.keyColumn()+1]
	if s.firstHidden > 0 {
		l.addNote(s.firstHidden, name, "the sheet has rows that are hidden or filtered out; they are read too")
	}
	return l.checkMerged(s.merged)
}

// readPacked reads the file, and reserves the memory for it, the library's copy and the archive's directory.
func (b *workbook) readPacked(in io.ReadSeeker) ([]byte, error) {
	size, err := in.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, fmt.Errorf("read workbook: %w", err)
	}
	if size > b.limit {
		return nil, b.tooLarge()
	}
	if err := b.options.reserveMemory(3 * size); err != nil {
		return nil, err
	}
	packed, err := readStart(in, int(size))
	if err != nil {
		return nil, fmt.Errorf("read workbook: %w", err)
	}
	const entryMagic = "PK\x01\x02"
	return packed, b.options.reserveMemory(partBytes * int64(bytes.Count(packed, []byte(entryMagic))))
}

// loadWorkbook unpacks a workbook within the limits of o.
func loadWorkbook(in io.ReadSeeker, o *Options) (*workbook, error) {
	limit := cmp.Or(o.MaxWorkbookBytes, defaultMaxWorkbook)
	b := &workbook{limit: limit, options: o}
	packed, err := b.readPacked(in)
	if err != nil {
		return nil, err
	}
	if b.archive, err = zip.NewReader(bytes.NewReader(packed), int64(len(packed))); err != nil {
		return nil, fmt.Errorf("the workbook is damaged or cut off: %w", err)
	}
	left := uint64(limit)
	for _, f := range b.archive.File { // archive/zip fails for a part that is larger than it claims
		if f.UncompressedSize64 > left {
			return nil, b.tooLarge()
		}
		left -= f.UncompressedSize64
	}
	if !slices.ContainsFunc(b.archive.File, func(f *zip.File) bool { return f.Name == "xl/workbook.xml" }) {
		return nil, errors.New("this ZIP archive is not an .xlsx workbook; unpack it, or save the table as .xlsx or CSV")
	}
	if err := b.reserveParts(); err != nil {
		return nil, err
	}
	if b.stale, err = b.readStale(); err != nil {
		return nil, fmt.Errorf("the workbook is damaged: %w", err)
	}
	// With equal limits the library writes no temporary files.
	limits := excelize.Options{UnzipSizeLimit: limit, UnzipXMLSizeLimit: limit}
	if b.file, err = excelize.OpenReader(bytes.NewReader(packed), limits); err != nil {
		return nil, fmt.Errorf("the workbook is damaged: %w", err)
	}
	return b, nil
}

func (b *workbook) tooLarge() error {
	return fmt.Errorf("the workbook has more than %d MiB when unpacked; save the sheet as CSV UTF-8", b.limit>>20)
}

// chooseSheet returns the wanted sheet, or the only visible one that may have devices.
func (l *List) chooseSheet(b *workbook) (string, error) {
	names := b.file.GetSheetList()
	if wanted := l.options.Sheet; wanted != "" {
		if i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, wanted) }); i >= 0 {
			return names[i], nil
		}
		return "", fmt.Errorf("there is no sheet %s; the workbook has %s", quote(wanted), quoteAll(names))
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		rows, err := b.file.Rows(name)
		if err != nil {
			return false // reading it reports the error
		}
		defer rows.Close()
		visible, _ := b.file.GetSheetVisible(name)
		return !visible || !rows.Next()
	})
	switch len(names) {
	case 0:
		return "", errors.New("the workbook has no visible sheet with rows")
	case 1:
		return names[0], nil
	}
	tables := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !b.hasHeader(name, &l.options) })
	if len(tables) == 1 {
		l.addNote(1, tables[0], "only this sheet is read; no other has a key column among "+quoteAll(names))
		return tables[0], nil
	}
	return "", fmt.Errorf("the workbook has several sheets; name the sheet (--sheet); candidates: %s", quoteAll(names))
}

// hasHeader reports whether a sheet may have a column of devices.
func (b *workbook) hasHeader(name string, o *Options) bool {
	rows, err := b.file.Rows(name)
	if err != nil {
		return true
	}
	defer rows.Close()
	for i := 0; i < maxTitle && rows.Next(); i++ {
		if cells, err := rows.Columns(); err != nil || len(findCandidates(cells)) > 0 || o.pickColumn(cells) >= 0 {
			return true
		}
	}
	return false
}

// openSheetXML opens the part that stores a sheet.
func (b *workbook) openSheetXML(name string) (io.ReadCloser, error) {
	part, err := b.archive.Open("xl/_rels/workbook.xml.rels")
	if err != nil {
		return nil, err
	}
	defer part.Close()
	var links struct {
		Relationship []struct {
			ID     string `xml:"Id,attr"`
			Target string `xml:"Target,attr"`
		}
	}
	if err := xml.NewDecoder(part).Decode(&links); err != nil {
		return nil, err
	}
	index, err := b.file.GetSheetIndex(name)
	if err != nil {
		return nil, err
	}
	for _, link := range links.Relationship {
		if link.ID == b.file.WorkBook.Sheets.Sheet[index].ID {
			if target, absolute := strings.CutPrefix(link.Target, "/"); absolute {
				return b.archive.Open(target)
			}
			return b.archive.Open(path.Join("xl", link.Target))
		}
	}
	return nil, errors.New("the workbook is damaged: the sheet is missing")
}

// checkMerged refuses a value that spans rows of devices. The file has it only in the first of them.
func (l *List) checkMerged(ranges []string) error {
	for _, cells := range ranges {
		from, to, _ := strings.Cut(cells, ":")
		left, top, _ := excelize.CellNameToCoordinates(from)
		right, bottom, _ := excelize.CellNameToCoordinates(to)
		for i, name := range l.header.names {
			if name != "" && left <= i+1 && i+1 <= right && top > l.header.line && bottom > top {
				return fmt.Errorf("line %d: the cells %s are merged; unmerge them and fill in each row", top, quote(cells))
			}
		}
	}
	return nil
}
