//go:build integration

package console

import (
	"os"
	"path/filepath"
	"testing"
)

func TestImportFromAnotherSystem(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	file := filepath.Join(t.TempDir(), "inventory.json")
	s.must(os.WriteFile(file, []byte(`{"data": [{"id": 1, "name": "pump-1"}, {"id": 2, "name": "pump-2"}]}`), 0o600))
	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), desktop)
	b.open("/import")
	b.sees("or drop it here")
	b.drops(file, ".drop")
	b.sees(`candidates: "id", "name"`)
	b.types("Key column", "name")
	b.chooses("Cluster for rows without one", "west")
	b.clicks("Check again")
	b.sees(`ignored columns: "id"`)
	b.clicks("Import 2 devices")
	b.sees("2 lines imported")
	if d, err := s.api().Device(s.ctx, "pump-2"); err != nil || d.Cluster != "west" {
		t.Errorf("%+v, %v", d, err)
	}
}
