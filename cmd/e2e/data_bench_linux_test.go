package e2e

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/bench"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// These benchmarks measure the CPU time of a command and its nodes beside a baseline that does the bare work, for some
// samples and for ten times as many. If BASELINE_BINARY is the absolute path of another g2g, they also compare with that.
//
// Each iteration is one round with new nodes, and the figures are medians. Run them with -benchtime 1x, or 3x for steadier
// figures.

// BenchmarkDataLoad compares g2g data load with a loop that parses the file and syncs the values to another.
func BenchmarkDataLoad(b *testing.B) {
	builds := dataBuilds(b)
	for _, format := range []string{"jsonl", "csv", "npy"} {
		b.Run(format, func(b *testing.B) {
			compareDataCost(b, builds, format, func(b *testing.B, s *site, in dataFile) time.Duration {
				cost := s.dataCommandCost(b, nil, "data", "load", in.path)
				s.awaitDataCount(in.rows)
				return cost
			}, plainDataLoad)
		})
	}
}

// BenchmarkDataExport compares g2g data export with a loop that prints the values of a file as CSV.
func BenchmarkDataExport(b *testing.B) {
	compareDataCost(b, dataBuilds(b), "npy", func(b *testing.B, s *site, in dataFile) time.Duration {
		s.run("data", "load", in.path)
		out := newDataScratch(b)
		defer out.discard()

		cost := s.dataCommandCost(b, out.File, "data", "export")
		if lines := out.countLines(b); lines != in.rows {
			b.Fatalf("the export has %d lines, want %d", lines, in.rows)
		}
		return cost
	}, plainDataExport)
}

// BenchmarkDataBackup compares g2g backup, which compresses and verifies its archive, with a synced copy of the values.
func BenchmarkDataBackup(b *testing.B) {
	compareDataCost(b, dataBuilds(b), "npy", func(b *testing.B, s *site, in dataFile) time.Duration {
		s.run("data", "load", in.path)
		out := newDataScratch(b)
		defer out.discard()

		var report bytes.Buffer
		cost := s.dataCommandCost(b, &report, "backup", "--force", "-o", "json", out.Name())
		var manifest store.BackupManifest
		checkData(b, json.Unmarshal(report.Bytes(), &manifest))
		holdsValues := func(f store.BackupFile) bool {
			return f.Name == store.SamplesFile && f.Bytes > int64(4*in.rows*in.dimension)
		}
		if !slices.ContainsFunc(manifest.Files, holdsValues) {
			b.Fatalf("the backup lacks the %d samples: %v", in.rows, manifest.Files)
		}
		return cost
	}, plainDataCopy)
}

// BenchmarkDataReplicate compares a first copy between two nodes, with data.rate at its maximum, with a copy of the values
// between two socat processes over TLS.
func BenchmarkDataReplicate(b *testing.B) {
	testenv.NeedPrograms(b, "socat", "openssl")
	compareDataCost(b, dataBuilds(b), "npy", func(b *testing.B, sender *site, in dataFile) time.Duration {
		sender.run("config", "set", "data.rate", "64MiB")
		sender.run("data", "load", in.path)

		receiver := newSite(b, "receiver")
		receiver.binary = sender.binary
		receiver.join(sender)
		receiver.run("config", "set", "data.rate", "0") // until the measurement begins
		receiver.start()
		defer receiver.discardData()
		await(b, []*site{sender, receiver}, "alive==1")

		pids := []int{sender.process.Process.Pid, receiver.process.Process.Pid}
		return dataCost(b, pids, func() {
			receiver.run("config", "set", "data.rate", "64MiB")
			receiver.awaitDataCount(in.rows)
		})
	}, plainDataTransfer)
}

// dataBuilds returns the binary of this source tree, followed by BASELINE_BINARY if that is set.
func dataBuilds(b *testing.B) []string {
	builds := []string{copyOfBinary(b, buildG2G(b))}
	if baseline := os.Getenv("BASELINE_BINARY"); baseline != "" {
		builds = append(builds, copyOfBinary(b, baseline))
	}
	return builds
}

type (
	// A dataOperation returns the CPU time of one operation. It gets a running node without samples.
	dataOperation func(b *testing.B, s *site, in dataFile) time.Duration
	// A dataBaseline returns the CPU time of the bare work for an operation. It writes its result to out.
	dataBaseline func(b *testing.B, in dataFile, out *os.File) time.Duration
)

// compareDataCost logs the cost of an operation for small and for large samples, each at two sizes.
func compareDataCost(b *testing.B, builds []string, format string, operation dataOperation, baseline dataBaseline) {
	for _, dimension := range []int{16, 768} {
		b.Run(fmt.Sprint("dimension=", dimension), func(b *testing.B) {
			rows := 10_000
			if dimension == 768 && format != "npy" {
				rows = 3000 // ten times as many take 300 MB as text
			}
			files := []dataFile{newDataFile(b, format, rows, dimension), newDataFile(b, format, 10*rows, dimension)}

			var seconds [2]struct {
				plain  []float64
				builds [2][]float64
			}
			for round := 0; b.Loop(); round++ {
				for size, in := range files {
					out := newDataScratch(b)
					seconds[size].plain = append(seconds[size].plain, baseline(b, in, out.File).Seconds())
					out.discard()

					for turn := range builds {
						i := (round + turn) % len(builds) // the builds take turns at running first
						s := newSite(b, "node")
						s.binary = builds[i]
						s.found()
						s.start()
						seconds[size].builds[i] = append(seconds[size].builds[i], operation(b, s, in).Seconds())
						s.discardData()
					}
				}
			}

			for size, in := range files {
				own, plain := median(seconds[size].builds[0]), median(seconds[size].plain)
				line := fmt.Sprintf("%6d samples: %.3f s CPU, %.1f times the baseline's %.3f s", in.rows, own, own/plain, plain)
				if other := seconds[size].builds[1]; other != nil {
					line += fmt.Sprintf(", %.2f of BASELINE_BINARY's %.3f s", own/median(other), median(other))
				}
				b.Log(line)
			}
			b.Logf("ten times the samples cost %.1f times as much (baseline: %.1f)",
				median(seconds[1].builds[0])/median(seconds[0].builds[0]), median(seconds[1].plain)/median(seconds[0].plain))
		})
	}
}

func checkData(b *testing.B, errs ...error) {
	b.Helper()
	if err := errors.Join(errs...); err != nil {
		b.Fatal(err)
	}
}

// dataCost returns the CPU time that some processes use while work runs. It reads their clocks, because the ticks of
// cpuTime are too coarse for the small sizes.
func dataCost(b *testing.B, pids []int, work func()) time.Duration {
	used := func() (total time.Duration) {
		for _, pid := range pids {
			var t unix.Timespec
			clock := int32(^pid<<3 | 2) // as from clock_getcpuclockid
			checkData(b, unix.ClockGettime(clock, &t))
			total += time.Duration(t.Nano())
		}
		return total
	}
	before := used()
	work()
	return used() - before
}

// dataProcessCost returns the CPU time of a command that has exited.
func dataProcessCost(c *exec.Cmd) time.Duration {
	return c.ProcessState.UserTime() + c.ProcessState.SystemTime()
}

// dataCommandCost runs a g2g command, and returns its CPU time plus the node's.
func (s *site) dataCommandCost(b *testing.B, stdout io.Writer, args ...string) time.Duration {
	c := s.command("g2g", append(args, "--dir", s.dir)...)
	var stderr strings.Builder
	c.Stdout = stdout
	c.Stderr = &stderr
	node := dataCost(b, []int{s.process.Process.Pid}, func() {
		if err := c.Run(); err != nil {
			b.Fatalf("g2g %v: %v: %s", args, err, stderr.String())
		}
	})
	return node + dataProcessCost(c)
}

// awaitDataCount waits until the node has exactly that many samples.
func (s *site) awaitDataCount(want int) {
	pollUntil(s.t, 5*time.Minute, func() (mismatch error) {
		s.ask(func(ctx context.Context, c *api.Client) error {
			stat, err := c.RPC.DataStat(ctx, &adminpb.DataStatRequest{})
			if int(stat.GetCount()) != want {
				mismatch = fmt.Errorf("%s has %d samples, want %d", s.name, stat.GetCount(), want)
			}
			return err
		})
		return mismatch
	})
}

// discardData kills the node, and frees its disk space for the next round.
func (s *site) discardData() {
	s.kill()
	_ = os.RemoveAll(s.dir) // the test's cleanup tries again
}

// A dataScratch is a temporary file that is too large to keep until the benchmark ends.
type dataScratch struct{ *os.File }

func newDataScratch(b *testing.B) dataScratch {
	f, err := os.Create(filepath.Join(b.TempDir(), "scratch"))
	checkData(b, err)
	return dataScratch{f}
}

func (f dataScratch) discard() {
	_ = f.Close()
	_ = os.Remove(f.Name()) // the test's cleanup tries again
}

func (f dataScratch) countLines(b *testing.B) (count int) {
	lines := bufio.NewScanner(io.NewSectionReader(f, 0, math.MaxInt64))
	for lines.Scan() {
		count++
	}
	checkData(b, lines.Err())
	return count
}

const (
	dataBuffer    = 64 << 10 // of the baselines' readers and writers
	dataNpyHeader = 128      // bytes
)

// A dataFile holds random embeddings. In the text formats, each has a name.
type dataFile struct {
	path, format    string
	rows, dimension int
}

func newDataFile(b *testing.B, format string, rows, dimension int) dataFile {
	f := newDataScratch(b)
	out := bufio.NewWriterSize(f, dataBuffer)

	// Drawing from a pool is much quicker than formatting each value.
	random := rand.New(rand.NewPCG(1, 2))
	pool := make([]string, 1<<16)
	for i := range pool {
		x := float32(random.NormFloat64() / 10)
		pool[i] = strconv.FormatFloat(float64(x), 'g', -1, 32)
		if format == "npy" {
			pool[i] = string(binary.LittleEndian.AppendUint32(nil, math.Float32bits(x)))
		}
	}

	cells := make([]string, dimension)
	switch format {
	case "csv":
		for i := range cells {
			cells[i] = fmt.Sprint("f", i)
		}
		fmt.Fprintf(out, "name,%s\n", strings.Join(cells, ","))
	case "npy":
		description := fmt.Sprintf("{'descr': '<f4', 'fortran_order': False, 'shape': (%d, %d), }", rows, dimension)
		fmt.Fprintf(out, "\x93NUMPY\x01\x00\x76\x00%-117s\n", description)
	}

	for row := range rows {
		for i := range cells {
			cells[i] = pool[random.IntN(len(pool))]
		}
		switch format {
		case "csv":
			fmt.Fprintf(out, "doc-%d,%s\n", row, strings.Join(cells, ","))
		case "jsonl":
			fmt.Fprintf(out, `{"id": "doc-%d", "text": "A short title", "embedding": [%s]}`+"\n", row, strings.Join(cells, ", "))
		case "npy":
			fmt.Fprint(out, strings.Join(cells, ""))
		}
	}
	checkData(b, out.Flush(), f.Close())
	return dataFile{path: f.Name(), format: format, rows: rows, dimension: dimension}
}

// parse passes each sample to use, with no more checks than the standard library makes. It reuses the slice.
func (f dataFile) parse(use func(sample []float32)) error {
	file, err := os.Open(f.path)
	if err != nil {
		return err
	}
	defer file.Close()
	in := bufio.NewReaderSize(file, dataBuffer)

	sample := make([]float32, f.dimension)
	var next func() error
	switch f.format {
	case "csv":
		table := csv.NewReader(in)
		table.ReuseRecord = true
		_, err = table.Read() // the header
		next = func() error {
			cells, err := table.Read()
			for i := 1; i < len(cells) && err == nil; i++ {
				var x float64
				x, err = strconv.ParseFloat(cells[i], 32)
				sample[i-1] = float32(x)
			}
			return err
		}
	case "jsonl":
		decoder := json.NewDecoder(in)
		record := struct{ Embedding *[]float32 }{&sample}
		next = func() error { return decoder.Decode(&record) }
	case "npy":
		_, err = in.Discard(dataNpyHeader)
		row := make([]byte, 4*f.dimension)
		next = func() error {
			_, err := io.ReadFull(in, row)
			for i := range sample {
				sample[i] = math.Float32frombits(binary.LittleEndian.Uint32(row[4*i:]))
			}
			return err
		}
	}

	for i := 0; i < f.rows && err == nil; i++ {
		err = next()
		use(sample)
	}
	return err
}

// convert returns the CPU time that this process needs to write each sample to out, in the form that encode appends.
func (f dataFile) convert(b *testing.B, out *os.File, encode func([]byte, []float32) []byte) time.Duration {
	return dataCost(b, []int{os.Getpid()}, func() {
		buffered := bufio.NewWriterSize(out, dataBuffer)
		var encoded []byte
		err := f.parse(func(sample []float32) {
			encoded = encode(encoded[:0], sample)
			_, _ = buffered.Write(encoded) // Flush reports the error
		})
		checkData(b, err, buffered.Flush())
	})
}

func plainDataLoad(b *testing.B, in dataFile, out *os.File) time.Duration {
	cost := in.convert(b, out, func(encoded []byte, sample []float32) []byte {
		for _, x := range sample {
			encoded = binary.LittleEndian.AppendUint32(encoded, math.Float32bits(x))
		}
		return encoded
	})
	return cost + dataSyncCost(b, out)
}

func plainDataExport(b *testing.B, in dataFile, out *os.File) time.Duration {
	return in.convert(b, out, func(line []byte, sample []float32) []byte {
		for _, x := range sample {
			line = append(strconv.AppendFloat(line, float64(x), 'g', -1, 32), ',')
		}
		line[len(line)-1] = '\n'
		return line
	})
}

func plainDataCopy(b *testing.B, in dataFile, out *os.File) time.Duration {
	cp := exec.Command("cp", "--reflink=never", in.path, out.Name())
	checkData(b, cp.Run())
	return dataProcessCost(cp) + dataSyncCost(b, out)
}

func plainDataTransfer(b *testing.B, in dataFile, out *os.File) time.Duration {
	pem := filepath.Join(b.TempDir(), "pem")
	certificate, err := exec.Command("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
		"-keyout", "-", "-subj", "/CN=copy").Output()
	checkData(b, err, os.WriteFile(pem, certificate, 0o600))

	buffer := fmt.Sprint("-b", dataBuffer)
	trust := ",verify=0,cafile=" + pem // loading the system's certificates would cost more than a small copy
	receiver := exec.Command("socat", "-d", "-d", "-u", buffer, "OPENSSL-LISTEN:0,bind=127.0.0.1,cert="+pem+trust, "CREATE:"+out.Name())
	bench.KillWithParent(receiver)
	log, err := receiver.StderrPipe()
	checkData(b, err, receiver.Start())
	defer func() { _ = receiver.Process.Kill() }() // it has exited, unless the benchmark failed

	// The log names the port: "listening on AF=2 127.0.0.1:41234".
	var address string
	for lines := bufio.NewScanner(log); address == "" && lines.Scan(); {
		_, address, _ = strings.Cut(lines.Text(), "listening on AF=2 ")
	}
	if address == "" {
		b.Fatal("socat does not listen: ", receiver.Wait())
	}

	sender := exec.Command("socat", "-u", buffer, in.path, "OPENSSL:"+address+trust)
	checkData(b, sender.Run())
	checkData(b, receiver.Wait())
	return dataProcessCost(sender) + dataProcessCost(receiver) + dataSyncCost(b, out)
}

// dataSyncCost syncs a file, as a node does, and returns the CPU time of that.
func dataSyncCost(b *testing.B, f *os.File) time.Duration {
	return dataCost(b, []int{os.Getpid()}, func() { checkData(b, f.Sync()) })
}
