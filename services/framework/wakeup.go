package framework

// A wakeup wakes one goroutine. It has a capacity of one.
type wakeup chan struct{}

func (s wakeup) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}
