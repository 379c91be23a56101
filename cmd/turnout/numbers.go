package main

import (
	"errors"
	"strconv"
	"strings"
)

// explainNumber replaces the words of the packages strconv and time in the text of an error.
func explainNumber(text string, err error) string {
	if before, _, found := strings.Cut(text, "flag: time: "); found {
		return before + "flag: use a duration with the units s, m or h, such as 48h"
	}
	var wrong *strconv.NumError
	if !errors.As(err, &wrong) {
		return text
	}
	advice := "use a whole number"
	switch {
	case errors.Is(wrong, strconv.ErrRange):
		advice = "the number is out of range"
	case wrong.Func == "ParseUint":
		advice += " of 0 or more"
	case wrong.Func == "ParseFloat":
		advice = "use a number, such as 2.5"
	case wrong.Func == "ParseBool":
		advice = "use true or false"
	}
	return strings.Replace(text, wrong.Error(), advice, 1)
}
