// Package queryname carries the name of a query in the context of its handler. It exists so that the
// engine can set the name and package fanout can read it, without a public setter.
package queryname

import "context"

type key struct{}

// With returns a context that carries name.
func With(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, key{}, name)
}

// From returns the name that was passed to [With], or "".
func From(ctx context.Context) string {
	name, _ := ctx.Value(key{}).(string)
	return name
}
