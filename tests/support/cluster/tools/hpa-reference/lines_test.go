package reference

import (
	"bufio"
	"encoding/json"
	"errors"
	"os"
	"testing"
)

// mapLines applies a function to each line of the input file and writes the results as JSON lines.
func mapLines(t *testing.T, inputPath, outputPath string, process func(line []byte) (any, error)) {
	t.Helper()
	from, err := os.Open(inputPath)
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	file, err := os.Create(outputPath)
	if err != nil {
		t.Fatal(err)
	}
	buffered := bufio.NewWriter(file)
	output := json.NewEncoder(buffered)
	lines := bufio.NewScanner(from)
	lines.Buffer(nil, lineBytesMax)
	for number := 1; lines.Scan(); number++ {
		result, err := process(lines.Bytes())
		if err != nil {
			t.Fatalf("%s:%d: %v", inputPath, number, err)
		}
		if err := output.Encode(result); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(lines.Err(), buffered.Flush(), file.Close()); err != nil {
		t.Fatal(err)
	}
}
