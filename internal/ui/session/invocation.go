package session

import "context"

// connectionKey is the context key of a *connection.
type connectionKey struct{}

// connection has the options with which a command has reached the cluster, if it has.
type connection struct{ options *Options }

// Track returns the context for one run of a command, and the connection that the command's sessions fill in. If the
// command is aborted, the reason is the context's cause.
func Track(parent context.Context) (context.Context, *connection, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	reached := &connection{}
	ctx = context.WithValue(ctx, connectionKey{}, reached)
	return context.WithValue(ctx, abortKey{}, cancel), reached, cancel
}

// abortKey is the context key of the function that cancels a command.
type abortKey struct{}

// abort stops the command that owns ctx as Ctrl-C does, and makes it fail with the cause.
func abort(ctx context.Context, cause error) {
	if cancel, ok := ctx.Value(abortKey{}).(context.CancelCauseFunc); ok {
		cancel(cause)
	}
}
