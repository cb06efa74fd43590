package server

import (
	"strconv"
	"strings"
	"sync"
)

// This file computes the hash slots of a Redis Cluster, so that a key can be placed beside another or on a given node.

const slotCount = 16384

// OneSlot reports whether the keys that are derived from key are in its slot.
func OneSlot(key string) bool {
	before, tag, braced := strings.Cut(key, "{")
	return !strings.Contains(before, "}") && (!braced || strings.IndexByte(tag, '}') > 0)
}

// slotOf returns the slot of a key: the CRC-16/XMODEM of its hash tag, or of the whole key if it has none.
func slotOf(key string) int {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, closed := strings.Cut(rest, "}"); closed && tag != "" {
		key = tag
	}

	var crc uint16
	for i := range len(key) {
		x := crc>>8 ^ uint16(key[i])
		x ^= x >> 4
		crc = crc<<8 ^ x<<12 ^ x<<5 ^ x
	}
	return int(crc % slotCount)
}

// slotNumbers has for each slot the least positive number whose decimal text is in that slot. Stored keys depend on it.
var slotNumbers = sync.OnceValue(func() *[slotCount]int32 {
	var numbers [slotCount]int32
	for n, missing := 1, slotCount; missing > 0; n++ {
		if slot := slotOf(strconv.Itoa(n)); numbers[slot] == 0 {
			numbers[slot] = int32(n)
			missing--
		}
	}
	return &numbers
})

// slotTag returns the ending that puts a key without braces into a slot.
func slotTag(slot int) string { return ":{" + strconv.Itoa(int(slotNumbers()[slot])) + "}" }
