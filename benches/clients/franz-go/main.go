// The workloads for franz-go. ../src/lib.rs describes the arguments.
package main

import (
	"context"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	number := func(at int) int { return must(strconv.Atoi(os.Args[at])) }
	mode, servers, topic, records, size := os.Args[1], kgo.SeedBrokers(os.Args[2]), os.Args[3], number(4), number(5)
	values, ctx := must(os.ReadFile(os.Args[8])), context.Background()
	if mode == "consume" {
		client := must(kgo.NewClient(servers, kgo.ConsumeTopics(topic)))
		for seen := 0; seen < records; {
			fetches := client.PollFetches(ctx)
			check(fetches.Err())
			fetches.EachRecord(func(*kgo.Record) { seen++ })
		}
		return
	}
	codecs := map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "lz4": kgo.Lz4Compression()}
	client := must(kgo.NewClient(servers,
		kgo.ProducerBatchCompression(codecs[os.Args[6]]),
		kgo.ProducerLinger(time.Duration(number(7))*time.Millisecond),
		kgo.ProducerBatchMaxBytes(1_000_000),
		kgo.MaxBufferedRecords((32<<20)/size),
	))
	outcomes := make(chan error, 1)
	for index := range records {
		start := index % (len(values) / size) * size
		record := &kgo.Record{Topic: topic, Value: values[start : start+size]}
		if mode == "produce" {
			client.Produce(ctx, record, nil)
			continue
		}
		// ProduceSync would skip the linger time.
		client.Produce(ctx, record, func(_ *kgo.Record, err error) { outcomes <- err })
		check(<-outcomes)
	}
	check(client.Flush(ctx))
}
