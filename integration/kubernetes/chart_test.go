//go:build kubernetes

package kubernetes

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the plain manifests")

const manifestHeader = `# A ring of three members. "Without Helm" in docs/kubernetes.md creates the Secrets that it needs.
# Generated from ../chart by: make kubernetes-test ARGS='-run TestManifests -rewrite'
`

// plainValues keep secrets out of the manifests. A ring name or a NetworkPolicy would lock out the mesh clients
// of a ring that was deployed without them.
const plainValues = ownSecrets + ",token.optional=true,settings.ring_name=,networkPolicy.enabled=false"

const ownSecrets = "tls.existingSecret=chord-tls,gossip.existingSecret=chord-gossip,token.existingSecret=chord-token"

func TestManifests(t *testing.T) {
	for file, values := range map[string]string{"chord-plugin.yaml": "zones=true", "chord-plugin-no-zones.yaml": "zones=false"} {
		want := run(t, "helm", "template", "chord", chart, "-n", "elsewhere", "--set", plainValues, "--set", values)
		want = manifestHeader + strings.TrimPrefix(regexp.MustCompile(`(?m)^(# Source: .*|  namespace: "elsewhere")?\n`).ReplaceAllString(want, ""), "---\n")
		require.NotContains(t, want, "kind: Secret")
		require.NotContains(t, want, "elsewhere")
		if *rewrite {
			require.NoError(t, os.WriteFile(manifests+file, []byte(want), 0o644))
		}
		got, err := os.ReadFile(manifests + file)
		require.NoError(t, err)
		require.Equal(t, want, string(got), "regenerate %s with the command in its header", file)
	}
}

func TestInvalidValues(t *testing.T) {
	for values, named := range map[string]string{
		"replica=3":                                 "replica",
		"replicas=-1":                               "replicas",
		"image.tga=1":                               "tga",
		"storage.size=10GB":                         "size",
		"settings.log_levle=debug":                  "log_levle",
		"settings.leave_on_stop=true":               "leave_on_stop",
		"backup.url=https://bucket":                 "url",
		"backup.url=s3://b,backup.size=1Gi":         "only one of backup.url",
		"backup.url=s3://b,backup.recipients={x}":   "recipients",
		"tls.existingSecret=a,tls.issuerRef.name=b": "tls.existingSecret",
		"backup.increment=5s":                       "no snapshots are scheduled",
		"standby.identitySecret=key":                "require standby.of",
		"standby.of=s3://b,standby.every=5s":        "every",
		"standby.of=s3://b,backup.url=s3://b":       "a folder of its own",
		"enabled=false":                             "parent chart",
		"fullnameOverride=Ring":                     "fullnameOverride",
		"settings.zone=false":                       "zone",
		"extraEnv[0].name=CHORD_HTTP_TLS_CA":        "client certificate",
		"podLabels.app=other":                       "podLabels.app",
	} {
		const secrets = "tls.issuerRef.name=ca,gossip.existingSecret=gossip,token.existingSecret=token"
		_, err := try("", "helm", "template", "chord", chart, "--set", secrets, "--set", values)
		require.ErrorContains(t, err, named, values)
	}
}

// TestRenderingGeneratesNoSecret covers tools that render the chart without a cluster, and apply each result.
func TestRenderingGeneratesNoSecret(t *testing.T) {
	_, err := try("", "helm", "template", "chord", chart)
	require.ErrorContains(t, err, "set gossip.existingSecret, tls.existingSecret, token.existingSecret")
	_, err = try("", "helm", "template", "chord", chart, "--set", "tls.issuerRef.name=ca,gossip.existingSecret=gossip")
	require.ErrorContains(t, err, "set token.existingSecret")
}

func render(t *testing.T, flags ...string) string {
	return run(t, append([]string{"helm", "template", "chord", chart, "-n", "prod", "--set", ownSecrets}, flags...)...)
}

func TestOpenShiftAssignsTheUser(t *testing.T) {
	const api = "--api-versions=security.openshift.io/v1"
	require.Contains(t, render(t), "runAsUser: 65532")
	require.Contains(t, render(t, api, "--set=openshift=false"), "runAsUser: 65532")
	require.Contains(t, render(t, api, "--set=podSecurityContext.runAsUser=1000"), "runAsUser: 1000")
	for _, flag := range []string{api, "--set=openshift=true", "--set=global.openshift=true"} {
		out := render(t, flag)
		require.NotContains(t, out, "65532", flag)
		require.Contains(t, out, "runAsNonRoot: true", flag)
	}
}

func TestStandbyGetsAFollower(t *testing.T) {
	require.NotContains(t, render(t), "follower")
	flags := []string{"--set=standby.of=s3://b/east,standby.identitySecret=east", "--set=networkPolicy.apiFrom[0].ipBlock.cidr=127.0.0.0/8"}
	follower := render(t, append(flags, "--show-only=templates/follower.yaml")...)
	require.Regexp(t, `- -standby\s+- -every=5m\s+- -identity=/identity/backup.key\s+- "s3://b/east"`, follower)
	require.NotContains(t, follower, "node-key.pem")
	require.Contains(t, render(t, append(flags, "--show-only=templates/networkpolicy.yaml")...), "app: chord-follower")
}

func TestEachRaftVolumeGetsAJob(t *testing.T) {
	require.NotContains(t, render(t), "kind: Job")
	jobs := render(t, "--set=import.claims={data-vault-0,data-vault-1}", "--show-only=templates/import.yaml")
	require.Equal(t, 2, strings.Count(jobs, "kind: Job"))
	require.Contains(t, jobs, `hostname: "data-vault-1"`)
	require.Contains(t, jobs, "runAsUser: 100\n")
	require.NotContains(t, jobs, "fsGroup")
	require.NotContains(t, jobs, "node-key.pem")
	require.Contains(t, render(t, "--set=networkPolicy.apiFrom[0].ipBlock.cidr=127.0.0.0/8"), "app: chord-import")
}

func TestOnlyAnAntiAffinityReplacesTheDefault(t *testing.T) {
	const terms = `{"preferredDuringSchedulingIgnoredDuringExecution": []}`
	pinned := render(t, `--set-json=affinity.nodeAffinity=`+terms)
	require.Contains(t, pinned, "nodeAffinity:")
	require.Contains(t, pinned, "kubernetes.io/hostname")
	require.NotContains(t, render(t, `--set-json=affinity.podAntiAffinity=`+terms), "kubernetes.io/hostname")
}

func TestAsDependency(t *testing.T) {
	for _, c := range []struct{ parent, release, values, name string }{
		{"vault", "vault", "enabled=true", "vault-chord"},
		{"openbao", "my-openbao", "enabled=true", "my-openbao-chord"},
		{"vault", "vault", "fullnameOverride=store", "store"},
		{"wrapper", "wrapper", "enabled=true", "wrapper"}, // as in 0.4.0
	} {
		dir := t.TempDir()
		require.NoError(t, os.CopyFS(dir+"/charts/chord-plugin", os.DirFS(chart)))
		require.NoError(t, writeFiles(dir, map[string][]byte{"Chart.yaml": []byte("{apiVersion: v2, version: 1.0.0, name: " + c.parent +
			", dependencies: [{name: chord-plugin, version: '*', alias: ring, condition: ring.enabled}]}")}))
		values := "ring." + strings.ReplaceAll(ownSecrets+",metrics.podMonitor=true,"+c.values, ",", ",ring.")
		out := run(t, "helm", "template", c.release, dir, "-n", "prod", "--set", values)
		require.Contains(t, out, `CHORD_STATEFULSET, value: "`+c.name+`"`)
		named := regexp.MustCompile(`(?m)^metadata:\n  name: ` + c.name + `(-client)?\n  namespace: "prod"$`)
		require.Len(t, named.FindAllString(out, -1), strings.Count(out, "\nkind: "), "every object has the name and the namespace")
	}
}

// testParentKeepsItsRing covers a ring that 0.4.0 has installed under a user's own chart with the name vault.
func testParentKeepsItsRing(t *testing.T) {
	require.NoError(t, call("POST", "/api/v1/namespaces", object{"metadata": object{"name": "parent"}}, nil))
	claim := object{
		"metadata": object{"name": "data-vault-0", "labels": object{"app": "vault"}},
		"spec": object{
			"accessModes": []string{"ReadWriteOnce"}, "resources": object{"requests": object{"storage": "1Gi"}},
		},
	}
	require.NoError(t, call("POST", "/api/v1/namespaces/parent/persistentvolumeclaims", claim, nil))
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir+"/charts/chord-plugin", os.DirFS(chart)))
	parent := []byte("{apiVersion: v2, version: 1.0.0, name: vault}")
	require.NoError(t, writeFiles(dir, map[string][]byte{"Chart.yaml": parent}))
	preview := []string{"helm", "install", "vault", dir, "-n", "parent", "--dry-run=server"}
	_, err := try("", preview...)
	require.ErrorContains(t, err, "set this value to vault to keep that ring")
	out := run(t, append(preview, "--set", "chord-plugin.fullnameOverride=vault")...)
	require.Contains(t, out, `CHORD_STATEFULSET, value: "vault"`)
}

func TestOptionalValues(t *testing.T) {
	run(t, "helm", "lint", "--strict", chart, "-f", "testdata/values.yaml")
	out := run(t, "helm", "template", "kv", chart, "-n", "prod", "-f", "testdata/values.yaml")
	for _, want := range []string{
		`CHORD_MAX_VALUE_SIZE, value: "8388608"`, `CHORD_MAX_RING_LEVEL, value: "3"`, `CHORD_UI, value: "false"`,
		`CHORD_DEAD_MEMBER_REAP_AFTER, value: "off"`,
		`CHORD_HTTP_HOSTS, value: "a,b"`, `CHORD_RING_NAME, value: "kv.prod"`,
		`CHORD_SNAPSHOT_DIR, value: "s3://backups/kv"`, `CHORD_SNAPSHOT_RECIPIENTS, value: "age1`, `secretRef: {name: "s3"}`,
		"kind: Certificate", "*.kv.prod.svc.example.org", `CHORD_TLS_CA, value: "/tls/ca.crt"`,
		`secret: {name: "kv-tls", key: ca.crt}`, "app: bao", "disk: ssd", `- name: "registry"`,
	} {
		require.Contains(t, out, want)
	}
	require.NotContains(t, out, "chord-ca-key.pem")
}
