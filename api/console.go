package api

import (
	"net/http"

	"github.com/turnout-mqtt/turnout/api/console"
)

// registerConsole serves the web console. Its files need no token: they are the same for everybody, and what they show comes from the other paths.
func (a *API) registerConsole() {
	a.mux.Get("/", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "."+console.Path) // http.Redirect would make it absolute, and lose a proxy's sub-path
		w.WriteHeader(http.StatusFound)
	})
	a.mux.Get(console.Path, console.ServeHTTP)
	a.mux.Get(console.Path+"/*", console.ServeHTTP)
}
