// A client of the schema registry with franz-go. ../peers.py describes the arguments, the input and the output.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func input[T any]() (value T) {
	check(json.NewDecoder(os.Stdin).Decode(&value))
	return value
}

func main() {
	verb, bootstrap, url := os.Args[1], os.Args[2], os.Args[3]
	// By default the library waits 5 s and does not try again. A busy machine may stall for longer.
	registry := must(sr.NewClient(sr.URLs(url), sr.HTTPClient(&http.Client{Timeout: time.Minute})))
	var output any
	switch verb {
	case "write":
		write(bootstrap, registry, input[[]job]())
	case "read":
		output = read(bootstrap, registry, input[[]job]())
	case "describe":
		output = describe(input[job]())
	case "administer":
		output = administer(registry, input[string]())
	case "time":
		output = timeLookups(url, input[lookups]())
	default:
		check(fmt.Errorf("%q is no verb", verb))
	}
	check(json.NewEncoder(os.Stdout).Encode(output))
}
