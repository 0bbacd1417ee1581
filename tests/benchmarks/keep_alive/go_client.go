// One user of Go's net/http: `go_client URL BURST PAUSE`. `users.py` describes the arguments.
package main

import (
	"fmt"
	"io"
	"math/rand"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"
)

var client = http.Client{Timeout: 30 * time.Second}

func send(url string) string {
	request, _ := http.NewRequest("POST", url, strings.NewReader("x"))
	request.GetBody = nil // without it, the transport cannot send the request again
	response, err := client.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	if _, err := io.Copy(io.Discard, response.Body); err != nil {
		return err.Error()
	}
	return strconv.Itoa(response.StatusCode)
}

func main() {
	url := os.Args[1]
	burst, _ := strconv.Atoi(os.Args[2])
	pause, _ := strconv.ParseFloat(os.Args[3], 64)
	for {
		for sent := 0; sent < burst; sent++ {
			fmt.Println(send(url))
		}
		time.Sleep(time.Duration(rand.Float64() * pause * float64(time.Second)))
	}
}
