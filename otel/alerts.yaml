# Alert rules for Prometheus. docs/operations.md says what to do about each.
groups:
  # Over the metrics of package pawlotel.
  - name: pawl
    rules:
      - alert: PawlLockLost
        expr: sum by (job, pawl_lock_group, pawl_lock_loss_reason) (increase(pawl_lock_losses_total{pawl_lock_loss_reason!="closing"}[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: 'A lock of {{ or $labels.pawl_lock_group "no group" }} was lost ({{ $labels.pawl_lock_loss_reason }}): others may have worked at the same time.'
      - alert: PawlWaiterStuck
        # Candidates wait without a limit, and the callers of a Once for as long as its function runs.
        expr: |
          max by (job, pawl_lock_group, pawl_lock_mode) (pawl_lock_waiter_age_seconds{pawl_lock_mode!~"leader|once"}) > 60
            or max by (job, pawl_lock_group, pawl_lock_mode) (pawl_lock_waiter_age_seconds{pawl_lock_mode="once"}) > 3600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'A caller has waited for a lock of {{ or $labels.pawl_lock_group "no group" }} for {{ humanizeDuration $value }}.'
      - alert: PawlLockBlocked
        # Raise the limit for a group whose locks are meant to be held for longer.
        expr: |
          max by (job, pawl_lock_group, pawl_lock_mode) (pawl_lock_blocked_age_seconds{pawl_lock_mode!~"once|permits"}) > 120
            or max by (job, pawl_lock_group, pawl_lock_mode) (pawl_lock_blocked_age_seconds{pawl_lock_mode="once"}) > 3600
            or (
              # One long hold does not block a semaphore whose other permits change hands.
              max by (job, pawl_lock_group, pawl_lock_mode) (pawl_lock_blocked_age_seconds{pawl_lock_mode="permits"}) > 120
                unless sum by (job, pawl_lock_group, pawl_lock_mode) (rate(pawl_lock_acquire_duration_seconds_count{pawl_lock_outcome="acquired"}[5m])) > 0
            )
        labels: {severity: warning}
        annotations:
          summary: 'One holder of a lock of {{ or $labels.pawl_lock_group "no group" }} has turned callers away for {{ humanizeDuration $value }}: it may hang, or have leaked its lease.'
      - alert: PawlJobRunsLong
        # This needs no history. Raise the limit for a group whose jobs take longer.
        expr: max by (job, pawl_lock_group) (pawl_job_run_age_seconds) > 6 * 3600
        labels: {severity: warning}
        annotations:
          summary: 'A scheduled job of {{ or $labels.pawl_lock_group "no group" }} has been running for {{ humanizeDuration $value }}.'
      - alert: PawlBackendUnavailable
        expr: |
          sum by (job) (rate(pawl_lock_backend_failures_total{pawl_lock_request="lock"}[5m]))
            / sum by (job) (rate(pawl_lock_acquire_duration_seconds_count[5m])) > 0.01
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Locks cannot be acquired in {{ $labels.job }}: the backend is down, too slow, or denies access.'
      - alert: PawlRenewalsFail
        # The counter starts at 0. The histogram's series begins with the first failure, which a rate would miss.
        expr: |
          sum by (job) (rate(pawl_lock_backend_failures_total{pawl_lock_request="renew"}[5m]))
            / sum by (job) (rate(pawl_lock_renew_duration_seconds_count[5m])) > 0.05
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ humanizePercentage $value }} of the renewals fail: locks will be lost if the backend does not recover within their TTL.'
      - alert: PawlOutcomeUnknown
        expr: sum by (job, pawl_lock_request) (increase(pawl_lock_unknowns_total[5m])) > 0
        labels: {severity: info}
        annotations:
          summary: 'The backend did not respond to a request to {{ $labels.pawl_lock_request }}: the name may stay taken until the TTL is over.'
      - alert: PawlLateWriteRefused
        expr: sum by (job, pawl_lock_group) (increase(pawl_fence_rejections_total[5m])) > 0
        labels: {severity: info}
        annotations:
          summary: 'A holder that had lost its lock tried to write, and was refused. Nothing was damaged; find out why it was late.'
      - alert: PawlNotice
        expr: sum by (job, pawl_lock_group, pawl_lock_notice) (increase(pawl_lock_notices_total[5m])) > 0
        labels: {severity: info}
        annotations:
          summary: '{{ or $labels.pawl_lock_group "A lock" }}: {{ $labels.pawl_lock_notice }}. The log has a line that names the lock.'
  # Over /metrics of pawl serve or package admin. Several pages may watch one backend.
  - name: pawl-serve
    rules:
      - alert: PawlBackendDown
        expr: max by (store) (pawl_store_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The backend {{ $labels.store }} does not respond: no lock can be acquired, and no job runs.'
      - alert: PawlLockStuck
        expr: max by (store) (pawl_store_stuck) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'A lock in {{ $labels.store }} does not change hands, although callers want it. The web UI and "pawl top" show its holder.'
      - alert: PawlJobFailing
        expr: max by (store, name) (pawl_job_failing) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The latest tick of the job {{ $labels.name }} has failed, or its runs keep being interrupted. "pawl job NAME" shows why.'
      - alert: PawlJobOverdue
        expr: max by (store, name) (pawl_job_overdue) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The job {{ $labels.name }} is behind its plan: no node runs it, its lock is held, or a run does not end.'
      - alert: PawlJobPaused
        # A paused job is neither failing nor overdue, so nothing else reports a pause that was forgotten.
        expr: max by (store, name) (pawl_job_paused) == 1
        for: 1h
        labels: {severity: info}
        annotations:
          summary: 'The job {{ $labels.name }} is paused, and skips its ticks. "pawl job NAME" shows who paused it, and why.'
      - alert: PawlJobsUnread
        expr: min by (store) (pawl_store_jobs_unread) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Some jobs in {{ $labels.store }} cannot be read, so their alerts cannot fire. "pawl jobs" shows why.'
