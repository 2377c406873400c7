// Package valuelimit gives imports and reverts an option of httpapi.Client that is not part of its public API.
package valuelimit

// Lift makes an *httpapi.Client ask for the ring's max_value_size instead of the agent's http_max_value_size, in Limits
// and Put. The agent grants that to operators. Lift ignores other backends, which have only one limit.
//
// Package httpapi sets it during its initialization.
var Lift = func(backend any) {}
