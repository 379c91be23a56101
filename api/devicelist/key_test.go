package devicelist

import (
	"encoding/csv"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// A key is what the file says. Where the file has two readings, a warning names the one that counts.
func TestKeysAsWritten(t *testing.T) {
	for _, tc := range []struct{ text, keys, warning string }{
		{"key,cluster\n\"pump-1 \",west\n\" pump-2\",west\n", "pump-1 / pump-2", warnSpaces + " (2 such rows)"},
		{"cluster;key\nwest; \"a \"\n", "a ", warnSpaces},
		{"sep=§\ncluster§key\nwest§\"a \"\n", "a ", warnSpaces},
		{"key,cluster\na ,west\n", "a", warnTrimmed},
		{"cluster,key\nwest, a\n", "a", warnTrimmed},
		{"key\n\u200eZähler 1\u200f\u00a0\n", "Zähler 1", warnTrimmed},
		{"key\nZa\u0308hler\nZähler\n", "Za\u0308hler/Zähler", warnUnusual},
		{"key\na\u00a0b\n", "a\u00a0b", warnUnusual},
		{"key\n\"=\"\"Za\u0308hler \"\"\"\n", "Za\u0308hler ", ""},
		{"key,cluster\n#17,west\n# hall b,west\n#go!,west\n", "#17/# hall b/#go!", warnComment + " (3 such rows)"},
		{"key\n#17\n", "#17", warnComment},
		{"key\na|b\nc;d\n", "a|b/c;d", warnSeparator},
		{"key,cluster\na  b,west\n", "a  b", ""},
		{"key,cluster,blocked\na,west,\nb,west,\na,west,\na,,true\n", "a/b/a/a", ""},
		{"key\nkey\n=\"key\"\n", "key", warnHeader},
		{"key\n---\n\"----\"\n", "----", warnDecoration},
	} {
		options := Options{Clusters: []string{"west"}}
		keys, problems, err := rowsOf(t, tc.text, options)
		if err != nil || len(problems) > 0 || strings.Join(keys, "/") != tc.keys {
			t.Errorf("%q: %q, %v, %v", tc.text, keys, problems, err)
			continue
		}
		list, _ := Open(strings.NewReader(tc.text), options)
		report, _ := list.Check()
		got := ""
		for _, w := range report.Warnings {
			got += w.Message
		}
		if got != tc.warning {
			t.Errorf("%q: warning %q, want %q", tc.text, got, tc.warning)
		}
	}
}

func TestRowsThatAreNoKeys(t *testing.T) {
	for text, want := range map[string]string{
		"key\na;West\n":                          "separated by",
		"key,cluster\n#old\n":                    "comment",
		"key,cluster\n# old pumps,\n":            "comment",
		"key\n\"NULL \"\n":                       "empty value",
		"key,blocked\na,\na,true\na,\na,false\n": "other values",
	} {
		_, problems, err := rowsOf(t, text, Options{Clusters: []string{"west"}})
		if err != nil || len(problems) != 1 || !strings.Contains(problems[0].Message, want) {
			t.Errorf("%q: %v, %v", text, problems, err)
		}
	}
}

// Quoted keys are those that a plain reader of RFC 4180 finds.
func TestQuotedKeysAgainstPlainCSV(t *testing.T) {
	random := rand.New(rand.NewPCG(7, 9))
	alphabet := []rune("aZ09 \u00a0\u0308ä水\",;|#/-")
	for range 300 {
		key := []rune{'k'}
		for range random.IntN(8) {
			key = slices.Insert(key, random.IntN(len(key)+1), alphabet[random.IntN(len(alphabet))])
		}
		text := "key,cluster\n\"" + strings.ReplaceAll(string(key), `"`, `""`) + "\",west\n"
		want, err := csv.NewReader(strings.NewReader(text)).ReadAll()
		if err != nil {
			t.Fatal(err)
		}
		if keys, problems, err := rowsOf(t, text, Options{}); !slices.Equal(keys, want[1][:1]) {
			t.Errorf("%q: %q, %v, %v", text, keys, problems, err)
		}
	}
}

func TestHeadingOrDevice(t *testing.T) {
	known := func(key string) bool { return key == "boiler" || key == "client" }
	for text, heading := range map[string]bool{
		"thingName\nalpha\n": true, "Pumpen\npump-1\n": true, "Stolen in 2025\npump-1\n": true, "Column1\npump-1\n": true,
		"\"user_id\"\n\"alpha\"\n": true, "设备\npump-1\n": true, "Anlagen\nboiler\n": true, "```\nname\na\n```\n": true,
		"boiler\npump-1\n": false, "client\npump-1\n": false, "alpha\nbeta\n": false, "alpha\n": false,
		"key\nthingName\npump-1\n": false, "boiler-2\nboiler\n": false,
	} {
		_, _, err := rowsOf(t, text, Options{KeysOnly: true, HasRecord: known})
		if (err != nil) != heading || heading && !strings.Contains(err.Error(), "heading") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestKeyColumnBesideAnother(t *testing.T) {
	for text, refused := range map[string]bool{
		"Device ID,Key\na,s3cret\n": true, "key;clientId\ns3cret;a\n": true, "Serial No.,KEY\na,s3cret\n": true,
		"Pumpe,Key\na,s3cretAAAA==\n": true, "key,Key\na,s3cret\n": true,
		"key,name\na,b\n": false, "Remarks,key\nb,a\n": false, "key,cluster\nAAAAAAAAAA==,west\n": false,
	} {
		for _, keysOnly := range []bool{false, true} {
			_, _, err := rowsOf(t, text, Options{KeysOnly: keysOnly})
			if (err != nil) != refused || refused && strings.Contains(err.Error(), "s3cret") {
				t.Errorf("%q: %v", text, err)
			}
		}
	}
}
