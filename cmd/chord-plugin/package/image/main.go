// Command image builds the container images from the Linux archives of a release, without a container engine:
//
//	image [-context] [-arch LIST] DIRECTORY VERSION
//
// It reads and writes in DIRECTORY. The output depends only on the archives and on this program. It is a module
// of its own, so that hosts do not inherit its dependencies.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

var architectures = []string{"amd64", "arm64"}

func main() {
	context := flag.Bool("context", false, "also write the files that the Containerfile needs")
	arch := flag.String("arch", strings.Join(architectures, ","), "the architectures, separated by commas")
	if flag.Parse(); flag.NArg() != 2 {
		fmt.Fprintln(os.Stderr, "usage: image [-context] [-arch LIST] DIRECTORY VERSION")
		os.Exit(2)
	}
	if err := build(flag.Arg(0), flag.Arg(1), strings.Split(*arch, ","), *context); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

// build writes a Docker archive for each architecture, and an OCI archive with all of them.
func build(dir, version string, architectures []string, context bool) error {
	tag, err := name.NewTag("chord-plugin:" + version)
	if err != nil {
		return fmt.Errorf("the version %q cannot be an image's tag: %w", version, err)
	}
	prefix := filepath.Join(dir, "chord-plugin-"+version)
	var index v1.ImageIndex = empty.Index
	for _, arch := range architectures {
		root, err := readRoot(prefix + "-linux-" + arch + ".tar.gz")
		if err != nil {
			return err
		}
		image, err := newImage(root, arch, version)
		if err != nil {
			return err
		}
		if err := tarball.WriteToFile(prefix+"-image-"+arch+".tar", tag, image); err != nil {
			return err
		}
		if context {
			if err := errors.Join(root.save(filepath.Join(dir, "root-"+arch+".tar")), os.MkdirAll(filepath.Join(dir, "volume"), 0o700)); err != nil {
				return err
			}
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: arch}}})
	}
	return writeOCIArchive(prefix+"-image.oci.tar", version, index)
}
