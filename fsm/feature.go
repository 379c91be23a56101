package fsm

// Features numbers what the commands of a release can say. Gateways of several releases may share a log: a command that some of them do
// not know would halt their tables, and a field that some ignore would make tables differ. So the level in force is replicated, the leader
// raises it when every gateway of the roster has said that it knows the next one, and until then nobody proposes anything of a later level. It never
// goes down.
//
// Tables are at level 0 until the first leader of the cluster has put FeaturesFirst in force.
type Features uint32

// The levels.
const (
	// FeaturesFirst is known to every release. A log may begin with entries from before it was in force, and with levels below it.
	FeaturesFirst Features = 3

	// FeaturesSecond has the commands and fields whose method features names it.
	FeaturesSecond Features = 4

	// FeaturesThird has moves of devices, drains that close sessions, standby clusters and more policies.
	FeaturesThird Features = 5

	// FeaturesFourth has even hash rings, and device records that say which connections they are for.
	FeaturesFourth Features = 6

	// Level7 has invites in the history of changes, and the commands and fields whose method features names it.
	Level7 Features = 7

	// LatestFeatures is what this release knows.
	LatestFeatures = Level7
)

// laterCommand is a command that some releases do not know, or in which they would ignore a field that is set.
type laterCommand interface {
	Command
	features() Features
}

// FeaturesOf returns the level that a command belongs to.
func FeaturesOf(c Command) Features {
	if later, ok := c.(laterCommand); ok {
		return later.features()
	}
	return FeaturesFirst
}

// Allowed is the level that commands may be of while f is in force.
func (f Features) Allowed() Features { return max(f, FeaturesFirst) }

// RaiseFeatures puts a level in force. It is the one command that every release knows and that belongs to no level: a gateway that does not know
// the level halts its tables, as it would at the first command of that level.
type RaiseFeatures struct {
	Level Features `cbor:"1,keyasint"`
}

// Validate implements Command.
func (c *RaiseFeatures) Validate() error {
	if c.Level == 0 {
		return invalid("level", "must be at least 1")
	}
	return nil
}

func (t *Tables) applyRaiseFeatures(index uint64, c *RaiseFeatures) Result {
	topo := t.topo.Load()
	if c.Level > topo.Features {
		next := topo.edit(index)
		next.Features = c.Level
		if topo.Features < Level7 && c.Level >= Level7 {
			t.healSplitRecords(next, index)
			t.devices.upgradeSessions(next)
		}
		t.topo.Store(next)
	}
	return Result{}
}

// unknownLevel is why tables that know the features cannot go on behind a command; nil if they can.
func unknownLevel(c Command, knows Features) error {
	if raise, ok := c.(*RaiseFeatures); ok && raise.Level > knows {
		return NewError(CodeUnsupported, "", "feature level %d is not known to this gateway", raise.Level)
	}
	return nil
}
