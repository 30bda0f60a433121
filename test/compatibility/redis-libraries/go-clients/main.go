// Runs one Go client of Redis under the control of a test (client-process.ts).
//
// Arguments: the kind of client, a password, and the addresses of the nodes.
// Each input line is "set KEY VALUE", "get KEY" or, for rueidis, "mget KEY...", and is answered with one line.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

type execute func(ctx context.Context, words []string) (string, error)

func openGoRedis(password string, addresses []string) execute {
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:       "mymaster",
		SentinelAddrs:    addresses,
		SentinelPassword: password,
		Password:         password,
		Dialer:           (&net.Dialer{Timeout: time.Second}).DialContext,
		DialTimeout:      30 * time.Second,
		MaxRetries:       -1,
		DialerRetries:    1,
		ReadTimeout:      2 * time.Second,
	})
	return func(ctx context.Context, words []string) (string, error) {
		if words[0] == "set" {
			return client.Set(ctx, words[1], words[2], 0).Result()
		}
		return client.Get(ctx, words[1]).Result()
	}
}

// The answer to "get" ends with " cached" if it came from the client's cache.
func openRueidis(option rueidis.ClientOption) execute {
	client, err := rueidis.NewClient(option)
	if err != nil {
		log.Fatal(err)
	}
	return func(ctx context.Context, words []string) (string, error) {
		switch words[0] {
		case "set":
			return client.Do(ctx, client.B().Set().Key(words[1]).Value(words[2]).Build()).ToString()
		case "mget":
			values, err := client.Do(ctx, client.B().Mget().Key(words[1:]...).Build()).AsStrSlice()
			return strings.Join(values, " "), err
		}
		result := client.DoCache(ctx, client.B().Get().Key(words[1]).Cache(), time.Hour)
		value, err := result.ToString()
		if result.IsCacheHit() {
			value += " cached"
		}
		return value, err
	}
}

func open(kind, password string, addresses []string) execute {
	switch kind {
	case "go-redis-sentinel":
		return openGoRedis(password, addresses)
	case "rueidis-sentinel":
		dialer := net.Dialer{Timeout: time.Second, KeepAlive: time.Second}
		option := rueidis.ClientOption{
			InitAddress:      addresses,
			Password:         password,
			Dialer:           dialer,
			ConnWriteTimeout: 3 * time.Second,
			Sentinel:         rueidis.SentinelOption{MasterSet: "mymaster", Password: password, Dialer: dialer},
		}
		return openRueidis(option)
	case "rueidis":
	default:
		log.Fatalf("unknown kind of client: %s", kind)
	}
	return openRueidis(rueidis.ClientOption{InitAddress: addresses, Password: password})
}

func main() {
	run := open(os.Args[1], os.Args[2], os.Args[3:])
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		answer, err := run(ctx, strings.Fields(lines.Text()))
		cancel()
		if err != nil {
			answer = fmt.Sprintf("error %q", err)
		}
		fmt.Println(answer)
	}
}
