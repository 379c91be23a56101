// Package devicelist reads lists of devices as people have them: CSV in any usual encoding and with any separator,
// .xlsx workbooks, NDJSON as the gateway exports it, and the JSON and printed lists of other systems.
//
// [Open] reads the whole input once to find its form: encoding, separator, and the row that holds the header. [List.Rows] then yields one row
// after the other, each with its line in the file and with what is wrong in it, and [List.Check] judges the whole list, duplicates included.
// Nothing is guessed in silence: where an encoding is not certain, Open refuses the list and shows how a value would read.
// Keys are taken as written; where a row has two readings, the report warns and says which one counts.
//
// Memory does not grow with the list, but for 8 bytes a device that Check needs to find duplicates.
// Only a workbook is held in memory, up to [Options.MaxWorkbookBytes].
package devicelist
