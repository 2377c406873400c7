package httpapi

import (
	"fmt"
	"net/http"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/server"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// TestMirroredTypesHaveTheSameFields compares the public types with their copies in the internal
// packages, which cannot import this one.
func TestMirroredTypesHaveTheSameFields(t *testing.T) {
	fields := func(v any) (all []string) {
		for f := range reflect.TypeOf(v).Fields() {
			all = append(all, fmt.Sprint(f.Name, " ", f.Type.Kind(), " ", f.Tag))
		}
		return all
	}
	for _, pair := range [][2]any{
		{Config{}, server.Config{}},
		{Change{}, wire.Change{}},
		{Token{}, wire.Token{}},
		{Policy{}, wire.Policy{}},
		{PolicyLink{}, wire.PolicyLink{}},
		{Role{}, wire.Role{}},
		{ServiceIdentity{}, wire.ServiceIdentity{}},
		{NodeIdentity{}, wire.NodeIdentity{}},
	} {
		require.Equal(t, fields(pair[0]), fields(pair[1]), "%T", pair[0])
	}
}

// TestNewPassesOnEverySetting sets each field of Config and looks for it in the server's configuration.
func TestNewPassesOnEverySetting(t *testing.T) {
	cfg := Config{
		Backend: &apitest.Scripted{}, Admin: apitest.NewAdmin(), Logger: hclog.NewNullLogger(), Metrics: http.NotFoundHandler(),
		NodeName: "a", Datacenter: "east", DefaultToken: "default", InitialToken: "initial", RecoveryToken: "secret", Guarded: true, Hosts: []string{"a.example"},
		Audit: func(Change) {}, Observe: func(string, int, time.Duration) {}, Recent: func() *Recent { return nil },
		MaxValueSize: 1, SessionTTLMin: 2, MaxConcurrent: 3, RequestTimeout: 4, MaxTimeout: 5,
	}
	got := reflect.ValueOf(serverConfig(cfg))
	for field, want := range reflect.ValueOf(cfg).Fields() {
		require.False(t, got.FieldByName(field.Name).IsZero(), field.Name)
		if kind := field.Type.Kind(); kind != reflect.Func && kind != reflect.Interface {
			require.Equal(t, want.Interface(), got.FieldByName(field.Name).Interface(), field.Name)
		}
	}
}
