package limit

import (
	"hash/maphash"
	"sync"
	"time"
)

// The table holds 131,072 buckets in 2 MiB.
const (
	shardCount   = 256
	setsPerShard = 64
	setSize      = 8
)

// buckets are token buckets by hash. Each is one number, the time at which it is full again (the generic cell rate
// algorithm). The time until then is its debt. A new bucket replaces the one of its set with the least debt, so a flood
// of new names does not push out a device that is far above its rate. Any goroutine may use them.
type buckets struct {
	seed   maphash.Seed // random, so that a hash tells nothing about a password and nobody can aim at a set
	epoch  time.Time
	shards [shardCount]struct {
		mu   sync.Mutex
		sets *[setsPerShard][setSize]bucket // nil until the first write
	}
}

type bucket struct {
	id     uint64
	fullAt time.Duration // since the epoch
}

func newBuckets() *buckets { return &buckets{seed: maphash.MakeSeed(), epoch: time.Now()} }

// findDebt returns the debt of a bucket, and whether the table has it.
func (t *buckets) findDebt(now time.Time, id uint64) (debt time.Duration, known bool) {
	shard := &t.shards[id%shardCount]
	shard.mu.Lock()
	defer shard.mu.Unlock()
	if shard.sets != nil {
		for _, b := range &shard.sets[id/shardCount%setsPerShard] {
			if b.id == id {
				return max(0, b.fullAt-now.Sub(t.epoch)), true
			}
		}
	}
	return 0, false
}

// changeDebt replaces the debt of a bucket, and returns the previous one.
func (t *buckets) changeDebt(now time.Time, id uint64, change func(time.Duration) time.Duration) time.Duration {
	shard, at := &t.shards[id%shardCount], now.Sub(t.epoch)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	if shard.sets == nil {
		shard.sets = new([setsPerShard][setSize]bucket)
	}
	set := &shard.sets[id/shardCount%setsPerShard]
	chosen, debt := &set[0], time.Duration(0)
	for i := range set {
		if b := &set[i]; b.id == id {
			chosen, debt = b, max(0, b.fullAt-at)
			break
		} else if b.fullAt < chosen.fullAt {
			chosen = b
		}
	}
	*chosen = bucket{id, at + max(0, change(debt))}
	return debt
}

// addDebt raises a debt to at most ceiling, and returns the previous one.
func (t *buckets) addDebt(now time.Time, id uint64, cost, ceiling time.Duration) time.Duration {
	return t.changeDebt(now, id, func(debt time.Duration) time.Duration { return min(debt+cost, ceiling) })
}

func (t *buckets) setDebt(now time.Time, id uint64, debt time.Duration) {
	t.addDebt(now, id, debt, debt)
}

func (t *buckets) refundCost(now time.Time, id uint64, cost time.Duration) {
	t.changeDebt(now, id, func(debt time.Duration) time.Duration { return debt - cost })
}

// takeToken adds the cost unless the debt would exceed window.
func (t *buckets) takeToken(now time.Time, id uint64, cost, window time.Duration) (taken bool) {
	t.changeDebt(now, id, func(debt time.Duration) time.Duration {
		if taken = debt+cost <= window; taken {
			return debt + cost
		}
		return debt
	})
	return taken
}

// hashWith derives the id of a bucket from another id and a value.
func hashWith[T comparable](t *buckets, id uint64, value T) uint64 {
	return maphash.Comparable(t.seed, struct {
		id    uint64
		value T
	}{id, value})
}
