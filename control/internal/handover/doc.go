// Package handover decides how a group's slot in the level above passes from one leader of that group to the next. The
// slot has no vote, so no quorum depends on its holder, and a single view can give it to another host.
//
//  1. The holder falls silent or stops leading. The leader above keeps the slot for as long as the group may still
//     elect a successor (AwaitsElection).
//  2. The successor asks for the slot (Representative). Such a join request is a claim.
//  3. A voter that does not lead redirects the claim, and keeps it in case it is elected itself (Claims).
//  4. The leader above grants or refuses the claim (Slot.Judge), and admits the successor like any joining node.
//  5. The successor's state of the group counts only from the view that transfers the slot (Slot.OfferState), so one
//     epoch both transfers the slot and removes the previous leader.
//
// The callers only supply the facts and carry out the decisions: package hierarchy for step 2, node for step 3, and
// leader for the other steps. Package leader also decides when a granted claim enters a view (isQueueDue and mayAdd).
package handover
