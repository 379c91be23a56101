package api

// SetKeepAlives says whether a connection may carry further requests. Turning that off closes idle connections, which
// leads their clients to another process on the same listening socket.
func (a *API) SetKeepAlives(on bool) {
	a.mu.Lock()
	s := a.server
	a.mu.Unlock()
	if s != nil {
		s.http.SetKeepAlivesEnabled(on)
	}
}
