# Alert rules for Prometheus over the metrics of package pawlotel. docs/operations.md says what to do about each.
groups:
  - name: pawl
    rules:
      - alert: PawlLockLost
        expr: sum by (job, pawl_lock_group, reason) (increase(pawl_lock_losses_total{reason!="closing"}[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: 'A lock of {{ or $labels.pawl_lock_group "no group" }} was lost ({{ $labels.reason }}): others may have worked at the same time.'
      - alert: PawlWaiterStuck
        expr: max by (job, pawl_lock_group, pawl_lock_mode) (pawl_lock_waiter_age_seconds{pawl_lock_mode!="leader"}) > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'Somebody has waited for a lock of {{ or $labels.pawl_lock_group "no group" }} for {{ humanizeDuration $value }}.'
      - alert: PawlRenewalsFail
        expr: |
          sum by (job) (rate(pawl_lock_renew_duration_seconds_count{outcome="error"}[5m]))
            / sum by (job) (rate(pawl_lock_renew_duration_seconds_count[5m])) > 0.05
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ humanizePercentage $value }} of the renewals fail: locks will be lost if the store does not recover within their TTL.'
      - alert: PawlOutcomeUnknown
        expr: sum by (job, request) (increase(pawl_lock_unknowns_total[5m])) > 0
        labels: {severity: info}
        annotations:
          summary: 'The store did not answer to a request to {{ $labels.request }}: the name may stay taken until the TTL is over.'
      - alert: PawlLateWriteRefused
        expr: sum by (job, pawl_lock_group) (increase(pawl_fence_rejections_total[5m])) > 0
        labels: {severity: info}
        annotations:
          summary: 'A holder that had lost its lock tried to write, and was refused. Nothing was damaged; find out why it was late.'
      - alert: PawlNotice
        expr: sum by (job, pawl_lock_group, notice) (increase(pawl_lock_notices_total[5m])) > 0
        labels: {severity: info}
        annotations:
          summary: '{{ or $labels.pawl_lock_group "A lock" }}: {{ $labels.notice }}. The log has a line that names the lock.'
