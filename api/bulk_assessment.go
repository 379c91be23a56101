package api

import (
	"context"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// listAssessment assesses the records of an import or a removal. The zero value assesses nothing.
type listAssessment struct {
	dryRun bool
	add    func(fsm.DeviceKey, *fsm.Device)
	finish func(context.Context) *client.Assessment
	last   map[fsm.DeviceKey]*fsm.Device // of keys with several lines; nil for a deletion
}

func (a *API) beginList(dryRun bool) listAssessment {
	l := listAssessment{dryRun: dryRun, last: map[fsm.DeviceKey]*fsm.Device{}}
	if a.opts.Assessor != nil {
		l.add, l.finish = a.opts.Assessor.AssessList(dryRun)
	}
	return l
}

// addRecord takes the record that a line leaves. Of a repeated key, only the last line counts.
func (l *listAssessment) addRecord(key fsm.DeviceKey, after *fsm.Device, repeated bool) {
	switch {
	case l.add == nil:
	case repeated:
		l.last[key] = after
	default:
		l.add(key, after)
	}
}

// addChanges takes a batch that has not been written yet.
func (l *listAssessment) addChanges(draft *fsm.Draft, changes []fsm.DeviceChange) {
	for i := range changes {
		if after, effect, err := draft.Try(&changes[i], false); err == nil && effect != fsm.EffectNone {
			l.addRecord(after.Key, &after, false)
		}
	}
}

func (l *listAssessment) finishList(ctx context.Context) *client.Assessment {
	if l.add == nil {
		return nil
	}
	for key, after := range l.last {
		l.add(key, after)
	}
	if l.dryRun {
		return l.finish(ctx)
	}
	return omitEmpty(l.finish(ctx))
}
