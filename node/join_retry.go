package node

// noteJoinRetry records why a join is being retried, and logs the reason when it changes.
func (n *Node) noteJoinRetry(err error) {
	if last := n.joinRetry.Swap(&err); last == nil || (*last).Error() != err.Error() {
		n.log.Warn("registration failed, retrying", "error", err)
	}
}

// JoinRetry returns why the join in progress is being retried, or nil.
func (n doors) JoinRetry() error {
	if err := n.joinRetry.Load(); err != nil {
		return *err
	}
	return nil
}
