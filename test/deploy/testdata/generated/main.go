// This program uses a gateway through client.go, which TestGeneratedClient generates. It panics at the first fault.
package main

import (
	"context"
	"fmt"
	"net/http"
	"reflect"
	"strings"
)

const (
	ndjson  = "application/x-ndjson"
	devices = `{"key":"default","cluster":"default"}` + "\n" + `{"key":"meter-2","cluster":"default"}` + "\n"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func main() {
	ctx, c := context.Background(), must(NewClientWithResponses("http://127.0.0.1:8080"))
	fmt.Println("empty export:", must(c.ExportDevicesWithResponse(ctx, nil)).Status())
	must(c.ImportDevicesWithBodyWithResponse(ctx, nil, ndjson, strings.NewReader(devices)))
	fmt.Printf("export:\n%s", must(c.ExportDevicesWithResponse(ctx, nil)).Body)
	refused := must(c.ExportDevicesWithResponse(ctx, nil, func(_ context.Context, r *http.Request) error {
		r.URL.RawQuery = "no_such_parameter=1"
		return nil
	}))
	fmt.Println("problem:", refused.ApplicationproblemJSON4XX.Status)

	batch := strings.NewReader(`{"command":{"payload":"on"}}` + "\n" + `{"key":"meter-2"}`)
	fmt.Printf("commands:\n%s", must(c.SendCommandsWithBodyWithResponse(ctx, nil, ndjson, batch)).Body)

	fleet := must(c.ExportFleetWithResponse(ctx, nil)).JSON200
	applied := must(c.ApplyFleetWithResponse(ctx, nil, *fleet)).JSON200
	fmt.Printf("fleet: %d clusters, %d changes\n", len(*fleet.Clusters), len(applied.Changes))

	alone := must(NewClientWithResponses("http://127.0.0.1:8081"))
	fmt.Println("not ready, with reasons:", len(must(alone.ReadyzWithResponse(ctx)).JSON503.Reasons) > 0)
	callReads(ctx, c)
}

// callReads calls every operation that uses GET, except for the endless stream of events.
func callReads(ctx context.Context, c *ClientWithResponses) {
	errWrites := fmt.Errorf("not a read")
	onlyGet := RequestEditorFn(func(_ context.Context, r *http.Request) error {
		if r.Method != http.MethodGet || r.URL.Path == "/v1/events" || strings.HasSuffix(r.URL.Path, "/trace") {
			return errWrites
		}
		return nil
	})
	for method, call := range reflect.ValueOf(c).Methods() {
		if !strings.HasSuffix(method.Name, "WithResponse") {
			continue
		}
		args := []reflect.Value{reflect.ValueOf(ctx)}
		for i := 1; i < call.Type().NumIn()-1; i++ {
			arg := reflect.New(call.Type().In(i)).Elem()
			if arg.Kind() == reflect.String {
				arg.SetString("default")
			}
			args = append(args, arg)
		}
		out := call.Call(append(args, reflect.ValueOf(onlyGet)))
		switch err := out[1].Interface(); err {
		case nil:
			fmt.Println(method.Name, out[0].Interface().(interface{ StatusCode() int }).StatusCode())
		case errWrites:
		default:
			panic(fmt.Sprint(method.Name, ": ", err))
		}
	}
}
