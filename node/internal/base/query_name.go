package base

import "context"

// The engine sets the name of a query, and package fanout reads it. It travels through here so that there is no public setter.

type queryNameKey struct{}

// WithQueryName returns a context that carries name.
func WithQueryName(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, queryNameKey{}, name)
}

// QueryName returns the name that was passed to [WithQueryName], or "".
func QueryName(ctx context.Context) string {
	name, _ := ctx.Value(queryNameKey{}).(string)
	return name
}
