package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) policyCommand() *cobra.Command {
	return group("policy", "The policy for devices without a record", a.policyShow(), a.policySet())
}

func (a *app) policyShow() *cobra.Command {
	c := &cobra.Command{Use: "show", Short: "Show the policy for unknown devices", Args: cobra.NoArgs}
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		p, err := cl.Policy(ctx)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(p)
		}
		fields := []field{{"policy", p.Policy}, {"cluster", p.Cluster}}
		if p.URL != "" {
			timeout := "default"
			if p.TimeoutMS > 0 {
				timeout = (time.Duration(p.TimeoutMS) * time.Millisecond).String()
			}
			fields = append(fields, field{"url", p.URL}, field{"fallback", p.Fallback}, field{"timeout", timeout})
		}
		return a.printFields(append(fields, field{"version", number(p.Version)}))
	})
}

var policies = []cobra.Completion{"refuse", "cluster", "weighted", "least_loaded", "ask"}

// policyArgument says what a policy needs as its second argument.
var policyArgument = map[string]string{"cluster": "the name of a cluster", "ask": "the URL of a registry"}

func (a *app) policySet() *cobra.Command {
	c := &cobra.Command{
		Use: "set refuse | cluster NAME | weighted | least_loaded | ask URL", Short: "Set the policy for unknown devices", Args: cobra.RangeArgs(1, 2),
		Long: `Set the policy for devices that have no record and match no rule.

  refuse        answers "not authorised"
  cluster NAME  sends them to this cluster
  weighted      spreads them by the clusters' weights
  least_loaded  sends each to the cluster with the fewest connections for its weight
  ask URL       asks your registry over HTTP

least_loaded skips clusters that have weight 0, have no usable node, or are at --max-devices. If none is left, it
refuses the device as no_cluster. Gateways exchange their counts every 5 s, less often above 50 gateways, and
estimate in between. Until a gateway has counts, it uses weighted. The choice is recorded even with --sticky=false.
If --new-devices-per-second prevents that, only this gateway remembers it, for at least its last 32,768 new devices.
bootstrap.unknown.policy does not accept least_loaded.

The URL of ask begins with http:// or https://, and has no user, password, query or fragment. Gateways use no proxy
and follow no redirects. Each sends up to registry.max_requests requests at once, queues 10,000 more, and caches
32,768 answers.

Within --ask-timeout, a gateway retries after a refused or closed connection, an incomplete answer, and the statuses
408, 429, 500, 502, 503 and 504. Pauses grow from 25 to 200 ms, or follow Retry-After. With the fallback later, it
makes three attempts. Then the fallback decides. It decides at once after any other status than 200, an unknown
cluster, or an answer without exactly one of cluster, refuse and later.

After five failures in a row, a gateway sends one request at a time, and raises an alarm 5 s later. Other new
devices get the fallback: later at once, any other after 0.3 s.`,
		Example: `  turnout policy set cluster west
  turnout policy set ask https://registry.example.com/turnout --fallback weighted --ask-timeout 1s
  turnout policy set ask https://registry.example.com/turnout --fallback cluster --fallback-cluster west`,
		ValidArgsFunction: func(c *cobra.Command, args []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return policies, cobra.ShellCompDirectiveNoFileComp
			}
			if args[0] != "cluster" {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return a.completeCluster(1)(c, args, prefix)
		},
	}
	var ask askFlags
	ask.add(c)
	w := addChangeFlags(c, "")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		put := client.PolicyPut{Policy: args[0]}
		needs := policyArgument[args[0]]
		switch {
		case !slices.Contains(policies, args[0]):
			return usageError("the policy must be refuse, cluster, weighted, least_loaded or ask")
		case needs != "" && len(args) == 1:
			return usageError("the policy " + args[0] + " needs " + needs)
		case needs == "" && len(args) == 2:
			return usageError("only the policy cluster needs the name of a cluster")
		case args[0] == "cluster":
			put.Cluster = args[1]
		}
		if err := ask.layOver(&put, args, c.Flags().Changed); err != nil {
			return err
		}
		done := fmt.Sprintf("policy for unknown devices is %s", put.Policy)
		if len(args) == 2 {
			done += " " + cell(args[1])
		}
		return a.runWrite(ctx, w, done, func(o client.WriteOptions) (client.WriteResult, error) {
			return cl.PutPolicy(ctx, put, o)
		})
	})
}

// askFlags are for the policy ask.
type askFlags struct {
	fallback, cluster string
	timeout           time.Duration
}

func (k *askFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&k.fallback, "fallback", "later", "for ask: `POLICY` if the registry does not answer: later, refuse, cluster, weighted or least_loaded; later refuses the device for now")
	f.StringVar(&k.cluster, "fallback-cluster", "", "for ask: `NAME` of the cluster for --fallback cluster")
	f.DurationVar(&k.timeout, "ask-timeout", 2*time.Second, "for ask: how long a device waits for the registry, at most half of connect_timeout")
}

// layOver writes the flags and the URL into the request.
func (k *askFlags) layOver(put *client.PolicyPut, args []string, changed func(string) bool) error {
	if args[0] != "ask" {
		if changed("fallback") || changed("fallback-cluster") || changed("ask-timeout") {
			return usageError("--fallback, --fallback-cluster and --ask-timeout are for the policy ask only")
		}
		return nil
	}
	if k.timeout < 100*time.Millisecond || k.timeout > time.Minute {
		return usageError("--ask-timeout must be 100ms to 1m")
	}
	put.URL, put.Fallback, put.Cluster = args[1], k.fallback, k.cluster
	if changed("ask-timeout") {
		put.TimeoutMS = uint32(k.timeout.Milliseconds())
	}
	return nil
}
