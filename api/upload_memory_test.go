package api

import (
	"net/http"
	"testing"

	"github.com/turnout-mqtt/turnout/internal/memory"
)

func TestUploadsShareTheirPool(t *testing.T) {
	a := &API{opts: Options{Memory: memory.New(memory.Limits{Configured: memory.MinBudget})}}
	all, first, second := a.opts.Memory.Uploads.Size(), a.openUpload(), a.openUpload()
	if !first.reserve(all) || !second.reserve(1000) {
		t.Fatal("a request that fits was refused")
	}
	if second.reserve(all/2) || second.refusal.Status != http.StatusServiceUnavailable {
		t.Errorf("beside another request: %v", second.refusal)
	}
	if first.reserve(all) || first.refusal.Status != http.StatusRequestEntityTooLarge {
		t.Errorf("beyond the pool: %v", first.refusal)
	}
	if first.release(); !a.openUpload().reserve(all) {
		t.Error("the memory was not released")
	}
}
