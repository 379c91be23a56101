package devicelist

import (
	"archive/zip"
	"bytes"
	"errors"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/xuri/excelize/v2"
)

const firstSheet = "Sheet1"

// saveWorkbook returns a workbook with a title, a header in row 3 and two devices, after a change.
func saveWorkbook(t *testing.T, change func(*excelize.File) error) string {
	t.Helper()
	f := excelize.NewFile()
	defer f.Close()
	var out bytes.Buffer
	if err := errors.Join(
		f.SetCellStr(firstSheet, "A1", "Plant"), f.MergeCell(firstSheet, "A1", "C2"),
		f.SetSheetRow(firstSheet, "B3", &[]any{"Key", "Cluster", "Blocked"}),
		f.SetSheetRow(firstSheet, "B4", &[]any{"a", "west", true}),
		f.SetSheetRow(firstSheet, "B7", &[]any{"b"}), change(f), f.Write(&out),
	); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestCellsOfWorkbook(t *testing.T) {
	for _, c := range []struct {
		value             any
		format, key, said string
	}{
		{`Zähler "1", 水`, "@", `Zähler "1", 水`, ""},
		{"000417", "General", "000417", ""},
		{"89652912345678901234", "General", "89652912345678901234", ""},
		{417, "000000", "000417", ""},
		{867530012345678, "General", "867530012345678", ""},
		{"b\n", "@", "b", "are removed"},
		{"b\nc", "@", "", "line 7, b\vc: the value has a control character"},
		{1234567890123450, "0", "", "15 digits"},
		{12e10, "0.00E+00", "", "formatted number"},
		{1.1, "General", "", "fraction"},
		{time.Date(2026, 3, 17, 0, 0, 0, 0, time.UTC), "d-mmm", "", "line 7, 17-Mar: the cell is a date"},
	} {
		text := saveWorkbook(t, func(f *excelize.File) error {
			style, err := f.NewStyle(&excelize.Style{CustomNumFmt: &c.format})
			return errors.Join(err, f.SetCellValue(firstSheet, "B7", c.value), f.SetCellStyle(firstSheet, "B7", "B7", style))
		})
		wantImport(t, text, Options{}, strings.TrimSpace("a>west "+c.key), c.said)
	}
}

func TestSheetsOfWorkbook(t *testing.T) {
	two := saveWorkbook(t, func(f *excelize.File) error {
		_, errEmpty := f.NewSheet("Empty")
		_, err := f.NewSheet("Old")
		return errors.Join(errEmpty, err, f.SetSheetCol("Old", "A1", &[]string{"key", "c"}))
	})
	wantImport(t, two, Options{}, "", `candidates: "Sheet1", "Old"`)
	wantImport(t, two, Options{Sheet: "old"}, "c", "")
	wantImport(t, two, Options{Sheet: "new"}, "", "no sheet")
	notes := saveWorkbook(t, func(f *excelize.File) error {
		_, err := f.NewSheet("Read me")
		return errors.Join(err, f.SetCellStr("Read me", "A1", "Ask Ana"))
	})
	wantImport(t, notes, Options{}, "a>west b", "Sheet1: only this sheet")
	merged := saveWorkbook(t, func(f *excelize.File) error { return f.MergeCell(firstSheet, "C4", "C7") })
	wantImport(t, merged, Options{}, "", `"C4:C7" are merged`)
	hidden := saveWorkbook(t, func(f *excelize.File) error { return f.SetRowVisible(firstSheet, 7, false) })
	wantImport(t, hidden, Options{}, "a>west b", "hidden")
}

func TestDamagedWorkbook(t *testing.T) {
	sound := saveWorkbook(t, func(*excelize.File) error { return nil })
	editSheet := func(old, replacement string) string {
		in, err := zip.NewReader(strings.NewReader(sound), int64(len(sound)))
		if err != nil {
			t.Fatal(err)
		}
		var packed bytes.Buffer
		out := zip.NewWriter(&packed)
		for _, f := range in.File {
			text, _ := fs.ReadFile(in, f.Name)
			part, _ := out.Create(f.Name)
			_, _ = part.Write(bytes.Replace(text, []byte(old), []byte(replacement), 1))
		}
		if err := out.Close(); err != nil {
			t.Fatal(err)
		}
		return packed.String()
	}
	wantImport(t, sound[:len(sound)/2], Options{}, "", "cut off")
	wantImport(t, editSheet(`<row r="7"`, `<<row r="7"`), Options{}, "", "damaged")
	const end = "</row></sheetData>"
	wantImport(t, editSheet(end, `<c r="C7"><f>C4</f><v/></c>`+end), Options{}, "a>west", "no stored result")
	wantImport(t, editSheet(end, strings.Repeat(" ", 1<<20)+end), Options{MaxWorkbookBytes: 1 << 20}, "", "1 MiB")
}
