// Package jobs has the subcommands that show and repair scheduled jobs: pawl job for one (job.go), and pawl jobs for many
// (jobs.go).
//
// Both have the same actions, whose flags are in job_flags.go. job_actions.go applies them to one job, and
// jobs_actions.go to many. They share job_ticks.go, for --rerun and --dismiss, and job_wait.go, for --wait.
//
// Package watch judges the state of a job, as it does for pawl top and the web UI. The ticks of pawl run --schedule are run
// by package run.
package jobs
