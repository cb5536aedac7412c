package monitor

// These take a simulated node.
var (
	HandlerOf   = handler
	CollectorOf = collectorOf
)
