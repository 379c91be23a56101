package main

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestReceiverNoticesDroppedEvents(t *testing.T) {
	var events []string
	for _, device := range []int{0, 2, 2} {
		events = append(events, fmt.Sprintf(`{"id":"a-%d","type":"turnout.device.online","time":"2030-05-01T12:00:00Z",`+
			`"data":{"client_id":"meter-10000000%d","node":"n7","gateway_name":"gw-1"}}`, device+1, device))
	}
	r := newReceiver(3)
	r.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/", strings.NewReader("["+strings.Join(events, ",")+"]")))
	if received, dropped := r.countEvents(); received != 2 || dropped != 1 {
		t.Errorf("%d received and %d dropped, want 2 and 1", received, dropped)
	}
	here, elsewhere := device{state: online, gateway: 1, broker: 7}, device{state: online, gateway: 1, broker: 8}
	if wrong := r.countWrong([]device{here, here, elsewhere}); wrong != 2 {
		t.Errorf("%d devices are wrong, want 2", wrong)
	}
}
