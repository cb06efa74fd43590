package sqllock

import (
	"encoding/hex"
	"fmt"
	"strings"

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
	var text strings.Builder
	for _, n := range list {
		if n.Signal == driver.Changed && n.At > w.changedAt { // The recipient's poller sets a timer for it.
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

// receive handles the payload of a notification.
func (d *Driver) receive(payload string) {
	if strings.HasPrefix(payload, pollPayload) {
		d.poller.pollNow()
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
