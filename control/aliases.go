package control

import (
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/record"
	"rollcall/view"
)

// The types and constants in this file are defined, with the documentation of their fields and methods, in packages
// internal/protocol and internal/record.

// Config is the configuration of a Node.
type Config = protocol.Config

// HostConfig is the configuration of a Host.
type HostConfig = protocol.HostConfig

// Input is what has happened to a Node since its last step.
type Input = protocol.Input

// Output is what the driver must do after a step of a Node.
type Output = protocol.Output

// HostInput is what has happened to a Host since its last step.
type HostInput = protocol.HostInput

// HostOutput is what the driver must do after a step of a Host.
type HostOutput = protocol.HostOutput

// PlaceRosters lists the rosters that one node of a Host holds.
type PlaceRosters = protocol.PlaceRosters

// Order is an operator command.
type Order = protocol.Order

// CommandCheck decides whether a host accepts an operator command.
type CommandCheck = protocol.CommandCheck

// VirtualOrder is a request about virtual clusters that was submitted on this host.
type VirtualOrder = protocol.VirtualOrder

// VirtualOutcome is the result of a VirtualOrder.
type VirtualOutcome = protocol.VirtualOutcome

// Event is something that happened to a group, as this node saw it.
type Event = protocol.Event

// EventKind identifies the type of an Event.
type EventKind = protocol.EventKind

// Evidence explains why a leader removed a member.
type Evidence = protocol.Evidence

// Status is the current state of a Node.
type Status = protocol.Status

// HostStatus is the current state of a Host.
type HostStatus = protocol.HostStatus

// Past is a former member of a group.
type Past = protocol.Past

// Leaver identifies a former member that left gracefully.
type Leaver = protocol.Leaver

// LeaverOf returns the Leaver that stands for a member.
func LeaverOf(m view.Identity) Leaver { return protocol.LeaverOf(m) }

// Identity distinguishes a cluster from all others, even from one with the same name and key.
type Identity = record.Identity

// FounderList is the identity of a cluster and the founders on which it has agreed.
type FounderList = record.FounderList

// Owner says which founder an InstanceRecord belongs to.
type Owner = record.Owner

// OtherCluster describes a cluster with the same name and key, but another identity.
type OtherCluster = protocol.OtherCluster

// Departure is what a node saves about a former member for the next daemon.
type Departure = protocol.Departure

// Contents encodes and decodes group states. A simulator can supply one that shares them between hosts.
type Contents = protocol.Contents

// Tables is an optional extension of Contents that also shares the tables of virtual clusters.
type Tables = protocol.Tables

// Changes is the difference between two epochs.
type Changes = protocol.Changes

// Message is what one daemon sends to another.
type Message = protocol.Message

// MessageKind identifies the purpose of a Message.
type MessageKind = protocol.MessageKind

// Envelope is a Message together with the address of its receiver.
type Envelope = protocol.Envelope

// Answer is the reply to a join request.
type Answer = protocol.Answer

// AnswerStatus is the verdict in an Answer.
type AnswerStatus = protocol.AnswerStatus

// Forward describes a message that travels through a third daemon.
type Forward = protocol.Forward

// Standing describes the role that the sender of a join request has in its group.
type Standing = protocol.Standing

// Inquiry is a leader's challenge to a node that claims to have rebooted.
type Inquiry = protocol.Inquiry

// Content is one part of an encoded group state.
type Content = protocol.Content

// FoundState is what a node reports to a founder that wants to bootstrap the cluster.
type FoundState = record.FoundState

// InstanceRecord is what a founder keeps on disk.
type InstanceRecord = record.InstanceRecord

// FoundVote is a vote to bootstrap the cluster.
type FoundVote = record.FoundVote

// Voter names a voter of the top level in an InstanceRecord.
type Voter = record.Voter

// The values of Order.
const (
	OrderNone     = protocol.OrderNone
	OrderLeave    = protocol.OrderLeave
	OrderJoin     = protocol.OrderJoin
	OrderShutdown = protocol.OrderShutdown
	OrderAbandon  = protocol.OrderAbandon
	OrderReadmit  = protocol.OrderReadmit
	OrderRecover  = protocol.OrderRecover
	OrderResign   = protocol.OrderResign
)

// The values of EventKind.
const (
	EventInstalled   = protocol.EventInstalled
	EventElected     = protocol.EventElected
	EventDeposed     = protocol.EventDeposed
	EventSuspect     = protocol.EventSuspect
	EventRemoved     = protocol.EventRemoved
	EventLost        = protocol.EventLost
	EventFounded     = protocol.EventFounded
	EventLeft        = protocol.EventLeft
	EventQuarantined = protocol.EventQuarantined
	EventReadmitted  = protocol.EventReadmitted
	EventRefused     = protocol.EventRefused
	EventMismatch    = protocol.EventMismatch
	EventRailLost    = protocol.EventRailLost
	EventRailBack    = protocol.EventRailBack
	EventProbation   = protocol.EventProbation
	EventSpent       = protocol.EventSpent
	EventDiskLost    = protocol.EventDiskLost
	EventDiskBack    = protocol.EventDiskBack
	EventVMStarted   = protocol.EventVMStarted
	EventVMFailed    = protocol.EventVMFailed
	EventBug         = protocol.EventBug
	EventVMLostData  = protocol.EventVMLostData
	EventKinds       = protocol.EventKinds
)

// The values of MessageKind.
const (
	MessageJoin     = protocol.MessageJoin
	MessageAnswer   = protocol.MessageAnswer
	MessageRoster   = protocol.MessageRoster
	MessageHeld     = protocol.MessageHeld
	MessageFetch    = protocol.MessageFetch
	MessageLeave    = protocol.MessageLeave
	MessageAsk      = protocol.MessageAsk
	MessageState    = protocol.MessageState
	MessagePropose  = protocol.MessagePropose
	MessageVote     = protocol.MessageVote
	MessageShutdown = protocol.MessageShutdown
	MessageDecree   = protocol.MessageDecree
	MessageReadmit  = protocol.MessageReadmit
	MessageInvite   = protocol.MessageInvite
	MessageContent  = protocol.MessageContent
	MessageWant     = protocol.MessageWant
	MessageVirtual  = protocol.MessageVirtual
	MessageOrdered  = protocol.MessageOrdered
	MessageLeft     = protocol.MessageLeft
	MessageForward  = protocol.MessageForward
	MessageUnheard  = protocol.MessageUnheard
	MessageFounders = protocol.MessageFounders
)

// The values of AnswerStatus.
const (
	AnswerRedirect    = protocol.AnswerRedirect
	AnswerWaiting     = protocol.AnswerWaiting
	AnswerMember      = protocol.AnswerMember
	AnswerTaken       = protocol.AnswerTaken
	AnswerRemoved     = protocol.AnswerRemoved
	AnswerSuperseded  = protocol.AnswerSuperseded
	AnswerQuarantined = protocol.AnswerQuarantined
	AnswerRefused     = protocol.AnswerRefused
	AnswerIdle        = protocol.AnswerIdle
	AnswerRelayed     = protocol.AnswerRelayed
)

// Limits and defaults.
const (
	MessageMax    = protocol.MessageMax    // the largest message, in bytes of JSON
	PartMax       = protocol.PartMax       // the largest part of a group state, in bytes
	PartsMax      = protocol.PartsMax      // the largest number of parts of a group state
	FoundersMax   = record.FoundersMax     // the largest number of founders
	DeparturesMax = protocol.DeparturesMax // the largest number of former members that a node remembers
	SeatsWanted   = protocol.SeatsWanted   // the default number of voters above level 0
	OverhearEvery = protocol.OverhearEvery // the shortest time between two calls of Host.Overhear

	// Witnesses is the largest number of addresses at the end of HostOutput.Knocks that belong to hosts known to be
	// alive. If any probe did not leave this host, the driver must withhold their answers.
	Witnesses = protocol.Witnesses
)
