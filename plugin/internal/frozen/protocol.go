// Package frozen holds the descriptors of released versions of the plugin protocol. Tests use them to check
// that hosts and plugins of different releases are compatible.
//
// A descriptor file is generated with
//
//	protoc --proto_path=plugin/proto --descriptor_set_out=/dev/stdout backend.proto |
//	protoc --decode=google.protobuf.FileDescriptorSet google/protobuf/descriptor.proto
//
// and is never modified. When the protocol is extended, add another file.
package frozen

import (
	"embed"
	"fmt"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

const (
	// First is the initial state of version 1: key operations, listings and the four read-only admin calls.
	First = "v1-first.txtpb"
	// V1 adds watches, transactions, sessions, fences and expiry.
	V1 = "v1.txtpb"
	// V1Feed adds the services Bundler and Feed.
	V1Feed = "v1-feed.txtpb"
	// V1ShortLocks adds short locks, and entries in the change feed.
	V1ShortLocks = "v1-short-locks.txtpb"
)

//go:embed *.txtpb
var texts embed.FS

// Protocol is a frozen copy of the protocol, as a program that was built with it sees it.
type Protocol struct {
	// File describes backend.proto.
	File protoreflect.FileDescriptor
	// Backend describes the service of that name.
	Backend protoreflect.ServiceDescriptor
}

// Load loads the named copy. It does not register the descriptors globally, because their names would conflict
// with the generated code.
func Load(name string) (*Protocol, error) {
	set, err := Descriptors(name)
	if err != nil {
		return nil, err
	}
	file, err := protodesc.NewFile(set.GetFile()[0], new(protoregistry.Files))
	if err != nil {
		return nil, fmt.Errorf("frozen: %s: %w", name, err)
	}
	return &Protocol{File: file, Backend: file.Services().ByName("Backend")}, nil
}

// Descriptors returns the raw descriptors of the named copy.
func Descriptors(name string) (*descriptorpb.FileDescriptorSet, error) {
	text, err := texts.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("frozen: %w", err)
	}
	set := &descriptorpb.FileDescriptorSet{}
	if err := prototext.Unmarshal(text, set); err != nil {
		return nil, fmt.Errorf("frozen: %s: %w", name, err)
	}
	return set, nil
}

// New returns an empty message.
func (p *Protocol) New(message protoreflect.Name) *dynamicpb.Message {
	return dynamicpb.NewMessage(p.File.Messages().ByName(message))
}

// Parse returns the message that text, in protobuf's text format, describes.
func Parse(d protoreflect.MessageDescriptor, text string) (*dynamicpb.Message, error) {
	m := dynamicpb.NewMessage(d)
	if err := prototext.Unmarshal([]byte(text), m); err != nil {
		return nil, fmt.Errorf("frozen: a %s of %q: %w", d.Name(), text, err)
	}
	return m, nil
}

// futureField is the number of a field that no version has.
const futureField = 18_999

// AddFuture adds an unknown field to m and to every nested message, as a future version might.
func AddFuture(m protoreflect.Message) {
	each(m, func(m protoreflect.Message) {
		future := protowire.AppendTag(m.GetUnknown(), futureField, protowire.BytesType)
		m.SetUnknown(protowire.AppendString(future, "not known yet"))
	})
}

// Forget removes the unknown fields from m and from every nested message, and reports whether there were
// any.
func Forget(m protoreflect.Message) (forgot bool) {
	each(m, func(m protoreflect.Message) {
		forgot = forgot || len(m.GetUnknown()) > 0
		m.SetUnknown(nil)
	})
	return forgot
}

// each calls f for m and for every nested message, except those in maps.
func each(m protoreflect.Message, f func(protoreflect.Message)) {
	f(m)
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.Message() == nil || field.IsMap():
		case field.IsList():
			for i := range v.List().Len() {
				each(v.List().Get(i).Message(), f)
			}
		default:
			each(v.Message(), f)
		}
		return true
	})
}
