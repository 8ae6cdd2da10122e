// Package describe turns the daemon's documents into the phrases that several packages of commands print, so that
// status, doctor and findings use the same words.
package describe
