package charts

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strconv"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/series"
)

// Names of the figures. The label of a seriesConnack is the upper bound of a bucket, so that the times of several gateways can be put together.
const (
	seriesSessions = "sessions"
	seriesConnack  = "connack_time"
	seriesCPU      = "cpu"
	seriesLag      = "lag"
)

// kinds are the series of an answer, in its order.
var kinds = []struct {
	name, unit string
	total      bool
}{
	{seriesSessions, "sessions", false}, {"connects", "connects", true}, {seriesConnack, "seconds", false}, {"messages", "messages", true},
	{"bytes", "bytes", true}, {seriesCPU, "cores", false}, {"memory", "bytes", false}, {seriesLag, "entries", false},
}

func seriesOrder(name string) int {
	for i := range kinds {
		if kinds[i].name == name {
			return i
		}
	}
	return len(kinds)
}

// past is what one gateway remembers, with a value for each step. NaN is a gap.
type past struct {
	gateway fsm.GatewayID
	applied []uint64 // 0 for a gap
	rows    map[series.Key][]float64
}

// newPast reads an answer. What is not as long as it should be is left out.
func newPast(id fsm.GatewayID, r *seriesReply, steps int) *past {
	p := &past{gateway: id, applied: make([]uint64, steps), rows: map[series.Key][]float64{}}
	if len(r.Applied) == 8*steps {
		for i := range p.applied {
			p.applied[i] = binary.BigEndian.Uint64(r.Applied[8*i:])
		}
	}
	for _, row := range r.Rows {
		if len(row.Values) != 4*steps {
			continue
		}
		values := make([]float64, steps)
		for i := range values {
			values[i] = float64(math.Float32frombits(binary.BigEndian.Uint32(row.Values[4*i:])))
		}
		p.rows[series.Key{Name: row.Name, Label: row.Label}] = values
	}
	return p
}

func (p *past) cut(from, to int) {
	p.applied = p.applied[from:to]
	for k, values := range p.rows {
		p.rows[k] = values[from:to]
	}
}

// lastStep returns the last step that all running gateways have finished, -1 if there is none. Their clocks and timers differ a little, and a sum
// without one of them would look like a loss. A gateway that is further behind does not run, or its clock is wrong.
func lastStep(pasts []*past) int {
	var last []int
	for _, p := range pasts {
		for i := len(p.applied) - 1; i >= 0; i-- {
			if p.applied[i] != 0 {
				last = append(last, i)
				break
			}
		}
	}
	if len(last) == 0 {
		return -1
	}
	newest := slices.Max(last)
	return slices.Min(slices.DeleteFunc(last, func(i int) bool { return i < newest-clockSlack }))
}

// addLag gives each gateway the number of log entries by which its tables were behind those of the most advanced one.
func addLag(pasts []*past) {
	for _, p := range pasts {
		lag := make([]float64, len(p.applied))
		for i, own := range p.applied {
			lag[i] = math.NaN()
			if own == 0 {
				continue
			}
			first := own
			for _, other := range pasts {
				first = max(first, other.applied[i])
			}
			lag[i] = float64(first - own)
		}
		p.rows[series.Key{Name: seriesLag}] = lag
	}
}

// merge adds up the figures of all gateways. The lag is that of the gateway which is behind the most.
func merge(pasts []*past) map[series.Key][]float64 {
	sums := map[series.Key][]float64{}
	for _, p := range pasts {
		for k, values := range p.rows {
			sum := sums[k]
			if sum == nil {
				sums[k] = slices.Clone(values)
				continue
			}
			for i, v := range values {
				switch {
				case math.IsNaN(v):
				case math.IsNaN(sum[i]):
					sum[i] = v
				case k.Name == seriesLag:
					sum[i] = max(sum[i], v)
				default:
					sum[i] += v
				}
			}
		}
	}
	return sums
}

// describe makes the series of an answer.
func describe(rows map[series.Key][]float64, q *client.SeriesQuery) []client.Series {
	out := []client.Series{}
	add := func(kind int, label string, values []float64) {
		s := client.Series{Name: kinds[kind].name, Label: label, Unit: kinds[kind].unit, Total: kinds[kind].total, Values: make([]*float64, len(values))}
		for i, v := range values {
			if !math.IsNaN(v) {
				if s.Name == seriesCPU {
					v /= q.Step.Seconds() // gateways count seconds of CPU time
				}
				v = math.Round(v*1e6) / 1e6 // the rest is noise of float32
				s.Values[i] = &v
			}
		}
		out = append(out, s)
	}
	buckets := map[float64][]float64{}
	for k, values := range rows {
		kind := seriesOrder(k.Name)
		if kind == len(kinds) || len(q.Names) > 0 && !slices.Contains(q.Names, k.Name) {
			continue
		}
		if k.Name != seriesConnack {
			add(kind, k.Label, values)
		} else if upTo, err := strconv.ParseFloat(k.Label, 64); err == nil {
			buckets[upTo] = values
		}
	}
	if len(buckets) > 0 {
		add(seriesOrder(seriesConnack), "median", quantiles(buckets, 0.5))
		add(seriesOrder(seriesConnack), "p99", quantiles(buckets, 0.99))
	}
	slices.SortFunc(out, func(a, b client.Series) int {
		return cmp.Or(cmp.Compare(seriesOrder(a.Name), seriesOrder(b.Name)), cmp.Compare(a.Label, b.Label))
	})
	return out
}

// quantiles estimates a quantile for each step, as histogram_quantile of Prometheus does. The buckets are by their upper bounds, the last of which is
// +Inf; what is in that one counts as the bound before it. A step without a value has none.
func quantiles(buckets map[float64][]float64, q float64) []float64 {
	var bounds []float64
	for b := range buckets {
		bounds = append(bounds, b)
	}
	slices.Sort(bounds)
	out := make([]float64, len(buckets[bounds[0]]))
	for i := range out {
		total := 0.0
		for _, b := range bounds {
			total += buckets[b][i]
		}
		out[i] = math.NaN()
		rest, below := q*total, 0.0
		for _, b := range bounds {
			if n := buckets[b][i]; n > 0 && rest <= n {
				out[i] = below
				if !math.IsInf(b, 1) {
					out[i] += (b - below) * rest / n
				}
				break
			} else {
				rest -= n
			}
			below = b
		}
	}
	return out
}
