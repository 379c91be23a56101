package api

import (
	"net/http"
	"testing"
)

type plainPool struct{ used int64 }

func (p *plainPool) Limit() int64 { return 1 << 20 }

func (p *plainPool) Return(bytes int64) { p.used -= bytes }

func (p *plainPool) Take(bytes int64) bool {
	if p.used+bytes > p.Limit() {
		return false
	}
	p.used += bytes
	return true
}

func TestUploadsShareTheirPool(t *testing.T) {
	a := &API{opts: Options{Memory: &plainPool{}}}
	all, first, second := a.opts.Memory.Limit(), a.openUpload(), a.openUpload()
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
