package devicelist

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"
)

// replaceParts returns a workbook with other or more parts.
func replaceParts(t *testing.T, book string, parts map[string]string) string {
	in, err := zip.NewReader(strings.NewReader(book), int64(len(book)))
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	w := zip.NewWriter(&out)
	for _, f := range in.File {
		if parts[f.Name] == "" {
			_ = w.Copy(f)
		}
	}
	for name, text := range parts {
		part, _ := w.Create(name)
		_, _ = io.WriteString(part, text)
	}
	_ = w.Close()
	return out.String()
}

func checkWithin(left int64, file string) error {
	l, err := Open(strings.NewReader(file), Options{Reserve: func(bytes int64) bool { left -= bytes; return left >= 0 }})
	if err == nil {
		_, err = l.Check()
	}
	return err
}

func TestEveryPartOfAWorkbookIsMeasured(t *testing.T) {
	const limit, sheet, shared = 1 << 20, "xl/worksheets/sheet1.xml", "xl/sharedStrings.xml"
	book := saveWorkbook(t, func(*excelize.File) error { return nil })
	if err := checkWithin(limit, replaceParts(t, book, map[string]string{"xl/media/1.png": "\x89PNG\x00<"})); err != nil {
		t.Fatal(err)
	}
	many := func(element string) string { return strings.Repeat(element, 8000) }
	for name, parts := range map[string]map[string]string{
		"styles":          {"xl/styles.xml": "<styleSheet><cellXfs>" + many("<xf/>")},
		"another charset": {`xl\styles.xml`: `<?xml version="1.0" encoding="latin1"?><styleSheet>` + many("<xf/>")},
		"strings":         {shared: "<sst>" + many("<si/>")},
		"theme":           {"xl/theme/theme1.xml": "<theme>" + many("<font/>")},
		"links":           {"_rels/.rels": "<Relationships>" + many("<Relationship/>")},
		"second workbook": {"other": "<workbook>" + many("<sheet/>")},
		"one row":         {sheet: "<worksheet><row>" + many("<c/>")},
		"one row number":  {sheet: "<worksheet>" + many(`<row r="1"><c/></row>`)},
		"nesting":         {sheet: many("<a>")},
		"folders":         {many("a/") + "b": "c"},
		"copied string": {
			shared: "<sst><si><t>" + many("x") + "</t></si></sst>",
			sheet:  "<worksheet><row>" + strings.Repeat(`<c t="s"><v>0</v></c>`, 100),
		},
	} {
		if err := checkWithin(limit, replaceParts(t, book, parts)); !strings.Contains(fmt.Sprint(err), "too much memory") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRepeatedKeysAreMeasured(t *testing.T) {
	var rows strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&rows, "pump-%d,west\n", i)
	}
	once := "key,cluster\n" + rows.String()
	if err := checkWithin(100_000, once); err != nil {
		t.Error(err)
	}
	if err := checkWithin(100_000, once+rows.String()); !errors.Is(err, errMemory) {
		t.Error(err)
	}
}
