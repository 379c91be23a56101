package devicelist

import (
	"errors"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"
)

func TestUnknownColumns(t *testing.T) {
	for _, title := range []string{"comment", "Customer", "VIN", "shipping", "district", "old cluster"} {
		wantImport(t, "key,cluster,"+title+"\na,west,x\n", Options{}, "a>west", "is ignored")
	}
	for _, title := range []string{"clustr", "Cluster name", "blokced", "is_blocked", "block", "pni", "node", "strict"} {
		wantImport(t, "key,"+title+"\na,x\n", Options{}, "a", "the column is not known")
		wantImport(t, `{"key":"a","`+title+`":"x"}`, Options{}, "", "unknown field")
	}
	wantImport(t, `{"key":"a","comment":"x","cluster":"west"}`, Options{}, "a>west", `"comment" is ignored`)
	wantImport(t, `[{"key":"a","comment":"x"}]`, Options{}, "a", `"comment" is ignored`)
	wantImport(t, "name,clustr\na,west\n", Options{KeyColumn: "name"}, "a", "rename it to cluster")
}

func TestOpenQuoteHidesNoRows(t *testing.T) {
	wantImport(t, "key,cluster\na,west\n\"b,west\nc,west\nd,west\n", Options{}, "", "line 3: a quote is not closed")
	wantImport(t, "key,cluster\n\"a,west\nb,west\n\"c\",west\nd,west\n", Options{}, "", "up to line 4")
	wantImport(t, "key,cluster\na,west\n\"b,west\n", Options{}, "a>west", "quoted-field")
}

func TestColumnThatIsThereTwice(t *testing.T) {
	wantImport(t, "key,cluster,cluster\na,west,west\nb,west,east\n", Options{}, "a>west", "has another value")
}

func TestNumbersAmongHexadecimalKeys(t *testing.T) {
	const top, hex = "key\nA0B1C2D3\n", "A0B1C2D3"
	for _, key := range []string{"123456", "1234560000000", "0"} {
		wantImport(t, top+key+"\n", Options{}, hex, "hexadecimal")
	}
	wantImport(t, top+"1.23456E8\n", Options{}, hex, "shortened")
	wantImport(t, top+"12345600\n867530012345678\n", Options{}, hex+" 12345600 867530012345678", "")
	wantImport(t, top+"=\"417\"\n", Options{}, hex+" 417", "")
	wantImport(t, top+"417\n418\n", Options{}, hex+" 417 418", "hexadecimal")
	for _, c := range []struct {
		value      any
		sent, said string
	}{{123456, "", "hexadecimal"}, {12345600, "", "hexadecimal"}, {12345678, " 12345678", ""}, {"417", " 417", ""}} {
		text := saveWorkbook(t, func(f *excelize.File) error {
			return errors.Join(f.SetCellValue(firstSheet, "B4", hex), f.SetCellValue(firstSheet, "B7", c.value))
		})
		wantImport(t, text, Options{}, hex+">west"+c.sent, c.said)
	}
	scientific := saveWorkbook(t, func(f *excelize.File) error { // what is left of 1234567891E2
		style, err := f.NewStyle(&excelize.Style{NumFmt: 11})
		return errors.Join(err, f.SetCellValue(firstSheet, "B7", 123456789100), f.SetCellStyle(firstSheet, "B7", "B7", style))
	})
	wantImport(t, scientific, Options{}, "a>west", "formatted number")
}

func TestFormulasThatWereNeverCalculated(t *testing.T) {
	for _, stale := range []bool{true, false} {
		text := saveWorkbook(t, func(f *excelize.File) error {
			return errors.Join(f.SetCellValue(firstSheet, "D7", 0), f.SetCellFormula(firstSheet, "D7", `B7="b"`),
				f.SetCalcProps(&excelize.CalcPropsOptions{FullCalcOnLoad: &stale}))
		})
		if stale {
			wantImport(t, text, Options{}, "a>west", "never calculated")
		} else {
			wantImport(t, text, Options{}, "a>west b", "")
		}
	}
	wantImport(t, "key\na\n=A2&B2\n", Options{}, "a", "never calculated")
}

func TestArrayFormulaThatWasNeverCalculated(t *testing.T) {
	text := saveWorkbook(t, func(f *excelize.File) error {
		array := excelize.FormulaOpts{Type: new(excelize.STCellFormulaTypeArray), Ref: new("A4:A5")}
		return errors.Join(f.RemoveCol(firstSheet, "A"), f.SetCellValue(firstSheet, "A4", 0),
			f.SetCellValue(firstSheet, "A5", 0), f.SetCellFormula(firstSheet, "A4", "SEQUENCE(2)", array),
			f.SetCalcProps(&excelize.CalcPropsOptions{FullCalcOnLoad: new(true)}))
	})
	sent, said := importList(t, text, Options{})
	if sent != "b" || strings.Count(said, "never calculated") != 2 || strings.Contains(said, "semicolons") {
		t.Errorf("sent %q, said %q", sent, said)
	}
}
