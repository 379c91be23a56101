//go:build integration && linux

package deploy

import (
	"os"
	"path/filepath"
	"testing"
)

// fetchURL is a command that prints the body of the URL after it.
const fetchURL = `python3 -c 'import sys, urllib.request as r; sys.stdout.buffer.write(r.urlopen(sys.argv[1]).read())' `

// TestGeneratedClient generates a client from a gateway's OpenAPI document with oapi-codegen, and uses it.
func TestGeneratedClient(t *testing.T) {
	t.Parallel()
	m, dir := newMachine(t), t.TempDir()
	m.start("mosquitto", "-p", "1884")
	m.serve("exec env TURNOUT_DATA_DIR=/run/a "+binary(t)+" serve --broker 127.0.0.1:1884", "console at")
	// This one waits for two more gateways, so it is not ready.
	m.run(`echo '{data_dir: /run/b, listeners: [{name: mqtt, address: "127.0.0.1:0"}], api: {address: "127.0.0.1:8081"},
  peer: {address: "127.0.0.1:7500", gossip_address: "127.0.0.1:7501", expect: 3}}' >/run/b.yaml`)
	m.start(binary(t), "serve", "--config", "/run/b.yaml")
	m.await(fetchURL + "http://127.0.0.1:8081/healthz")

	if err := os.CopyFS(dir, os.DirFS("testdata/generated")); err != nil {
		t.Fatal(err)
	}
	writeText(t, filepath.Join(dir, "openapi.json"), m.run(fetchURL+"http://127.0.0.1:8080/openapi.json"))
	must(t, m.ctx, "go", "-C", dir, "tool", "oapi-codegen", "-generate", "types,client", "-package", "main",
		"-o", "client.go", "openapi.json")
	must(t, m.ctx, "go", "-C", dir, "build", "-o", m.path("/run/client"))
	says(t, m.run("/run/client"), "empty export: 200", `{"key":"meter-2","cluster":"default"`, "problem: 422",
		`"summary"`, "fleet: 1 clusters, 0 changes", "not ready, with reasons: true",
		"OpenapiWithResponse 200", "SaveSnapshotWithResponse 200", "GetDeviceWithResponse 200")
}
