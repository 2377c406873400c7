package kube

import (
	"context"
	"fmt"
	"net/url"
	"path"
	"strings"
)

// A Volume is the claim that holds the data directory of a pod. It outlasts the pod.
type Volume struct{ Claim, Pod string }

// setVolumes has the fields of a StatefulSet that determine its claims.
type setVolumes struct {
	Spec struct {
		Selector struct{ MatchLabels map[string]string }
		Template struct {
			Spec struct {
				Containers []struct {
					VolumeMounts []struct{ Name, MountPath string }
				}
			}
		}
	}
}

// volumeOf returns the name of the volume that holds dir, or "".
func (s *setVolumes) volumeOf(dir string) (name string) {
	longest := 0
	for _, container := range s.Spec.Template.Spec.Containers {
		for _, mount := range container.VolumeMounts {
			at := path.Clean(mount.MountPath) + "/"
			if strings.HasPrefix(path.Clean(dir)+"/", at) && len(at) > longest {
				name, longest = mount.Name, len(at)
			}
		}
	}
	return name
}

// Volumes returns the StatefulSet's claims that may hold data, including those of pods that were scaled away.
func (a API) Volumes(ctx context.Context) ([]Volume, error) {
	var set setVolumes
	if err := a.getSet(ctx, &set); err != nil {
		return nil, fmt.Errorf("cannot read the StatefulSet %q: %w", a.Set, err)
	}
	var labels []string // Kubernetes copies them to the claims.
	for key, value := range set.Spec.Selector.MatchLabels {
		labels = append(labels, key+"="+value)
	}
	var claims struct {
		Items []struct {
			Metadata struct{ Name, DeletionTimestamp string }
			Status   struct{ Phase string }
		}
	}
	resource := "persistentvolumeclaims?labelSelector=" + url.QueryEscape(strings.Join(labels, ","))
	if err := a.get(ctx, "api/v1", resource, &claims); err != nil {
		return nil, fmt.Errorf("cannot list the volumes of the StatefulSet %q: %w", a.Set, err)
	}
	var all []Volume
	prefix := set.volumeOf(a.DataDir) + "-"
	for _, claim := range claims.Items {
		pod, holdsData := strings.CutPrefix(claim.Metadata.Name, prefix)
		if holdsData && claim.Status.Phase == "Bound" && claim.Metadata.DeletionTimestamp == "" {
			all = append(all, Volume{Claim: claim.Metadata.Name, Pod: pod})
		}
	}
	return all, nil
}
