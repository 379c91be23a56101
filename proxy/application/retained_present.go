package application

// presentValues is what a session needs to give an application the present value of a topic. The zero value is ready.
type presentValues struct{}

// awaitsPlace reports whether the first message of the inbox must wait until its device is located. The caller holds
// the session's lock.
func (l *leg) awaitsPlace() bool { return false }

// noteSubscribe must be called for each SUBSCRIBE to a broker. The caller holds the session's lock.
func (k *link) noteSubscribe() {}
