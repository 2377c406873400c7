//go:build kubernetes

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const agentEntrypoint = "/usr/bin/chord-plugin"

type metadata struct {
	Name, Namespace, UID string
	Labels               map[string]string
	DeletionTimestamp    time.Time
}

// pod has the fields of a Pod that it takes to run its only container.
type pod struct {
	Metadata metadata
	Spec     struct {
		NodeName, ServiceAccountName string
		SecurityContext              struct{ RunAsUser int }
		Volumes                      []volume
		Containers                   [1]struct {
			Image   string
			Args    []string
			EnvFrom []struct{ SecretRef struct{ Name string } }
			Env     []struct {
				Name, Value string
				ValueFrom   struct {
					FieldRef     *struct{ FieldPath string }
					SecretKeyRef *struct {
						Name, Key string
						Optional  bool
					}
				}
			}
			VolumeMounts []struct {
				Name, MountPath string
				ReadOnly        bool
			}
			Ports []struct {
				Name          string
				ContainerPort int
			}
			ReadinessProbe, LivenessProbe httpProbe
			Lifecycle                     struct {
				PreStop struct{ Sleep struct{ Seconds int } }
			}
		}
	}
}

type httpProbe struct {
	HTTPGet struct{ Scheme, Port, Path string }
}

type volume struct {
	Name                  string
	PersistentVolumeClaim *struct{ ClaimName string }
	Secret                *struct {
		SecretName string
		Items      []struct{ Key, Path string }
	}
	Projected *struct{} // the service account
}

func (p *pod) path(resource, name string) string {
	return "/api/v1/namespaces/" + p.Metadata.Namespace + "/" + resource + "/" + name
}

func (p *pod) released() bool {
	return strings.HasPrefix(p.Spec.Containers[0].Image, releasedImage+":")
}

// program returns the binary of the pod's image, and its path in the container.
func (p *pod) program() (binary, entrypoint string) {
	switch {
	case p.Spec.Containers[0].Image == exampleImage:
		return exampleBinary, "/service"
	case p.released():
		return releasedBinary, agentEntrypoint
	}
	return agentBinary, agentEntrypoint
}

// prepareVolume returns the directory of a volume. That of a claim is in use for as long as the claim exists.
func (p *pod) prepareVolume(base string, v volume) (dir string, err error) {
	dir = filepath.Join(base, p.Metadata.UID, v.Name)
	var files map[string][]byte
	switch {
	case v.PersistentVolumeClaim != nil:
		var claim struct{ Metadata metadata }
		bound := object{"status": object{"phase": "Bound"}}
		err = call("PATCH", p.path("persistentvolumeclaims", v.PersistentVolumeClaim.ClaimName)+"/status", bound, &claim)
		if dir = filepath.Join(base, claim.Metadata.UID); !claim.Metadata.DeletionTimestamp.IsZero() {
			err = errors.New("the claim is being deleted")
		}
	case v.Secret != nil:
		files, err = readSecret(p.Metadata.Namespace, v.Secret.SecretName)
		if all := files; len(v.Secret.Items) > 0 {
			files = map[string][]byte{}
			for _, item := range v.Secret.Items {
				files[item.Path] = all[item.Key]
			}
		}
	case v.Projected != nil:
		var issued struct{ Status struct{ Token string } }
		request := object{"spec": object{"boundObjectRef": object{"apiVersion": "v1", "kind": "Pod", "name": p.Metadata.Name}}}
		if err := call("POST", p.path("serviceaccounts", p.Spec.ServiceAccountName)+"/token", request, &issued); err != nil {
			return "", err
		}
		files = map[string][]byte{"token": []byte(issued.Status.Token), "namespace": []byte(p.Metadata.Namespace)}
		files["ca.crt"], err = os.ReadFile(filepath.Join(os.Getenv("HOME"), "chord-ca.pem"))
	}
	return dir, errors.Join(err, os.MkdirAll(dir, 0o700), writeFiles(dir, files))
}

// command returns the container's environment and arguments.
func (p *pod) command(ip string) (env, args []string, err error) {
	m := p.Metadata
	fields := map[string]string{"status.podIP": ip, "metadata.name": m.Name, "metadata.namespace": m.Namespace, "metadata.uid": m.UID}
	for key, value := range m.Labels {
		fields["metadata.labels['"+key+"']"] = value
	}
	env = []string{"PATH=" + os.Getenv("PATH"), "KUBERNETES_SERVICE_HOST=" + controlIP, "KUBERNETES_SERVICE_PORT=6443"}
	for _, from := range p.Spec.Containers[0].EnvFrom {
		data, err := readSecret(m.Namespace, from.SecretRef.Name)
		if err != nil {
			return nil, nil, err
		}
		for name, value := range data {
			env = append(env, name+"="+string(value))
		}
	}
	var defined []string
	for _, v := range p.Spec.Containers[0].Env {
		value := strings.NewReplacer(defined...).Replace(v.Value)
		if ref := v.ValueFrom.FieldRef; ref != nil {
			value = fields[ref.FieldPath]
		} else if ref := v.ValueFrom.SecretKeyRef; ref != nil {
			data, err := readSecret(m.Namespace, ref.Name)
			if err != nil && !(ref.Optional && errors.Is(err, errNotFound)) {
				return nil, nil, err
			}
			value = string(data[ref.Key])
		}
		env, defined = append(env, v.Name+"="+value), append(defined, "$("+v.Name+")", value)
	}
	for _, arg := range p.Spec.Containers[0].Args {
		args = append(args, strings.NewReplacer(defined...).Replace(arg))
	}
	return env, args, nil
}

// sandboxScript connects a new network namespace to the test's bridge, and runs a binary as the pod's user, under the pod's
// name and in a read-only root. The volumes follow its first seven arguments, as source, target and mode, up to "--". A host
// of the plugin also gets what it needs of a runtime's /dev.
const sandboxScript = `
root=$1 binary=$2 entrypoint=$3 user=$4 ip=$5 mac=$6 link=$7; shift 7
hostname "$0"
ip link add name eth0 address $mac type veth peer name $link netns $PPID
nsenter -t $PPID -n ip link set $link master pods up
ip link set lo up; ip link set eth0 up; ip addr add $ip/16 dev eth0; ip route add default via ` + gatewayIP + `
mount --bind "$root" "$root"
mount --bind "$binary" "$root$entrypoint"
if [ $entrypoint != ` + agentEntrypoint + ` ]; then
	mkdir -p "$root/dev/shm"; mount -t tmpfs shm "$root/dev/shm"
	touch "$root/dev/null"; mount --bind /dev/null "$root/dev/null"
fi
while [ "$1" != -- ]; do mkdir -p "$root$2"; mount --bind "$1" "$root$2"; mount -o remount,bind,$3 "$root$2"; shift 3; done; shift
mount -o remount,bind,ro "$root"
exec unshare --map-user=$user --map-group=$user --root="$root" $entrypoint "$@"`

var lastAddress, lastLink atomic.Int32

// container is the state of a pod on its node. Every pod gets a new address.
type container struct {
	name, ip, mac string
	entrypoint    string
	env           []string
	process       *process.Process
	started       time.Time
	deleted       time.Time // when the runner saw the pod's deletion
	stopping      bool
	reported      string // the status of the Ready condition
}

func newContainer(name string) *container {
	n := lastAddress.Add(1)
	high, low := 1+n/256, n%256
	return &container{name: name, ip: fmt.Sprintf("10.1.%d.%d", high, low), mac: fmt.Sprintf("02:00:00:00:%02x:%02x", high, low)}
}

func (c *container) running() bool { return c.process != nil && !c.process.Ended() }

func (c *container) start(p *pod, root string, volumes map[string]string, log io.Writer) error {
	env, args, err := p.command(c.ip)
	binary, entrypoint := p.program()
	resolver := fmt.Appendf(nil, "nameserver %s\nsearch %s.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n", controlIP, p.Metadata.Namespace)
	if err := errors.Join(err, writeFiles(root, map[string][]byte{"etc/resolv.conf": resolver, "etc/hosts": []byte("127.0.0.1 localhost\n"), entrypoint: nil})); err != nil {
		return err
	}
	sandbox := []string{"--net", "--mount", "--uts", "sh", "-ec", sandboxScript, c.name,
		root, binary, entrypoint, fmt.Sprint(p.Spec.SecurityContext.RunAsUser), c.ip, c.mac, fmt.Sprint("pod", lastLink.Add(1))}
	for _, m := range p.Spec.Containers[0].VolumeMounts {
		sandbox = append(sandbox, volumes[m.Name], m.MountPath, map[bool]string{true: "ro", false: "rw"}[m.ReadOnly])
	}
	c.entrypoint, c.env, c.started = entrypoint, env, time.Now()
	c.process, err = process.Start(process.Config{Path: "unshare", Args: append(append(sandbox, "--"), args...), Env: env, Out: log})
	return err
}

// probe runs one of the pod's probes.
func (c *container) probe(p *pod, probe httpProbe) bool {
	get, ports := probe.HTTPGet, map[string]int{}
	for _, port := range p.Spec.Containers[0].Ports {
		ports[port.Name] = port.ContainerPort
	}
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, "GET", fmt.Sprintf("%s://%s:%d%s", get.Scheme, c.ip, ports[get.Port], get.Path), nil)
	if err != nil {
		return false
	}
	res, err := unverified.Do(req)
	if err != nil {
		return false
	}
	defer res.Body.Close()
	io.Copy(io.Discard, res.Body)
	return res.StatusCode == http.StatusOK
}
