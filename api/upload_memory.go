package api

import (
	"fmt"
	"net/http"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Estimates of what a request costs, in bytes.
const (
	uploadStep       = 64 << 10 // is free, and more is taken in such steps
	bodyFactor       = 8        // for each byte of JSON, with everything that is made of it
	checkedLineBytes = 24       // the hashes of a line's key
	repeatedKeyBytes = 512      // the records of a key with several lines
	movedKeyBytes    = 96       // a key of a move, beyond its text
)

// MemoryPool is the part of the gateway's memory budget that all requests share. Sizes are in bytes.
type MemoryPool interface {
	Limit() int64
	// Take returns false if there is no room.
	Take(bytes int64) bool
	Return(bytes int64)
}

// uploadMemory is what one request holds of the memory budget. It is for one goroutine.
type uploadMemory struct {
	pool       MemoryPool // nil: no bound
	used, held int64
	refusal    *problem // after reserve has failed
}

// openUpload begins to count the memory of a request. The caller releases the result.
func (a *API) openUpload() *uploadMemory {
	return &uploadMemory{pool: a.opts.Memory}
}

// reserve makes room for more bytes. If there is none, it sets m.refusal and returns false.
func (m *uploadMemory) reserve(bytes int64) bool {
	m.used += bytes
	switch more := m.used - m.held; {
	case m.pool == nil || m.refusal != nil || more <= uploadStep:
	case m.pool.Take(more):
		m.held = m.used
	case m.used > m.pool.Limit():
		m.refusal = newProblem(http.StatusRequestEntityTooLarge, client.CodeTooLarge, fmt.Sprintf(
			"the request needs more than the gateway's memory budget for uploads (%d MiB); nothing was written; "+
				"send it in parts, save a workbook as CSV, or give the gateway more memory", m.pool.Limit()>>20))
	default:
		m.refusal = newProblem(http.StatusServiceUnavailable, client.CodeOverloaded,
			"other requests are using the gateway's memory budget for uploads; nothing was written").with("Retry-After", "5")
	}
	return m.refusal == nil
}

func (m *uploadMemory) release() {
	if m.held > 0 {
		m.pool.Return(m.held)
	}
	m.used, m.held = 0, 0
}
