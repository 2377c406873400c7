package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const module = "github.com/chord-plugin/chord-plugin/"

// A probe makes methods of the node report to invariant.Monitor whenever they are called.
type probe struct {
	// methods lists the observed methods of the package in dir, as in "Shard.write Shard.post".
	dir, methods string
	// call calls a method of the Monitor, whose type is signature. If that returns a function, call goes on to
	// call it, which is deferred. Results that have no names are called r0, r1 and so on.
	call, signature string
}

const (
	shardDir      = "chord/internal/protocol/register"
	storeDir      = "chord/internal/store"
	replicaDir    = "chord/internal/replica"
	membershipDir = "chord/internal/membership"
	fencingDir    = "chord/internal/fencing"

	barrierSignature = "func(*core.Core, uint64, string) func(*error)"
)

var probes = []probe{
	{shardDir, "Shard.write", "Write(s, w, s.seq+1)", "func(*Shard, Write, uint64)"},
	{shardDir, "Shard.onPrepare Shard.acceptCell Shard.onRead", "Request(s, m.Key, m.Epoch)", "func(*Shard, string, uint64)"},
	{shardDir, "Shard.sendAfter", "Reply(s, to, m)", "func(*Shard, ring.Node, Message)"},
	{shardDir, "Shard.post", "Send(s, m)", "func(*Shard, Message)"},
	{shardDir, "Shard.onChosen", "EndRound(s, r.queue.key, r.ballot, r.base.Accepted, r.phase == phaseAccept, r.queue.byOld)", "func(*Shard, string, Ballot, Ballot, bool, bool)"},
	{shardDir, "Shard.startRead", "BeginRead(s, r.token, r.key)", "func(*Shard, uint64, string)"},
	{shardDir, "Shard.answerRead", "EndRead(s, r.token, r.key, *c, r.stale)", "func(*Shard, uint64, string, Cell, bool)"},
	{shardDir, "Shard.submit", "BeginChange(s, o.key, o.change)", "func(*Shard, string, Change)"},
	{shardDir, "Shard.answerOp", "EndChange(s, o.key, o.id, res.Outcome)", "func(*Shard, string, OpID, Outcome)"},
	{shardDir, "Shard.Hold", "Hold(s, ballot, *c)", "func(*Shard, Ballot, Claim)"},
	{shardDir, "Shard.Release", "Release(s, ballot, c.Key, committed)", "func(*Shard, Ballot, string, bool)"},
	{shardDir, "Shard.Reconfigure", "Reconfigure(s, placement)", "func(*Shard, *ring.Placement)"},

	{storeDir, "peerTable.startSaving", "OpenStore(p.store, p.store.opts.FS)", "func(*Store, any)"},
	{storeDir, "Store.writeBatch", "WriteBatch(s, s.changes.counter, len(batch), func(i int) (int, []register.Write, register.Ballot, []byte) { r := batch[i]; return r.shard, r.writes, r.vote.ballot, r.vote.vote })(&r1)",
		"func(*Store, uint64, int, func(int) (int, []register.Write, register.Ballot, []byte)) func(*error)"},
	{storeDir, "Store.commitBatch", "PublishBatch(s)()", "func(*Store) func()"},
	{storeDir, "Store.Load", "Load(s, key)(&r0, &r2)", "func(*Store, string) func(*register.Cell, *error)"},
	{storeDir, "Store.Skim", "Skim(s, opts, &f, func(r *Row) string { return r.skipTo })(&r0, &r1)", "func(*Store, SkimOptions, *func(*Row) error, func(*Row) string) func(*Skimmed, *error)"},
	{storeDir, "Store.Changes", "Changes(s, prefix, after, since)(&keys, &counter, &ok)", "func(*Store, string, string, uint64) func(*[]string, *uint64, *bool)"},
	{storeDir, "Store.ReadLog", "ReadLog(s, opts)(&r0, &r1)", "func(*Store, LogOptions) func(*LogPage, *error)"},
	{storeDir, "Store.Held", "Held(s, opts)(&r0, &r1)", "func(*Store, HeldOptions) func(*HeldPage, *error)"},
	{storeDir, "Store.Install", "Install(s, conf)", "func(*Store, *ring.Configuration)"},
	{storeDir, "repairer.swapTables", "SwapTables(r.store)", "func(*Store)"},

	{replicaDir, "Replica.OpenShards", "OpenShards(r.core, placement)(&r0)", "func(any, *ring.Placement) func(*error)"},
	{replicaDir, "newDriver", "NewShard(r.core, index)(func() *register.Shard { return r0.shard })", "func(*core.Core, int) func(func() *register.Shard)"},
	{replicaDir, "Driver.step", "Serve(d.replica.core)", "func(*core.Core)"},
	{replicaDir, "voteDriver.Unlock", "WriteVote(d.replica.core, d, w)", "func(*core.Core, vote.Env, vote.Write)"},
	{replicaDir, "voteDriver.Send", "SendVote(d.replica.core, body)", "func(*core.Core, []byte)"},
	{replicaDir, "Replica.AwaitVotes", "Barrier(r.core, epoch, prefix)(&r0)", barrierSignature},
	{"chord/internal/protocol/vote", "Member.answer", "EndVote(m.env, v.ballot, v.Members, committed)", "func(Env, register.Ballot, []ring.Node, bool)"},
	{"chord/internal/list", "Lister.OnScan Lister.scanLocal", "Barrier(l.core, req.Epoch, req.Prefix)(&r1)", barrierSignature},
	{"chord/internal/feed", "member.AwaitVotes", "Barrier(m.core, epoch, prefix)(&r0)", barrierSignature},
	{"chord/internal/kv", "Service.onSessionKeys", `Barrier(s.core, req.Epoch, "")(&r1)`, barrierSignature},
	{"chord/internal/snapshot", "pauseEnv.OpenView", "OpenView(s.snapshotter.core, s.ID)", "func(*core.Core, uint64)"},
	{"chord/internal/snapshot", "Snapshotter.onResume", "Resume(s.core, req.ID)(func() bool { return r0.Stood })", "func(*core.Core, uint64) func(func() bool)"},
	{"chord/internal/repair", "Repairer.onFloor", "RaiseFloor(r.core, req.Epoch, req.Bound)(&r1)", "func(*core.Core, uint64, uint64) func(*error)"},
	{"chord/internal/repair", "Repairer.onPage", "ServePage(r.core, req.Epoch)(&r1)", "func(*core.Core, uint64) func(*error)"},

	{membershipDir, "enterEnv.Entered", "Announce(e.reconfigurer.core, conf)", "func(*core.Core, *ring.Configuration)"},
	{membershipDir, "keyCopier.run", "Copy(s.reconfigurer.core, s.epoch())(s.done.Load)", "func(*core.Core, uint64) func(func() bool)"},
	{fencingDir, "Fencer.onInstallFence", "InstallFence(f.core, req.Entry)(&r1)", "func(*core.Core, []byte) func(*error)"},
	{fencingDir, "Fencer.Fence", "RaiseFence(f.core, register.Fence(want))(&r0)", "func(*core.Core, register.Fence) func(*error)"},
}

// observer returns the name of the Monitor's method.
func (p probe) observer() string {
	name, _, _ := strings.Cut(p.call, "(")
	return name
}

// addProbes adds the probes to the edited files of the module at root. The edits keep the numbers of all lines.
func addProbes(files map[string]string, root string, probes []probe) error {
	for _, p := range probes {
		for i, method := range strings.Fields(p.methods) {
			edited, err := p.addTo(files, root, method)
			if err != nil {
				return err
			}
			if i == 0 {
				files[edited] += fmt.Sprintf("var Observe%s %s\n", p.observer(), p.signature)
			}
		}
	}
	return nil
}

// addTo edits the file that declares a method, and returns its path.
func (p probe) addTo(files map[string]string, root, method string) (string, error) {
	paths, _ := filepath.Glob(filepath.Join(root, p.dir, "*.go")) // The pattern is well formed.
	name := method[strings.Index(method, ".")+1:]
	for _, path := range paths {
		original, err := os.ReadFile(path)
		if err != nil {
			return "", err
		}
		text := cmp.Or(files[path], string(original))
		if strings.HasSuffix(path, "_test.go") || !strings.Contains(text, " "+name+"(") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution)
		if err != nil {
			return "", err
		}
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && qualifiedName(f) == method {
				files[path] = p.edit(text, file.FileStart, f)
				return path, nil
			}
		}
	}
	return "", fmt.Errorf("%s has no %s; adapt chord/internal/sim/runseeds/probes.go", p.dir, method)
}

func qualifiedName(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return f.Name.Name
	}
	return strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*") + "." + f.Name.Name
}

// edit makes the call the first statement of f, and names its results. text begins at start.
func (p probe) edit(text string, start token.Pos, f *ast.FuncDecl) string {
	insert := func(at token.Pos, addition string) {
		text = text[:at-start] + addition + text[at-start:]
	}
	statement := "Observe" + p.call + ";"
	if strings.Contains(p.signature, ") func(") {
		statement = "defer " + statement
	}
	insert(f.Body.Lbrace+1, statement)
	switch results := f.Type.Results; {
	case results == nil, results.List[0].Names != nil:
	case results.Opening.IsValid():
		for i, result := range slices.Backward(results.List) {
			insert(result.Pos(), fmt.Sprintf("r%d ", i))
		}
	default:
		insert(results.End(), ")")
		insert(results.Pos(), "(r0 ")
	}
	return text
}

// wiring returns the file of the simulation that connects the probes to its monitor.
func wiring(probes []probe) string {
	var imports, assignments []string
	for _, p := range probes {
		imports = append(imports, fmt.Sprintf("import %q\n", module+p.dir))
		assignments = append(assignments, fmt.Sprintf("%s.Observe%s = monitor.%[2]s\n", path.Base(p.dir), p.observer()))
	}
	slices.Sort(imports)
	return fmt.Sprintf("package nodesim\n%sfunc init() {\n%s}\n", strings.Join(slices.Compact(imports), ""), strings.Join(assignments, ""))
}
