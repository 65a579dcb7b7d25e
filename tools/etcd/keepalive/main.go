// Command keepalive writes to etcd through its real client, until its standard input closes.
//
// It prints "ready" once it is connected, and then each write's start, in Unix seconds, and whether it succeeded.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

func main() {
	keepalive := flag.Duration("time", 0, "DialKeepAliveTime")
	patience := flag.Duration("timeout", 0, "DialKeepAliveTimeout")
	deadline := flag.Duration("deadline", 3*time.Second, "the timeout of a write")
	interval := flag.Duration("interval", 100*time.Millisecond, "the time between writes")
	flag.Parse()

	client, err := clientv3.New(clientv3.Config{
		Endpoints:            flag.Args(),
		DialKeepAliveTime:    *keepalive,
		DialKeepAliveTimeout: *patience,
		Logger:               zap.NewNop(),
	})
	if err != nil {
		log.Fatal(err)
	}
	write := func() error {
		ctx, cancel := context.WithTimeout(context.Background(), *deadline)
		defer cancel()
		_, err := client.Put(ctx, "key", "value")
		return err
	}
	for write() != nil {
		time.Sleep(*interval)
	}
	fmt.Println("ready")

	closed := make(chan struct{})
	go func() {
		io.Copy(io.Discard, os.Stdin)
		close(closed)
	}()

	var writes sync.WaitGroup
	for ticks := time.Tick(*interval); ; {
		select {
		case start := <-ticks:
			writes.Go(func() { fmt.Printf("%.3f %t\n", float64(start.UnixMilli())/1000, write() == nil) })
		case <-closed:
			writes.Wait()
			return
		}
	}
}
