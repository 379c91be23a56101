package api

import (
	"encoding/json"
	"reflect"
	"testing"
)

// Fields of revisions that do not exist yet need only their tag, also inside of an object that is older.
func TestFutureFieldsSurvive(t *testing.T) {
	type inner struct {
		Old int `json:"old,omitempty"`
		New int `json:"new,omitempty" since:"3"`
	}
	type body struct {
		First  int    `json:"first,omitempty"`
		Second int    `json:"second,omitempty" since:"2"`
		Inner  *inner `json:"inner,omitempty"`
	}
	for request, want := range map[string]string{
		`{}`:                             `{"second":2}`,
		`{"first":7,"inner":{}}`:         `{"first":7,"second":2,"inner":{"new":3}}`,
		`{"second":0,"inner":{"old":7}}`: `{"inner":{"old":7,"new":3}}`,
		`{"inner":{"new":0}}`:            `{"inner":{}}`,
	} {
		var sent body
		if err := json.Unmarshal([]byte(request), &sent); err != nil {
			t.Fatal(err)
		}
		revision := findLatestRevision([]byte(request), reflect.TypeFor[body]())
		got, _ := json.Marshal(keepLaterFields(sent, body{1, 2, &inner{1, 3}}, revision))
		if string(got) != want || sent.Inner != nil && sent.Inner.New != 0 {
			t.Errorf("%s becomes %s, want %s; the request is now %+v", request, got, want, sent.Inner)
		}
	}
}
