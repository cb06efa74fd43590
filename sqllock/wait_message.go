package sqllock

import (
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// This file encodes the notifications that a write sends on PostgreSQL, and decodes those that the listener receives.

// message is a PostgreSQL notification for one process, sent if the row with the key is written.
//
// The payload is a stored format, because other versions read it. Its first line lists a signal's digit and an ID for
// each recipient. If there is room, two more lines carry the row, so that the recipient need not read it.
type message struct {
	Key     string `json:"k"`
	Channel string `json:"c"`
	Payload string `json:"p"`
}

const (
	// pollPayload, with anything after it, tells the recipient to poll.
	pollPayload = "?"

	// timerPayload has the microseconds after which a waiter may acquire, and its ID.
	timerPayload = pollPayload + "after %d %s"

	maxPayload = 7000 // bytes; the server allows a little more
)

func channelOf(process string) string { return "pawl_" + process }

// messages returns the notifications of writes that are addressed to other processes.
func (d *Driver) messages(writes []*write) []message {
	messages := []message{} // Not null in JSON.
	for _, w := range writes {
		byProcess := make(map[string][]state.Notification)
		for _, n := range w.Notifications {
			if n.Process != d.process {
				byProcess[n.Process] = append(byProcess[n.Process], n)
			}
		}
		for process, list := range byProcess {
			messages = append(messages, message{hex.EncodeToString(w.key()), channelOf(process), payload(list, w)})
		}
	}
	return messages
}

func payload(list []state.Notification, w *write) string {
	if n := list[0]; len(list) == 1 && w.delayOf(n) > 0 {
		return fmt.Sprintf(timerPayload, w.delayOf(n).Microseconds(), n.ID)
	}
	var text strings.Builder
	for _, n := range list {
		if w.delayOf(n) > 0 { // The recipient's poller sets a timer for it.
			return pollPayload
		}
		fmt.Fprintf(&text, "%d%s ", n.Signal, n.ID)
	}
	if text.Len() > maxPayload {
		return pollPayload
	}
	columns := fmt.Sprintf("\n%d %d %d %d %d %x\n", w.rev, w.changedAt, w.Kind, w.Limit, w.Last, w.Name)
	if text.Len()+len(columns)+len(w.state) < maxPayload {
		text.WriteString(columns + w.state)
	}
	return text.String()
}

// delayOf returns how long after a write the grace period of a notification begins. It is 0 for other signals.
func (w *write) delayOf(n state.Notification) time.Duration {
	if n.Signal != driver.Changed {
		return 0
	}
	return state.Moment{Now: w.changedAt}.Left(n.At)
}

// receive handles the payload of a notification.
func (d *Driver) receive(payload string) {
	if strings.HasPrefix(payload, pollPayload) {
		d.receivePoll(payload)
		return
	}
	recipients, rest, _ := strings.Cut(payload, "\n")
	columns, contents, _ := strings.Cut(rest, "\n")
	var r record
	_, err := fmt.Sscanf(columns, "%d %d %d %d %d %x", &r.rev, &r.changedAt, &r.Kind, &r.Limit, &r.Last, &r.Name)
	if err == nil && r.decode(contents) == nil {
		d.cache.putNotified(&r)
	}
	for entry := range strings.FieldsSeq(recipients) {
		d.deliver(entry[1:], driver.Signal(entry[0]-'0'))
	}
}

// receivePoll handles a payload that begins with pollPayload.
func (d *Driver) receivePoll(payload string) {
	var micros int64
	var id string
	if _, err := fmt.Sscanf(payload, timerPayload, &micros, &id); err != nil {
		d.poller.pollNow()
		return
	}
	d.poller.pollFor(id, time.Duration(micros)*time.Microsecond)
}
