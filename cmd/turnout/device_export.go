package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/devicelist"
)

// The formats of an export.
const (
	formatNDJSON = "ndjson"
	formatCSV    = "csv"
)

func (a *app) deviceExport() *cobra.Command {
	var q client.DeviceQuery
	var form, between string
	c := &cobra.Command{
		Use: "export", Short: "Export devices as NDJSON or CSV, as import reads them", Args: cobra.NoArgs,
		Long: `Export devices as NDJSON, or as CSV for a spreadsheet. A line names the cluster of a device even if the policy chose it. Importing such a line
assigns the device to that cluster, and its record then never expires. For an exact copy of the tables, use snapshot save.

In CSV, a value that a spreadsheet would change, such as 000417 or =1+2, is written as the formula ="000417". Import reads it as 000417.`,
		Example: `  turnout device export > devices.ndjson
  turnout device export --format csv --separator ';' > devices.csv`,
	}
	c.Flags().StringVar(&q.Cluster, "cluster", "", "only devices of this `CLUSTER`")
	c.Flags().StringVar(&q.Prefix, "prefix", "", "only devices whose key begins with `TEXT`")
	form = formatNDJSON
	choiceFlag(c, &form, "format", "", "format of the export", formatNDJSON, formatCSV)
	c.Flags().StringVar(&between, "separator", "", "`CHARACTER` between the columns of CSV, or tab; a comma if left out")
	registerClusterFlag(a, c)
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		comma, err := separator(between)
		if err != nil {
			return err
		}
		out := bufio.NewWriterSize(a.stdout, 64<<10)
		write, flush, err := exportWriter(out, form, comma)
		if err != nil {
			return fmt.Errorf("write export: %w", err)
		}
		// A line end in a key would look like another row. JSON escapes it anyway.
		escape := form == formatCSV && isTerminal(unguarded(a.stdout))
		for line, err := range cl.ExportDevices(ctx, q) {
			if err != nil {
				return errors.Join(err, flush(), out.Flush())
			}
			if escape {
				line.Key = escapeControls(line.Key)
			}
			if err := write(line); err != nil {
				return fmt.Errorf("write export: %w", err)
			}
		}
		return errors.Join(flush(), out.Flush())
	})
}

// exportWriter returns what writes one device, and what writes the rest at the end.
func exportWriter(out io.Writer, form string, comma rune) (write func(client.DeviceLine) error, flush func() error, err error) {
	if form == formatCSV {
		w, err := devicelist.NewWriter(out, comma)
		if err != nil {
			return nil, nil, err
		}
		return w.Write, w.Flush, nil
	}
	enc := json.NewEncoder(out)
	enc.SetEscapeHTML(false)
	return func(d client.DeviceLine) error { return enc.Encode(d) }, func() error { return nil }, nil
}
