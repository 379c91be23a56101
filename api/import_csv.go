package api

import (
	"io"

	"github.com/turnout-mqtt/turnout/api/devicelist"
)

const (
	csvMedia  = "text/csv"
	xlsxMedia = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"
	fileMedia = "application/octet-stream"
	// maxWorkbook limits an unpacked workbook, which shares the memory of the gateway's sessions.
	maxWorkbook = 32 << 20
	// maxLists is how many CSV lists and lists of moves are read at once.
	maxLists = 2
)

// openCSV notes what is wrong with the text of a list, and returns its other rows as lines of JSON.
func (im *importer) openCSV(file io.ReadSeeker) (lineSource, *problem) {
	options := *im.csv
	options.Identity = func() string { return im.api.tables.Topology().Settings.Identity }
	options.MaxWorkbookBytes, options.Reserve = maxWorkbook, im.memory.reserve
	options.Clusters = []string{}
	for _, c := range im.api.tables.Topology().Clusters {
		options.Clusters = append(options.Clusters, string(c.Name))
	}
	parsed, err := devicelist.Open(file, options)
	if err != nil {
		return nil, unprocessable("body", err.Error())
	}
	report, err := parsed.Check()
	if err != nil {
		return nil, unprocessable("body", err.Error())
	}
	r := &im.result
	r.Encoding, r.Rejected, r.Warnings = parsed.Form.Encoding, report.Rejected, report.Warnings
	r.Problems, r.MoreProblems = report.Problems, report.More
	return func(visit lineVisitor) *problem {
		objects := parsed.Objects()
		defer objects.Close()
		p := im.scanLines(objects, visit)
		if err := objects.Err(); err != nil {
			return storageProblem(err)
		}
		return p
	}, nil
}
