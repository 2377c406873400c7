// Package frozen holds the descriptor of the plugin protocol as it was released. Its test checks that hosts and plugins
// that were built for that release work with the current ones.
//
// The descriptor was generated with
//
//	protoc --proto_path=plugin/proto --descriptor_set_out=/dev/stdout backend.proto |
//	protoc --decode=google.protobuf.FileDescriptorSet google/protobuf/descriptor.proto
//
// Never edit it. When a release extends the protocol, replace it with that release's descriptor.
package frozen

import (
	_ "embed"
	"fmt"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/types/descriptorpb"
)

//go:embed 0.7.0.txtpb
var released []byte

// Released returns a new copy of the descriptor of backend.proto.
func Released() (*descriptorpb.FileDescriptorProto, error) {
	var set descriptorpb.FileDescriptorSet
	if err := prototext.Unmarshal(released, &set); err != nil {
		return nil, fmt.Errorf("read the frozen descriptor: %w", err)
	}
	return set.GetFile()[0], nil
}
