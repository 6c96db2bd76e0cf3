// The load generator of `cargo xtask bench --latency`. It prints its figures as one JSON object.
//
// Idempotent producers with acks=all send keyed records on a fixed schedule, and one consumer reads the tail.
// Latency counts from the time at which a record was due. The run fails unless every record is read exactly once.
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"flag"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	producers       = 4
	valueBytes      = 1000
	bufferedMax     = 200000
	warmSeconds     = 1
	patienceSeconds = 120
	probesPerSecond = 100
	ticksPerSecond  = 100
)

var (
	server     = flag.String("bootstrap", "", "HOST:PORT of a broker")
	topic      = flag.String("topic", "", "an existing topic without other producers")
	partitions = flag.Int("partitions", 12, "its number of partitions")
	rate       = flag.Int("rate", 2000, "records a second, in all")
	linger     = flag.Duration("linger", 5*time.Millisecond, "the producers' linger time")
	seconds    = flag.Int("seconds", 30, "seconds that are counted")
)

func main() {
	flag.Parse()
	if *server == "" || *topic == "" || min(*partitions, *rate, *seconds) < 1 {
		log.Fatal("usage: latency -bootstrap HOST:PORT -topic NAME [OPTIONS] BROKER_PID...; numbers must be positive")
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(*seconds+patienceSeconds)*time.Second)
	defer cancel()
	consumer := consumerAtTail(ctx)
	var senders []*kgo.Client
	for range producers {
		senders = append(senders, connect(kgo.ProducerLinger(*linger), kgo.MaxBufferedRecords(bufferedMax)))
	}
	start := time.Now()
	due := func(n int) time.Time { return start.Add(time.Duration(n) * time.Second / time.Duration(*rate)) }
	first, total := warmSeconds**rate, (warmSeconds+*seconds)**rate

	consumed, probed := make(chan []time.Duration), make(chan []time.Duration)
	go func() { consumed <- consume(ctx, consumer, total, due) }()
	go func() { probed <- probe(due(first)) }()
	value := make([]byte, valueBytes)
	must(rand.Read(value))
	var before usage
	for n := range total {
		time.Sleep(time.Until(due(n)))
		if n == first {
			before = readUsage()
		}
		record := &kgo.Record{Key: binary.BigEndian.AppendUint64(nil, uint64(n)), Value: value}
		senders[n%producers].Produce(ctx, record, func(_ *kgo.Record, err error) { check(err) })
	}
	for _, sender := range senders {
		check(sender.Flush(ctx))
	}
	read := (<-consumed)[first:]
	after := readUsage()
	syncs := <-probed
	// This ends its fetch sessions, which would burden the next run.
	consumer.Close()
	check(json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"cores":        (after.brokers - before.brokers) / ticksPerSecond / after.at.Sub(before.at).Seconds(),
		"idle_percent": 100 * (after.idle - before.idle) / (after.machine - before.machine),
		"p50_ms":       quantileMs(read, .5),
		"p99_ms":       quantileMs(read, .99),
		"sync_p50_ms":  quantileMs(syncs, .5),
		"sync_p99_ms":  quantileMs(syncs, .99),
	}))
}

func connect(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(*server), kgo.DisableClientMetrics(), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.DefaultProduceTopic(*topic), kgo.UnknownTopicRetries(-1), kgo.ProducerBatchCompression(kgo.NoCompression()))...))
}

// consumerAtTail writes and reads one record in each partition, so that no log is opened during the measurement.
func consumerAtTail(ctx context.Context) *kgo.Client {
	producer := connect(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer producer.Close()
	var records []*kgo.Record
	for partition := range int32(*partitions) {
		records = append(records, &kgo.Record{Partition: partition})
	}
	check(producer.ProduceSync(ctx, records...).FirstErr())
	offsets := map[int32]kgo.Offset{}
	for _, record := range records {
		offsets[record.Partition] = kgo.NewOffset().At(record.Offset)
	}
	consumer := connect(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{*topic: offsets}), kgo.FetchMaxWait(500*time.Millisecond))
	for left := *partitions; left > 0; {
		left -= consumer.PollFetches(ctx).NumRecords()
		check(ctx.Err())
	}
	return consumer
}

// consume returns the latency of each record.
func consume(ctx context.Context, consumer *kgo.Client, total int, due func(int) time.Time) []time.Duration {
	times := make([]time.Duration, total)
	for left := total; left > 0; {
		fetches := consumer.PollFetches(ctx)
		check(ctx.Err())
		fetches.EachRecord(func(record *kgo.Record) {
			n := int(binary.BigEndian.Uint64(record.Key))
			if times[n] != 0 {
				log.Fatal("read twice: ", n)
			}
			times[n], left = time.Since(due(n)), left-1
		})
	}
	return times
}

// probe overwrites and syncs 4 KiB on a fixed schedule. One sync covers all that were due before it began.
func probe(start time.Time) (times []time.Duration) {
	file := must(os.CreateTemp("", "probe"))
	defer os.Remove(file.Name())
	total := *seconds * probesPerSecond
	due := func() time.Time { return start.Add(time.Duration(len(times)) * time.Second / probesPerSecond) }
	for block := make([]byte, 4096); len(times) < total; {
		time.Sleep(time.Until(due()))
		began := time.Now()
		must(file.WriteAt(block, 0))
		check(syscall.Fdatasync(int(file.Fd())))
		for len(times) < total && !due().After(began) {
			times = append(times, time.Since(due()))
		}
	}
	return times
}

// usage holds CPU times in ticks. A core that waits for the disk counts as idle.
type usage struct {
	at                     time.Time
	brokers, idle, machine float64
}

func readUsage() usage {
	machine := strings.Fields(string(must(os.ReadFile("/proc/stat"))))
	now := usage{at: time.Now(), idle: sum(machine[4:6]), machine: sum(machine[1:9])}
	for _, pid := range flag.Args() {
		stat := string(must(os.ReadFile("/proc/" + pid + "/stat")))
		now.brokers += sum(strings.Fields(stat[strings.LastIndex(stat, ")")+1:])[11:13])
	}
	return now
}

func sum(numbers []string) (total float64) {
	for _, number := range numbers {
		total += must(strconv.ParseFloat(number, 64))
	}
	return total
}

func quantileMs(times []time.Duration, share float64) float64 {
	return slices.Sorted(slices.Values(times))[int(share*float64(len(times)-1))].Seconds() * 1000
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
