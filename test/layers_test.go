package test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/turnout-mqtt/turnout"

// room is what one package of ours may import of ours, and why not more.
type room struct {
	may []string
	why string
}

// rooms lists every package with exactly what it imports of ours; one that is not listed fails the test, so that each new room says what
// it rests on.
var rooms = map[string]room{
	"fsm":                {nil, "ground floor: the tables know nobody, so that everybody can know them"},
	"proxy/mqtt":         {[]string{"proxy/internal/wire"}, "the wire is a matter of the standard alone"},
	"api/client":         {nil, "ground floor: it is the public package, so other programs import it and get nothing else"},
	"node/peer/durable":  {nil, "ground floor: files, whatever is in them"},
	"proxy/textfile":     {nil, "ground floor: bytes as editors save them, and the certificates in them"},
	"api/yamlfile":       {[]string{"proxy/textfile"}, "YAML as people write it, whatever the keys mean"},
	"api/console":        {nil, "ground floor: files for browsers; what they show comes over HTTP"},
	"api/fleetfile":      {[]string{"api/client", "api/devicelist", "api/yamlfile"}, "it knows the types of the API, not the tables"},
	"api/devicelist":     {[]string{"api/client"}, "files of people become lines of the API; who writes them is decided elsewhere"},
	"node/peer":          {[]string{"fsm", "node/peer/backup", "node/peer/credentials", "node/peer/datadir", "node/peer/durable", "node/peer/gossip", "node/peer/liblog", "node/peer/link", "node/peer/raftstore", "node/peer/recovery", "node/peer/wire", "proxy/listen", "node/internal/rpc", "node/internal/sleep"}, "the gateways among themselves know tables, not devices, brokers or HTTP nouns"},
	"node/peer/link":     {[]string{"fsm", "node/peer/liblog", "node/peer/wire", "proxy/listen"}, "the port carries calls and Raft; what they mean is decided by those who register handlers"},
	"node/peer/gossip":   {[]string{"node/internal/sleep", "fsm", "node/peer/liblog", "node/peer/wire"}, "gossip shows who is up; what follows from it is decided elsewhere"},
	"node/peer/wire":     {nil, "ground floor: the encoding between gateways"},
	"node/peer/liblog":   {nil, "ground floor: the logs of libraries"},
	"node/upstream":      {[]string{"fsm", "node/internal/channel", "node/internal/drivers", "node/upstream/driver", "proxy/mqtt", "proxy/cause", "proxy/dial"}, "discovery knows no gateway internals, only how to dial and the words for failed connections"},
	"proxy/websocket":    {[]string{"proxy/event", "proxy/mqtt"}, "frames stand on connections and end where packets do; who may connect is decided elsewhere"},
	"proxy/proxyheader":  {nil, "ground floor: the PROXY protocol, whoever may send it"},
	"proxy/listenertls":  {[]string{"proxy/textfile"}, "certificates and revocation lists for any kind of listener"},
	"proxy/cause":        {nil, "ground floor: errors become words, whoever shows them"},
	"proxy/connlog":      {nil, "ground floor: it keeps entries, whoever writes them"},
	"proxy/event":        {[]string{"proxy/internal/seam", "proxy/event/uring", "proxy/listen", "proxy/tlsrecord", "proxy/internal/aio"}, "loops and connections, whatever they carry"},
	"proxy/tlsrecord":    {nil, "ground floor: TLS records on any transport"},
	"proxy/internal/aio": {[]string{"proxy/event/uring"}, "the same list of system calls, through an older interface"},
	"proxy/event/uring":  {nil, "a list of system calls; it knows no connections"},
	"proxy/listen":       {nil, "ground floor: where listening sockets come from"},
	"proxy/relay":        {[]string{"proxy/event", "proxy/mqtt"}, "the relay moves bytes and follows packets; it knows no routes"},
	"proxy/route":        {[]string{"fsm", "proxy/mqtt"}, "a decision follows from its arguments; sockets, clocks and sessions stay outside"},
	"proxy/dial":         {[]string{"fsm", "proxy/cause", "proxy/event", "proxy/mqtt", "proxy/textfile"}, "it reaches a broker node for anybody; the caller chooses the node"},
	"proxy/health":       {[]string{"fsm", "proxy/cause"}, "it judges nodes by attempts and probes that others make"},
	"proxy/session":      {[]string{"fsm", "proxy/mqtt", "proxy/relay"}, "it holds the sessions of any listener; why one has to leave is decided elsewhere"},
	"proxy/carry":        {[]string{"fsm", "proxy/dial", "proxy/event", "proxy/mqtt", "proxy/relay"}, "it speaks MQTT for one device; the fleet is behind the ledger"},
	"proxy/evict":        {[]string{"fsm", "proxy/budget", "proxy/health", "proxy/mqtt", "proxy/relay", "proxy/route", "proxy/session"}, "it closes sessions by the tables, and knows no listener"},
	"proxy/budget":       {[]string{"fsm"}, "limits answer yes or no; what a refused device is told is decided in proxy"},
	"proxy/handover":     {[]string{"proxy/internal/limit", "fsm", "proxy/budget", "proxy/carry", "proxy/connlog", "proxy/event", "proxy/evict", "proxy/mqtt", "proxy/relay", "proxy/session", "proxy/tlsrecord", "proxy/websocket"}, "sessions become bytes and descriptors; the caller carries them between the processes"},
	"proxy":              {[]string{"proxy/internal/memory", "proxy/internal/limit", "proxy/internal/seam", "proxy/internal/trace", "proxy/handover", "fsm", "proxy/carry", "proxy/cause", "proxy/dial", "proxy/connlog", "proxy/event", "proxy/evict", "proxy/session", "proxy/health", "proxy/mqtt", "proxy/relay", "proxy/websocket", "proxy/budget", "proxy/listenertls", "proxy/proxyheader", "proxy/route", "proxy/listen"}, "the entrance decides from tables; how they replicate is not its business"},
	"api":                {[]string{"api/internal/signon", "api/fanout", "fsm", "api/client", "api/console", "api/devicelist", "api/fleetfile", "api/yamlfile", "proxy/textfile", "proxy/listen"}, "handlers speak to interfaces of their own; node fills them"},
	"node/fleet":         {[]string{"node/internal/legacy", "node/transit", "proxy/application", "proxy/cause", "proxy/health", "fsm", "api", "api/client", "node/peer", "node/series", "node/traffic", "proxy", "proxy/connlog", "proxy/route", "node/internal/rpc", "node/internal/locator", "node/internal/charts", "node/internal/events", "node/internal/problems"}, "it asks every gateway over the peer port for what its proxy knows, and answers the admin API in its types"},
	"node":               {[]string{"node/internal/standby", "node/internal/offenders", "node/internal/tracing", "node/internal/tickets", "node/internal/legacy", "node/transit", "proxy/session", "proxy/event", "node/ledger", "node/retained", "node/peer/durable", "node/invite", "node/peer/datadir", "node/command", "proxy/application", "proxy/application/preface", "fsm", "node/applications", "node/locate", "node/adopt", "node/outage", "node/directory", "node/filewatch", "node/fleet", "node/moves", "node/peer", "node/registry", "node/series", "node/traffic", "node/internal/channel", "node/upstream", "node/upstream/driver", "node/webhook", "proxy", "proxy/connlog", "api", "api/client", "api/yamlfile", "proxy/route", "node/peer/credentials", "node/peer/backup", "node/peer/recovery", "proxy/listen", "node/upgrade", "proxy/handover", "node/internal/assess", "node/internal/sharing", "node/internal/rebalance", "node/internal/duty", "node/internal/history", "node/internal/trial", "node/internal/sleep", "node/internal/autotls", "node/internal/locator", "node/internal/rpc"}, "the only place where the parts meet"},
	"node/directory":     {[]string{"node/transit", "fsm", "proxy/session", "node/peer/durable", "node/internal/rpc", "node/internal/sleep"}, "it follows the table of sessions; the network and the receiver of events are behind interfaces"},
	"node/moves":         {[]string{"fsm", "api/client", "node/fleet", "proxy", "proxy/budget", "proxy/route", "node/internal/sleep", "node/internal/assess"}, "it decides from tables and from what the gateways answer; sessions are closed by those who have them"},
	"node/applications":  {[]string{"node/internal/sleep", "fsm", "api/client", "node/peer", "node/internal/rpc", "proxy/application/packet", "proxy/mqtt"}, "it reports on applications and unsubscribes removed ones, and carries no messages"},
	"node/ledger":        {[]string{"node/transit", "fsm", "node/peer", "node/retained", "node/upstream/driver", "node/internal/rpc", "node/internal/sleep"}, "it knows where sessions are, and touches no device"},
	"node/retained":      {[]string{"fsm", "proxy/mqtt", "proxy/application/packet"}, "it is given its connections"},
	"node/locate":        {[]string{"fsm", "node/ledger", "proxy/route", "proxy/session", "node/internal/rpc", "node/internal/locator", "node/internal/sleep"}, "it says where a message goes, and sends none"},
	"node/outage":        {[]string{"fsm", "node/peer", "proxy/health"}, "it judges what gateways report, and dials nothing"},
	"node/traffic":       {[]string{"proxy/session"}, "it reads the counters of one gateway; fleet merges the rankings"},
	"node/series":        {[]string{"node/transit"}, "numbers over time, whatever they count"},
	"node/webhook":       {[]string{"node/internal/sleep", "node/transit", "proxy", "node/internal/legacy", "node/signedhttp", "fsm", "node/directory", "node/peer/durable"}, "it queues and sends events; others decide what to report"},
	"node/registry":      {[]string{"node/internal/sleep", "fsm", "node/signedhttp", "proxy", "proxy/route"}, "it asks one program about devices and signs as the webhook does; what follows from an answer is decided in proxy"},
	"node/signedhttp":    {[]string{"node/peer/durable", "proxy/textfile"}, "signed requests, whatever they say"},
	"node/upgrade":       {[]string{"api/client", "proxy/listen"}, "processes and sockets; sessions and tables are opaque to it"},
	"node/filewatch":     {[]string{"node/internal/sleep"}, "ground floor: it compares files and calls back; what is in them is for others to read"},
	"cmd/turnout":        {[]string{"proxy/scalehook", "cmd/turnout/internal/pcap", "node", "node/upgrade", "api/client", "api/devicelist", "api/fleetfile", "api/yamlfile", "proxy/textfile"}, "the CLI is a client, and reads the files of people; only serve reaches into the product, through node"},
	"cmd/turnout-bench":  {[]string{"proxy/application/packet", "proxy/mqtt"}, "the load generator knows the wire and nothing of what it measures"},
	"cmd/turnout-demo":   {[]string{"api/client", "test/harness", "test/harness/fleet"}, "the demo plays user, with test brokers"},
	"test/harness":       {nil, "brokers and clients as the outside world sees them"},
	"test/harness/fleet": {[]string{"node", "api/client", "test/harness"}, "whole gateways in one process, for the demo and the journeys"},
	"test/linear":        {[]string{"api/client"}, "histories come from the admin API as every user has it"},
	"test":               {nil, "journeys live in test files only"},
	"test/compare":       {[]string{"api/client", "test/harness"}, "the comparison uses the product as it is shipped, through its binary and its API"},
	"test/deploy":        {nil, "the files of deploy/ against the product; test files only"},
	"test/console":       {nil, "a person with a browser; test files only"},
	"test/webhook":       {nil, "the official SDKs as receivers; test files only"},
	"test/integration":   {nil, "real processes, seen from outside only"},

	"proxy/internal/memory": {nil, "it counts bytes, whoever holds them"},
	"api/internal/signon":   {[]string{"proxy/textfile"}, "it finds out who a person is; api decides what the person may do"},

	"node/upstream/emqx4":    {[]string{"fsm", "node/upstream/driver", "node/upstream/internal/census"}, "one product's API"},
	"node/upstream/rabbitmq": {[]string{"fsm", "node/upstream/driver", "node/upstream/internal/census"}, "one product's API"},
	"node/upstream/vernemq":  {[]string{"fsm", "node/upstream/driver", "node/upstream/internal/census"}, "one product's API"},
	"node/upstream/dns":      {[]string{"fsm", "node/upstream/driver"}, "it reads records, and probes nothing"},
	"node/adopt": {[]string{"fsm", "api/client", "node/upstream/driver", "proxy/mqtt", "proxy/route"},
		"it makes device keys as a listener does, and knows no broker product"},

	"node/upstream/internal/census": {[]string{"fsm", "node/upstream/driver"}, "it counts clients, and knows no product"},

	"node/internal/trial":   {[]string{"fsm", "node/internal/channel", "node/retained", "node/upstream/driver", "proxy/application/packet", "proxy/mqtt"}, "it tries what the channel and the copy need, and changes nothing"},
	"node/internal/channel": {[]string{"fsm", "node/internal/drivers", "node/signedhttp", "node/upstream/driver", "proxy/application/packet", "proxy/cause", "proxy/dial", "proxy/mqtt"}, "it sends a command where it is told to, and searches for no device"},
	"node/internal/drivers": {[]string{"fsm", "node/upstream/dns", "node/upstream/driver", "node/upstream/emqx", "node/upstream/emqx4", "node/upstream/rabbitmq", "node/upstream/vernemq"}, "the only place that knows all broker products"},

	"node/upstream/driver": {[]string{"fsm", "proxy/cause", "proxy/dial", "proxy/textfile"}, "what all broker products share; it knows none of them"},
	"node/upstream/emqx":   {[]string{"fsm", "node/upstream/driver", "node/upstream/internal/census"}, "one product's API; polling and commands are the same for all"},

	"proxy/application":         {[]string{"proxy/internal/memory", "proxy/internal/trace", "fsm", "proxy/application/packet", "proxy/application/preface", "proxy/cause", "proxy/connlog", "proxy/listen", "proxy/mqtt", "proxy/proxyheader", "proxy/route"}, "where devices are and how gateways talk is behind interfaces"},
	"proxy/internal/wire":       {nil, "ground floor: lengths, strings and properties, whatever packet has them"},
	"proxy/application/packet":  {[]string{"proxy/internal/wire", "proxy/mqtt"}, "packets, whoever sends them"},
	"proxy/application/preface": {[]string{"proxy/event", "proxy/mqtt", "proxy/proxyheader", "proxy/websocket"}, "the transports of device listeners on a blocking connection"},

	"api/fanout":   {nil, "ground floor: jobs in parallel and in order, whatever they do"},
	"node/command": {[]string{"node/transit", "node/ledger", "api", "api/client", "fsm", "node/internal/channel", "proxy/route", "node/internal/rpc", "node/internal/locator", "node/upstream/driver"}, "it decides whether and where a command is sent; channel knows how"},

	"test/harness/tables": {[]string{"fsm"}, "replicated tables without Raft, for the tests of packages that read them"},
	"test/harness/stub":   {[]string{"fsm"}, "servers that speak as the spec of a cluster says, for the tests of discovery and channels"},
	"test/harness/await":  {nil, "how tests wait, whatever for"},

	"node/internal/legacy":          {[]string{"node/internal/sleep", "node/internal/events", "node/internal/rpc", "node/peer", "node/transit", "proxy/session", "fsm", "node/directory", "proxy", "proxy/connlog"}, "it goes away with feature level 5, so the webhook and the fleet are behind interfaces"},
	"node/internal/assess":          {[]string{"fsm", "api/client", "proxy/route"}, "it reads the tables, and asks the fleet and the brokers through functions"},
	"node/internal/sleep":           {nil, "ground floor: a pause that a context interrupts"},
	"node/internal/rebalance":       {[]string{"fsm", "api/client", "node/internal/rpc", "node/internal/sleep", "proxy/session"}, "it chooses sessions by counts; the proxy closes them"},
	"node/internal/sharing":         {[]string{"fsm", "api/client", "node/peer", "node/peer/durable", "node/internal/rpc", "node/internal/sleep", "proxy/application"}, "it chooses the gateway of each shared topic and reports on it, and touches no message"},
	"node/internal/duty":            {[]string{"fsm", "api/client", "node/internal/sleep", "node/peer/backup", "node/peer/durable", "proxy/route"}, "it proposes commands and writes backups; node decides when this gateway leads"},
	"node/internal/standby":         {[]string{"fsm", "node/internal/sleep", "node/peer/durable", "proxy"}, "it decides from probes; node tells it whether there is a leader"},
	"node/internal/autotls":         {[]string{"fsm", "api", "api/client", "node/internal/sleep", "node/invite", "node/peer", "node/peer/credentials", "node/peer/datadir", "node/peer/durable", "node/internal/rpc"}, "it joins the authority to the peer and the admin API, and knows no devices"},
	"node/transit":                  {[]string{"fsm"}, "it carries calls between two processes, whatever they mean"},
	"node/transit/transittest":      {[]string{"node/transit"}, "a hand-over, for the tests of the parts"},
	"node/peer/backup":              {[]string{"fsm", "node/peer/durable", "node/peer/wire"}, "backups know tables and files; Raft is behind an interface"},
	"node/peer/credentials":         {[]string{"node/filewatch", "node/peer/durable", "proxy/textfile"}, "certificates and keys, whoever connects with them"},
	"node/peer/credentials/testca":  {[]string{"node/peer/credentials"}, "certificates for the tests of the packages above"},
	"node/invite":                   {[]string{"fsm", "node/peer/credentials", "node/peer/durable", "node/peer/liblog", "node/peer/wire", "proxy/textfile"}, "it issues certificates; the peer decides on membership"},
	"node/peer/datadir":             {[]string{"fsm", "node/peer/durable", "node/peer/wire"}, "names and ids in the data directory, for the gateway and for its recovery"},
	"node/peer/recovery":            {[]string{"fsm", "node/peer/datadir", "node/peer/durable", "node/peer/liblog", "node/peer/link", "node/peer/raftstore", "node/peer/wire"}, "it works on the files of a gateway that does not run, so it needs none of its running parts"},
	"node/peer/raftstore":           {[]string{"node/internal/sleep", "node/peer/durable"}, "log and snapshots, whatever the entries mean"},
	"node/peer/raftstore/faultdisk": {[]string{"node/peer/durable"}, "a disk that fails, for the tests of the packages above"},

	"node/internal/locator":  {[]string{"fsm", "node/internal/rpc", "proxy/route"}, "it decides whom to ask and where a message goes; it lists no sessions and sends nothing"},
	"node/internal/events":   {[]string{"node/internal/sleep", "api", "api/client", "fsm", "node/internal/rpc", "node/peer", "proxy/connlog", "proxy/health"}, "it keeps and streams what happened, and decides nothing"},
	"node/internal/history":  {[]string{"api/client", "fsm", "node/internal/problems", "node/internal/rpc", "node/internal/sleep", "node/peer", "node/peer/durable"}, "it records what its gateway sees, and proposes nothing"},
	"node/internal/problems": {[]string{"api/client", "fsm", "node/peer"}, "it relates the peer's alarms to the states of nodes"},
	"node/internal/charts":   {[]string{"api/client", "fsm", "node/internal/rpc", "node/series"}, "it merges the figures that package series keeps on each gateway"},
	"node/internal/rpc":      {[]string{"api/client", "fsm", "node/peer/link"}, "it gives types to calls, whatever they ask; the peer carries them"},

	"proxy/internal/trace":           {[]string{"fsm", "proxy/cause", "proxy/internal/wire", "proxy/mqtt"}, "bytes become lines without secrets, whoever carries them"},
	"node/internal/tickets":          {[]string{"fsm", "node/internal/rpc"}, "secret keys stay away from Raft, files and logs"},
	"proxy/internal/limit":           {[]string{"fsm", "proxy/budget", "proxy/event", "proxy/route", "proxy/session"}, "it counts and decides; proxy refuses, and the relay pauses"},
	"node/internal/offenders":        {[]string{"api/client", "fsm", "node/internal/rpc", "node/internal/sleep", "proxy"}, "it joins the reports of all gateways, and changes nothing"},
	"node/internal/tracing":          {[]string{"api", "api/client", "fsm", "node/internal/rpc", "node/internal/sleep", "proxy"}, "it collects the lines of all gateways, and never sees a secret"},
	"cmd/turnout/internal/reference": {nil, "a test hands it the product to describe"},
	"cmd/turnout/internal/pcap":      {[]string{"api/client"}, "a file format for the lines of a trace"},

	"test/scale/agent":    {nil, "it plays the kernel, and knows nothing else of a gateway"},
	"proxy/scalehook":     {[]string{"proxy/internal/seam", "test/scale/agent"}, "only a build with the tag scale has it"},
	"test/scale":          {[]string{"api/client", "test/scale/agent", "test/harness"}, "it judges by what devices, brokers and a webhook receiver see"},
	"proxy/internal/seam": {nil, "the product knows the hooks of the scale test, not what fills them"},

	"test/onebroker": {[]string{"api/client", "test/harness"}, "it judges the program from outside, as clients and an operator see it"},

	"test/chaos":          {nil, "the chaos run itself is a test file; see the rooms below it"},
	"test/chaos/schedule": {nil, "which faults come when follows from a seed alone"},
	"test/chaos/history":  {[]string{"test/linear"}, "what is written down knows nobody who writes, but for the operations that another package judges"},
	"test/chaos/checker":  {[]string{"test/chaos/history", "test/linear"}, "the judgement rests on what was written down, never on a gateway"},
	"test/chaos/host":     {[]string{"api/client", "test/chaos/history", "test/linear"}, "brokers, devices and operators know gateways from outside only"},
	"test/chaos/stand":    {[]string{"api/client", "test/chaos/schedule", "test/chaos/traffic"}, "containers are put up, broken and mended; why is decided elsewhere"},
	"test/chaos/traffic":  {[]string{"test/harness"}, "real clients, and what they saw"},
	"test/chaos/nemesis":  {[]string{"test/chaos/history", "test/chaos/schedule", "test/chaos/stand"}, "faults are played, not judged"},
}

// owners says which packages may import a library that shapes the architecture.
var owners = map[string]struct {
	rooms []string
	why   string
}{
	"github.com/hashicorp/raft":                               {[]string{"fsm", "node/peer", "node/peer/link", "node/peer/raftstore", "node/peer/recovery", "test/compare", "test/harness/tables"}, "consensus stays behind Propose; the link carries it"},
	"github.com/hashicorp/raft-boltdb/v2":                     {[]string{"node/peer/raftstore"}, "nobody else owns the log"},
	"github.com/hashicorp/memberlist":                         {[]string{"node/peer", "node/peer/gossip", "test/compare"}, "gossip is a hint for peers, never a source of routes"},
	"github.com/buraksezer/consistent":                        {[]string{"proxy/route"}, "one place computes owners, so all gateways agree"},
	"github.com/go-chi/chi/v5":                                {[]string{"api"}, "one router"},
	"github.com/danielgtaylor/huma/v2":                        {[]string{"api"}, "one description of the API"},
	"github.com/mochi-mqtt/server/v2":                         {[]string{"test/harness"}, "no embedded broker in the product"},
	"github.com/chromedp":                                     {nil, "the browser is for test files"},
	"github.com/anishathalye/porcupine":                       {[]string{"test/linear"}, "a checker of histories is for tests"},
	"github.com/eclipse/paho.golang":                          {[]string{"proxy/application/packet", "node/internal/channel", "test/harness"}, "the gateway is no MQTT client but on the command channel and for applications"},
	"github.com/eclipse/paho.mqtt.golang":                     {[]string{"node/internal/channel", "test/harness"}, "the gateway is no MQTT client but on the command channel"},
	"k8s.io":                                                  {nil, "the types of Kubernetes are for the tests of deploy/, never linked into the product"},
	"sigs.k8s.io":                                             {nil, "as k8s.io"},
	"testing":                                                 {nil, "what is not a test file must not link the test framework"},
	"github.com/prometheus/client_golang/prometheus/promauto": {nil, "metrics are registered where they are told to, never globally"},
}

// TestImportsGoDownOnly walks every non-test file and holds it against the rooms and owners above.
func TestImportsGoDownOnly(t *testing.T) {
	root := ".."
	used := map[string]map[string]bool{}
	for path, file := range sources(t, root) {
		dir, _ := filepath.Rel(root, filepath.Dir(path))
		r, known := rooms[dir]
		if !known {
			t.Errorf("%s: package %s is in no room; say in this test what it may import, and why", path, dir)
			continue
		}
		if used[dir] == nil {
			used[dir] = map[string]bool{}
		}
		for _, imp := range file.Imports {
			name, err := strconv.Unquote(imp.Path.Value)
			if err != nil {
				t.Fatal(err)
			}
			if ours, ok := strings.CutPrefix(name, module+"/"); ok {
				used[dir][ours] = true
				if !slices.Contains(r.may, ours) {
					t.Errorf("%s imports %s: %s", path, ours, r.why)
				}
			}
			if dir == "api/client" && strings.Contains(name, ".") {
				t.Errorf("%s imports %s: the public client has the standard library only", path, name)
			}
			for lib, o := range owners {
				if (name == lib || strings.HasPrefix(name, lib+"/")) && !slices.Contains(o.rooms, dir) {
					t.Errorf("%s imports %s: %s", path, name, o.why)
				}
			}
		}
	}
	for dir, r := range rooms {
		for _, name := range r.may {
			if !used[dir][name] {
				t.Errorf("%s may import %s and does not: a fence is as narrow as it can be", dir, name)
			}
		}
	}
}

// TestEveryPackageSaysWhatItIs wants one doc comment for each package.
func TestEveryPackageSaysWhatItIs(t *testing.T) {
	docs := map[string]int{}
	for path, file := range sources(t, "..") {
		dir := filepath.Dir(path)
		docs[dir] += 0
		if file.Doc != nil && len(file.Doc.Text()) > 80 {
			docs[dir]++
		}
	}
	for dir, n := range docs {
		if n != 1 {
			t.Errorf("%s: %d package doc comments, want one", dir, n)
		}
	}
}

// sources parses every Go file below root that is not a test.
func sources(t *testing.T, root string) map[string]*ast.File {
	t.Helper()
	files := map[string]*ast.File{}
	fset := token.NewFileSet()
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && path != root && (strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata") {
			return filepath.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		f, err := parser.ParseFile(fset, path, nil, parser.ImportsOnly|parser.ParseComments)
		if err == nil {
			files[path] = f
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
