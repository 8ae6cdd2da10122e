// Package journal reports what happens to a job. A Logger prints messages to standard error, and a Journal keeps the
// evidence of each loss in places that outlive the job. Neither delays a signal, because both write in the background.
package journal
