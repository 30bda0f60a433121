// Makes the benchmark's calls with etcd's own client: etcd-client -timeout=15s ENDPOINT...
//
// It reads one JSON request per line, runs the requests concurrently, and replies with the version of each key.
// The client enables the failure detection that etcd offers: the keepalives of etcdctl, and WithRequireLeader.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

type request struct {
	ID             int
	Operation, Key string
}

func main() {
	timeout := flag.Duration("timeout", 5*time.Second, "deadline of one call")
	flag.Parse()
	client, err := clientv3.New(clientv3.Config{
		Endpoints:            flag.Args(),
		DialKeepAliveTime:    2 * time.Second,
		DialKeepAliveTimeout: 6 * time.Second,
		Logger:               zap.NewNop(),
	})
	if err != nil {
		log.Fatal(err)
	}
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var next request
		if err := input.Decode(&next); err != nil {
			log.Fatal(err)
		}
		go func() {
			ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(context.Background()), *timeout)
			defer cancel()
			version, err := call(ctx, client, next)
			reply := map[string]any{"id": next.ID, "version": version}
			if err != nil {
				reply["error"] = err.Error()
			}
			if err := json.NewEncoder(os.Stdout).Encode(reply); err != nil {
				log.Fatal(err)
			}
		}()
	}
}

func call(ctx context.Context, client *clientv3.Client, next request) (int64, error) {
	if next.Operation == "get" {
		reply, err := client.Get(ctx, next.Key)
		if err != nil || len(reply.Kvs) == 0 {
			return 0, err
		}
		return reply.Kvs[0].Version, nil
	}
	reply, err := client.Put(ctx, next.Key, "value", clientv3.WithPrevKV())
	if err != nil {
		return 0, err
	}
	if reply.PrevKv == nil {
		return 1, nil
	}
	return reply.PrevKv.Version + 1, nil
}
