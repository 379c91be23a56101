package api

// importDescription is the reference of the list formats, for the command line and the console too.
const importDescription = `The gateway checks the whole list before it writes.
With text/csv or application/octet-stream, it detects the format as the command line does. A dry run has the
status of the real request, and a refusal has the counts and problems in "import". With stream=true, NDJSON has
no size limit and gets no warnings, and the first bad line ends the import.

**Text.** Import reads UTF-8, UTF-16, and code pages that it recognises for certain. Otherwise it uses the
charset of the media type, or asks for the encoding. It detects commas, semicolons, tabs, bars and a "sep="
line. It ignores empty rows, spaces around values, and the borders and row counts of database tools. A row with
another separator than the header is rejected, unless you name the separator. Below a header of one column,
"c;d" is a key unless a part of it names a cluster.

**Columns.** The header may follow up to 49 other lines, in any letter case, with spaces or hyphens for
underscores. Cluster names may have any letter case too. Booleans are true, yes, 1 and their opposites, also in
German, French, Spanish, Italian, Portuguese and Dutch.

- An unknown column is ignored. If it resembles a missing one ("clustr") or has values but no name, the list is
  rejected, unless you give key_column or skip_rejected.
- A column such as "Device ID" beside "key" always needs key_column, because "key" may then hold secrets.
- A column of client identifiers is chosen automatically only if no other may name the devices, and the identity
  template is {client_id}.

**Keys.** Gateways compare keys byte by byte. Spaces around a key stay only within double quotes. Import warns
of non-breaking spaces, decomposed accents and a leading "#". It rejects these signs of damage, unless you use
NDJSON or write the key as a formula such as ="000417":

- a row with a key such as 8.96529E+19, 867530012345678.0, #REF!, =A2, NULL, '000417 or 'pump-1', with wide
  letters, or with only a comment such as "# old";
- a number among hexadecimal keys that has lost its leading zeros or may have been 1234E5 (many such numbers
  cause only a warning);
- the whole list, if all keys of more than 15 digits end in zeros, or all keys of one form look converted, such
  as 17-Mar or 867.530.012.

**JSON.** An array has objects or bare keys, of up to 1 MiB each. It may be inside an envelope, and several
pages may follow each other. Import warns if the last page announces another. In messages, entries that share a
line count as one line each.

**Workbooks.** Import reads the only visible sheet with a key column, or the one that you name. Line numbers are
row numbers, and hidden rows are read with a warning. A whole number keeps the leading zeros of its format. A
date, a fraction, or a number with separators or more than 15 digits is rejected. So is a formula without a
stored result; in a workbook that asks to be recalculated, as those of XlsxWriter and pandas do, 0 counts as
none. Cells merged across rows of devices reject the list. Here and in the console, a workbook may have 32 MiB
unpacked.

**Limits.** The gateway keeps the list in its data directory meanwhile. A list may take 1 GiB and half of the
free space, and all imports together 2 GiB. Up to a million keys may be repeated. Memory grows by up to 24 bytes
per device, and by one record per repeated key.`
