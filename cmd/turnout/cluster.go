package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) clusterCommand() *cobra.Command {
	g := group("cluster", "Broker clusters and their nodes",
		a.clusterAdd(), a.clusterSet(), a.clusterList(), a.clusterShow(), a.clusterRemove(), a.clusterRebalance(), a.clusterNodeCommand(),
		a.clusterAdopt())
	g.Long = clusterHelp
	return g
}

// clusterFlags describe a broker cluster.
type clusterFlags struct {
	driver, credential, managementCA string
	urls, nodes                      []string
	port                             uint16
	weight                           uint32
	channel                          channelFlags
	upstream                         upstreamFlags
	newcomers                        newcomerFlags
	returns                          returnFlags
	limits                           deviceLimitFlags
	standby                          standbyFlags
}

func (a *app) clusterAdd() *cobra.Command {
	c := &cobra.Command{
		Use:   "add NAME",
		Short: "Add a broker cluster",
		Long:  clusterAddHelp,
		Example: `  turnout cluster add west --management-url http://10.20.0.1:18083 --credential file:/run/secrets/west --channel emqx
  turnout cluster add pods --management-url dns://_mqtt._tcp.hivemq.iot.svc.cluster.local
  turnout cluster add lab --node a=10.30.0.1:1883 --node b=10.30.0.2:1883 --channel mqtt`,
		Args: cobra.ExactArgs(1),
	}
	k := addClusterFlags(c)
	w := addChangeFlags(c, forceClusterUsage)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		var spec client.ClusterSpec
		if k.driver == "" && len(k.urls) == 0 && len(k.nodes) > 0 {
			spec.Driver = "static"
		}
		if err := k.layOver(&spec, c.Flags().Changed); err != nil {
			return err
		}
		if !w.force {
			if err := a.checkSpec(ctx, c, cl, args[0], &spec); err != nil {
				return err
			}
		}
		done := fmt.Sprintf("cluster %s added", cell(args[0]))
		err := a.runWrite(ctx, w, done, func(o client.WriteOptions) (client.WriteResult, error) {
			o.IfNoneMatch = true
			return cl.PutCluster(ctx, args[0], spec, o)
		})
		if err == nil {
			a.warnOfIndependentNodes(&spec)
		}
		return nameFlags(c, err)
	})
}

func (a *app) clusterSet() *cobra.Command {
	c := &cobra.Command{
		Use:   "set NAME",
		Short: "Change settings of a broker cluster",
		Long:  clusterSetHelp,
		Example: `  turnout cluster set west --node emqx@10.20.0.3=broker-3.example:1883
  turnout cluster set lab --remove-node b --weight 0`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: a.completeCluster(0),
	}
	k := addClusterFlags(c)
	var gone []string
	c.Flags().StringArrayVar(&gone, "remove-node", nil, "`NAME` of a node whose address is deleted; with driver static the node leaves the cluster; may be repeated")
	w := addChangeFlags(c, forceClusterUsage)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		cluster, err := cl.Cluster(ctx, args[0])
		if err != nil {
			return err
		}
		spec := cluster.Spec
		for _, name := range gone {
			if _, ok := spec.Addresses[name]; !ok {
				return usageError("--remove-node: the cluster has no address for this node")
			}
			delete(spec.Addresses, name)
		}
		if err := k.layOver(&spec, c.Flags().Changed); err != nil {
			return err
		}
		if !w.force {
			if err := a.checkSpec(ctx, c, cl, args[0], &spec); err != nil {
				return err
			}
		}
		done := fmt.Sprintf("cluster %s changed", cell(args[0]))
		return nameFlags(c, a.runWrite(ctx, w, done, func(o client.WriteOptions) (client.WriteResult, error) {
			o.IfMatch = cluster.Version
			return cl.PutCluster(ctx, args[0], spec, o)
		}))
	})
}

func addClusterFlags(c *cobra.Command) *clusterFlags {
	k := &clusterFlags{}
	f := c.Flags()
	choiceFlag(c, &k.driver, "driver", "",
		"how gateways find the nodes (default for a new cluster: the product at --management-url, or static without one)",
		"emqx", "emqx4", "rabbitmq", "vernemq", "dns", "static")
	f.StringArrayVar(&k.urls, "management-url", nil, "`URL` of the brokers' management API, or dns://NAME; tried in order; may be repeated")
	f.Var(f.Lookup("management-url").Value, "url", "the same as --management-url; for the `URL` of a gateway use --gateway-url")
	f.StringArrayVar(&k.nodes, "node", nil, "address of a node for MQTT as `NAME=HOST:PORT`; may be repeated")
	f.StringVar(&k.credential, "credential", "", "`REFERENCE` to the key:secret of the management API: env:NAME or file:/path, read on every gateway")
	f.StringVar(&k.managementCA, "management-ca", "", "`REFERENCE` to the CA certificates to trust for the management API instead of the system's, in PEM: env:NAME or file:/path, read on every gateway")
	f.Uint16Var(&k.port, "port", 0, "MQTT `PORT` of nodes without --node (default 1883)")
	f.Uint32Var(&k.weight, "weight", 0, "`SHARE` of unknown devices under the policies weighted and least_loaded (default 1)")
	k.channel.add(c)
	k.upstream.add(c)
	k.newcomers.add(c)
	k.returns.add(c)
	k.limits.add(c, "no limit")
	k.standby.add(c)
	return k
}

// layOver writes the given flags into a spec. changed reports whether a flag was given.
func (k *clusterFlags) layOver(spec *client.ClusterSpec, changed func(string) bool) error {
	if changed("driver") {
		spec.Driver = k.driver
	}
	if changed("management-url") || changed("url") {
		spec.ManagementURLs = k.urls
	}
	if changed("credential") {
		spec.Credential = k.credential
	}
	if changed("management-ca") {
		spec.ManagementCA = k.managementCA
	}
	given := map[string]string{}
	for _, n := range k.nodes {
		// A node name may hold '=', an address never does.
		i := strings.LastIndexByte(n, '=')
		if i < 1 || i == len(n)-1 {
			return usageError("--node must be NAME=HOST:PORT")
		}
		if _, twice := given[n[:i]]; twice {
			return usageError("--node: the same node is given more than once")
		}
		given[n[:i]] = n[i+1:]
	}
	if len(given) > 0 && spec.Addresses == nil {
		spec.Addresses = map[string]string{}
	}
	maps.Copy(spec.Addresses, given)
	if changed("port") {
		spec.Port = &k.port
	}
	if changed("weight") {
		spec.Weight = &k.weight
	}
	if err := k.upstream.layOver(spec, changed); err != nil {
		return err
	}
	k.newcomers.layOver(spec, changed)
	k.returns.layOver(spec, changed)
	k.limits.layOver(&spec.DeviceLimits, changed)
	if err := k.standby.layOver(spec, changed); err != nil {
		return err
	}
	return k.channel.layOver(spec, changed)
}

func (a *app) clusterList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the broker clusters", Args: cobra.NoArgs}
	limit := addLimitFlags(cmd, "clusters", 0)
	return a.readCommand(cmd, func(ctx context.Context, cl *client.Client, _ []string) error {
		clusters, err := cl.Clusters(ctx)
		if err != nil {
			return err
		}
		clusters = firstOf(a, "cluster list", "clusters", limit, clusters)
		counts := a.countSessions(ctx, cl, "cluster list")
		list := make([]countedCluster, len(clusters))
		for i, c := range clusters {
			list[i] = countedCluster{c, counts.of(c.Name, "")}
		}
		if a.output == outputJSON {
			return a.printJSON(items[countedCluster]{list})
		}
		var rows [][]string
		for _, c := range list {
			rows = append(rows, []string{
				c.Name, c.Spec.Driver, number(c.Nodes), number(c.Devices), optional(c.Spec.Weight), channelOf(c.Spec), strings.Join(c.Spec.ManagementURLs, " "),
				optional(c.Sessions),
			})
		}
		return a.printTable("cluster list", []string{"NAME", "DRIVER", "NODES", "DEVICES", "WEIGHT", "CHANNEL", "URL", "SESSIONS"}, rows, "CHANNEL", "WEIGHT")
	})
}

func (a *app) clusterShow() *cobra.Command {
	c := &cobra.Command{
		Use: "show NAME", Short: "Show a broker cluster with its nodes", Args: cobra.ExactArgs(1),
		Long: `Show a broker cluster with its nodes, and whether it is safe to stop all of its brokers. If the gateway
cannot find out, the answer is "unknown".

With --output json the nodes are missing; turnout cluster node list prints them. The answer is there only
with --check.`,
		Example: `  turnout cluster show west
  until turnout cluster show west --check; do sleep 10; done`,
		ValidArgsFunction: a.completeCluster(0),
	}
	check := addCheckFlag(c, "all brokers of the cluster")
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		cluster, err := cl.Cluster(ctx, args[0])
		if err != nil {
			return err
		}
		if a.output == outputJSON && !*check {
			return a.printJSON(cluster)
		}
		answer := a.checkStopForShow(ctx, cl, args[0], "", *check)
		if a.output == outputJSON {
			return cmp.Or(a.printJSON(struct {
				client.Cluster
				StopCheck stopAnswer `json:"stop_check"`
			}{cluster, answer}), answer.verdict(*check))
		}
		nodes, err := cl.Nodes(ctx, args[0])
		if err != nil {
			return err
		}
		if err := cmp.Or(a.printFields(clusterFields(cluster)), answer.print(a.stdout)); err != nil {
			return err
		}
		fmt.Fprintln(a.stdout)
		counted := countNodes(args[0], nodes, a.countSessions(ctx, cl, "cluster show"))
		err = a.printNodes("cluster show", counted, a.nodeFailures(ctx, cl, args[0], nodes))
		return cmp.Or(err, answer.verdict(*check))
	})
}

func clusterFields(c client.Cluster) []field {
	s := c.Spec
	fields := []field{
		{"name", c.Name}, {"driver", s.Driver}, {"management urls", strings.Join(s.ManagementURLs, " ")}, {"credential", s.Credential},
		{"poll seconds", optional(s.PollSeconds)}, {"remove after", optional(s.RemoveAfter)}, {"port", optional(s.Port)}, {"weight", optional(s.Weight)},
		{"devices", number(c.Devices)}, {"version", number(c.Version)}, {"channel", channelOf(s)},
	}
	if s.ManagementCA != "" {
		fields = append(fields, field{"management ca", s.ManagementCA})
	}
	fields = append(fields, upstreamFields(s)...)
	fields = append(append(fields, newcomerFields(s)...), returnFields(s)...)
	fields = append(fields, listLimitFields(s.DeviceLimits)...)
	fields = append(fields, standbyFields(c)...)
	if c.Trouble != "" {
		fields = append(fields, field{"problem", c.Trouble})
	}
	if ch := s.Channel; ch != nil && ch.Kind != "" {
		fields = append(fields,
			field{"channel url", ch.URL}, field{"channel credential", ch.Credential}, field{"topic", ch.Topic}, field{"qos", optional(ch.QoS)},
			field{"channel ca", ch.CA}, field{"reply topic", ch.ReplyTopic}, field{"reply credential", ch.ReplyCredential},
			field{"expiry seconds", optional(ch.ExpirySeconds)}, field{"max bytes", optional(ch.MaxBytes)})
	}
	return fields
}

func channelOf(s client.ClusterSpec) string {
	if s.Channel == nil {
		return ""
	}
	return s.Channel.Kind
}

func (a *app) clusterRemove() *cobra.Command {
	c := &cobra.Command{
		Use: "remove NAME", Short: "Remove a broker cluster; refused while a device or the policy uses it", Args: cobra.ExactArgs(1),
		ValidArgsFunction: a.completeCluster(0),
	}
	w := addChangeFlags(c, "")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		done := fmt.Sprintf("cluster %s removed", cell(args[0]))
		err := a.runWrite(ctx, w, done, func(o client.WriteOptions) (client.WriteResult, error) {
			return cl.DeleteCluster(ctx, args[0], o)
		})
		return withMove(ctx, cl, args[0], err)
	})
}

// withMove adds to the refusal to remove a cluster how its devices get another one, if it has any.
func withMove(ctx context.Context, cl *client.Client, cluster string, err error) error {
	var p *client.Problem
	if !errors.As(err, &p) || p.Code != client.CodeInUse {
		return err
	}
	if c, unknown := cl.Cluster(ctx, cluster); unknown != nil || c.Devices == 0 {
		return err
	}
	return fmt.Errorf("%w; \"turnout move start --from %s --to CLUSTER\" moves them, and with --dry-run says which ones stay", err, cell(cluster))
}
