package orders

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestAnOrderArrives(t *testing.T) {
	cluster := exec.Command("headwater-platform", "test-cluster", "--brokers", "3", "--faults", "7")
	input, _ := cluster.StdinPipe()
	output, _ := cluster.StdoutPipe()
	if err := cluster.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { input.Close(); cluster.Wait() })
	var ready map[string]any
	if err := json.NewDecoder(output).Decode(&ready); err != nil || ready["ok"] != true {
		t.Fatal(err, ready["error"])
	}

	servers := strings.Split(ready["bootstrap_servers"].(string), ",")
	client, err := kgo.NewClient(kgo.SeedBrokers(servers...), kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("tea")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if records := client.PollFetches(t.Context()).Records(); len(records) != 1 || string(records[0].Value) != "tea" {
		t.Fatal("expected one order, got", records)
	}
}
