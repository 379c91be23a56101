package api

import (
	"context"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// RuleEffects counts the devices that a routing rule affects.
type RuleEffects interface {
	// CountRuleEffect is about rules[at]. It looks at all device records, and ends with ctx.
	CountRuleEffect(ctx context.Context, rules []fsm.Rule, at int) (client.RuleEffect, error)
}

func (a *API) getRuleEffect(ctx context.Context, in *RulePath) (*answer[client.RuleEffect], error) {
	index, rules := a.tables.Index(), a.tables.Topology().Rules
	at := rules.Find(fsm.RuleName(in.Rule))
	if at < 0 {
		return nil, refusal(fsm.NewError(fsm.CodeNotFound, "rule", "no such rule"), false)
	}
	if a.opts.RuleEffects == nil {
		return nil, ErrUnreachable
	}
	effect, err := a.opts.RuleEffects.CountRuleEffect(ctx, rules.List(), at)
	if err != nil {
		return nil, err
	}
	return list(index, effect), nil
}
