package proxy

import "github.com/turnout-mqtt/turnout/proxy/internal/memory"

// MemoryBudget bounds the memory that clients can make a gateway hold. Devices, applications and the admin API share one.
type MemoryBudget = memory.Budget

// MinMemoryBudget is the smallest budget, in bytes.
const MinMemoryBudget = memory.MinBudget

// NewMemoryBudget returns a budget of so many bytes. For 0 it derives the size from the memory limit and the listeners.
func NewMemoryBudget(bytes int, listeners []ListenerConfig) *MemoryBudget {
	limits := memory.FindLimits()
	limits.Configured = int64(bytes)
	for _, l := range listeners {
		limits.MaxPacket = max(limits.MaxPacket, int64(l.MaxPacketBytes))
	}
	return memory.New(limits)
}
