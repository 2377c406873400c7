package feed

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// testMember returns a member. Higher numbers have higher IDs.
func testMember(i int) ring.Member {
	var b [48]byte
	b[0], b[1], b[47] = byte((i+1)>>8), byte(i+1), 1
	id, err := ring.IDFromBytes(b[:])
	if err != nil {
		panic(err)
	}
	return ring.Member{ID: id, Name: fmt.Sprint("m", i), Addr: "127.0.0.1:1", Tokens: ring.DefaultTokens}
}

func testNode(i int) ring.Node { return testMember(i).ID.Node() }

// testConf returns a final configuration of the numbered members.
func testConf(epoch uint64, numbers ...int) *ring.Configuration {
	conf := &ring.Configuration{RingID: ring.RingID(strings.Repeat("a", 32)), Epoch: epoch, Level: ring.Level}
	conf.New.Replicas = ring.MaxReplicas
	for _, i := range numbers {
		conf.New.Members = append(conf.New.Members, testMember(i))
	}
	return conf
}

// jointConf returns the configuration that leads from old to the numbered members.
func jointConf(old *ring.Configuration, numbers ...int) *ring.Configuration {
	conf := testConf(old.Epoch+1, numbers...)
	conf.Old = &old.New
	return conf
}

// among selects the numbered members.
func among(numbers ...int) func(ring.Node) bool {
	return func(m ring.Node) bool {
		return slices.ContainsFunc(numbers, func(i int) bool { return testNode(i) == m })
	}
}

// upTo returns the numbers from 0 to n-1.
func upTo(n int) (numbers []int) {
	for i := range n {
		numbers = append(numbers, i)
	}
	return numbers
}
