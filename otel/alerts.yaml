# Alert rules for Prometheus, which must scrape at least once a minute. docs/operations/monitoring.md says what to do about each.
#
# keep_firing_for keeps a missed scrape from ending an alert. Delete those lines for a Prometheus older than 2.42.
#
# The labels cluster and namespace keep environments apart, and may be missing. If another label separates yours, add it
# wherever the rules have namespace.
groups:
  # Over the metrics of package pawlotel.
  - name: pawl
    rules:
      - alert: PawlLockLost
        expr: |
          sum by (cluster, namespace, job, pawl_lock_group, pawl_lock_loss_reason) (
            increase(pawl_lock_losses_total{pawl_lock_loss_reason!="closing"}[5m]) > 0
            # increase needs two samples. It misses an event during a gap in the scrapes, as of a paused or restarted process.
            or (last_over_time(pawl_lock_losses_total{pawl_lock_loss_reason!="closing"}[5m]) > 0) != last_over_time(pawl_lock_losses_total[1h] offset 5m)
            # It also misses a counter that first appears above 0. That is a new event, unless Prometheus itself is new.
            # Each cluster may have a Prometheus of its own. A new namespace does not, so its first events count.
            or last_over_time(pawl_lock_losses_total{pawl_lock_loss_reason!="closing"}[5m]) > 0
              unless last_over_time(pawl_lock_losses_total[1h] offset 5m)
              unless on (cluster) (up unless on (cluster) up offset 7m)
          )
        labels: {severity: warning}
        annotations:
          summary: 'A lock of {{ or $labels.pawl_lock_group "no group" }} was lost ({{ $labels.pawl_lock_loss_reason }}): others may have worked at the same time. The log line "pawl: lock lost" names it.'
      - alert: PawlWaiterStuck
        # Candidates wait without a limit, and the callers of a Once for as long as its function runs.
        expr: |
          max by (cluster, namespace, job, pawl_lock_group, pawl_lock_mode) (pawl_lock_waiter_age_seconds{pawl_lock_mode!~"leader|once"}) > 60
            or max by (cluster, namespace, job, pawl_lock_group, pawl_lock_mode) (pawl_lock_waiter_age_seconds{pawl_lock_mode="once"}) > 3600
        for: 1m
        keep_firing_for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'A caller has waited for a lock of {{ or $labels.pawl_lock_group "no group" }} for {{ humanizeDuration $value }}. "pawl top" lists the locks and their holders.'
      - alert: PawlLockBlocked
        # Raise the limit for a group whose locks are meant to be held for longer.
        expr: |
          max by (cluster, namespace, job, pawl_lock_group, pawl_lock_mode) (pawl_lock_blocked_age_seconds{pawl_lock_mode!~"once|permits"}) > 120
            or max by (cluster, namespace, job, pawl_lock_group, pawl_lock_mode) (pawl_lock_blocked_age_seconds{pawl_lock_mode="once"}) > 3600
            or (
              # One long hold does not block a semaphore whose other permits change hands.
              max by (cluster, namespace, job, pawl_lock_group, pawl_lock_mode) (pawl_lock_blocked_age_seconds{pawl_lock_mode="permits"}) > 120
                unless sum by (cluster, namespace, job, pawl_lock_group, pawl_lock_mode) (rate(pawl_lock_acquire_duration_seconds_count{pawl_lock_outcome="acquired"}[5m])) > 0
            )
        keep_firing_for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'One holder of a lock of {{ or $labels.pawl_lock_group "no group" }} has turned callers away for {{ humanizeDuration $value }}: it may hang, or have leaked its lease. "pawl top" lists the locks and their holders.'
      - alert: PawlJobRunsLong
        # This needs no history. Raise the limit for a group whose jobs take longer.
        expr: max by (cluster, namespace, job, pawl_lock_group) (pawl_job_run_age_seconds) > 6 * 3600
        keep_firing_for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'A scheduled job of {{ or $labels.pawl_lock_group "no group" }} has been running for {{ humanizeDuration $value }}. "pawl top" lists the locks and their holders.'
      - alert: PawlBackendUnavailable
        # Calls must fail in windows that lie 15 s apart, which a restart of up to 15 s cannot cause. To tolerate longer
        # restarts, raise the offsets that separate the windows.
        expr: |
          (
            # An outage: over 30 % of the calls of the last two minutes failed. A new or reset counter counts in full.
            # With a scrape a minute, the samples span only 60 s, of which a restart takes 25 %.
            sum by (cluster, namespace, job) (
              increase(pawl_lock_backend_failures_total{pawl_lock_request="lock"}[2m]) > 0
              or pawl_lock_backend_failures_total{pawl_lock_request="lock"}
                unless pawl_lock_backend_failures_total >= last_over_time(pawl_lock_backend_failures_total[1h] offset 1m)
            ) / sum by (cluster, namespace, job) (increase(pawl_lock_acquire_duration_seconds_count[2m]) or 0 * pawl_lock_acquire_duration_seconds_count) > 0.3
            # A call also failed in the ten minutes before them, perhaps in a process that has since exited.
            and on (cluster, namespace, job) (
              last_over_time(pawl_lock_backend_failures_total{pawl_lock_request="lock"}[10m] offset 2m15s) > 0
              unless last_over_time(pawl_lock_backend_failures_total[10m] offset 2m15s) == last_over_time(pawl_lock_backend_failures_total[1h] offset 12m15s)
            )
          ) or (
            # A partial failure: over 1 % of the calls failed in each of three windows.
            sum by (cluster, namespace, job) (rate(pawl_lock_backend_failures_total{pawl_lock_request="lock"}[3m]))
              / sum by (cluster, namespace, job) (rate(pawl_lock_acquire_duration_seconds_count[3m])) > 0.01
            and sum by (cluster, namespace, job) (rate(pawl_lock_backend_failures_total{pawl_lock_request="lock"}[3m] offset 3m15s))
              / sum by (cluster, namespace, job) (rate(pawl_lock_acquire_duration_seconds_count[3m] offset 3m15s)) > 0.01
            and sum by (cluster, namespace, job) (rate(pawl_lock_backend_failures_total{pawl_lock_request="lock"}[3m] offset 6m30s))
              / sum by (cluster, namespace, job) (rate(pawl_lock_acquire_duration_seconds_count[3m] offset 6m30s)) > 0.01
          ) or (
            # Once the alert fires, a longer window and a lower threshold keep it from flapping.
            sum by (cluster, namespace, job) (rate(pawl_lock_backend_failures_total{pawl_lock_request="lock"}[8m]))
              / sum by (cluster, namespace, job) (rate(pawl_lock_acquire_duration_seconds_count[8m])) > 0.005
            and on (cluster, namespace, job) ALERTS{alertname="PawlBackendUnavailable", alertstate="firing"}
          )
        labels: {severity: critical}
        annotations:
          summary: 'Calls for locks in {{ $labels.job }} have failed repeatedly in the last minutes: the backend was down or too slow, or refused them.'
      - alert: PawlRenewalsFail
        expr: |
          (
            # Over 5 % of the renewals failed in each of two windows, which lie 15 s apart as above.
            sum by (cluster, namespace, job) (rate(pawl_lock_backend_failures_total{pawl_lock_request="renew"}[2m]))
              / sum by (cluster, namespace, job) (rate(pawl_lock_renew_duration_seconds_count[2m])) > 0.05
            and sum by (cluster, namespace, job) (rate(pawl_lock_backend_failures_total{pawl_lock_request="renew"}[2m] offset 2m15s))
              / sum by (cluster, namespace, job) (rate(pawl_lock_renew_duration_seconds_count[2m] offset 2m15s)) > 0.05
          ) or (
            # Renewals failed, and a lease expired. With a short TTL, an outage leaves nothing to renew in a second window.
            group by (cluster, namespace, job) (
              last_over_time(pawl_lock_backend_failures_total{pawl_lock_request="renew"}[5m]) > 0
              unless last_over_time(pawl_lock_backend_failures_total[5m]) == last_over_time(pawl_lock_backend_failures_total[1h] offset 5m)
            )
            and on (cluster, namespace, job) ALERTS{alertname="PawlLockLost", pawl_lock_loss_reason="expired"}
          ) or (
            # Once the alert fires, a longer window and a lower threshold keep it from flapping.
            sum by (cluster, namespace, job) (rate(pawl_lock_backend_failures_total{pawl_lock_request="renew"}[5m]))
              / sum by (cluster, namespace, job) (rate(pawl_lock_renew_duration_seconds_count[5m])) > 0.01
            and on (cluster, namespace, job) ALERTS{alertname="PawlRenewalsFail", alertstate="firing"}
          )
        labels: {severity: warning}
        annotations:
          summary: 'Renewals in {{ $labels.job }} have failed in the last minutes. A lease is lost after a TTL without a renewal, and PawlLockLost says whether one was.'
      - alert: PawlOutcomeUnknown
        # PawlLockLost explains the three terms.
        expr: |
          sum by (cluster, namespace, job, pawl_lock_request) (
            increase(pawl_lock_unknowns_total[5m]) > 0
            or (last_over_time(pawl_lock_unknowns_total[5m]) > 0) != last_over_time(pawl_lock_unknowns_total[1h] offset 5m)
            or last_over_time(pawl_lock_unknowns_total[5m]) > 0
              unless last_over_time(pawl_lock_unknowns_total[1h] offset 5m)
              unless on (cluster) (up unless on (cluster) up offset 7m)
          )
        labels: {severity: info}
        annotations:
          summary: 'The backend did not confirm a request to {{ $labels.pawl_lock_request }}: the name may stay held until the TTL is over.'
      - alert: PawlLateWriteRefused
        # PawlLockLost explains the three terms.
        expr: |
          sum by (cluster, namespace, job, pawl_lock_group) (
            increase(pawl_fence_rejections_total[5m]) > 0
            or (last_over_time(pawl_fence_rejections_total[5m]) > 0) != last_over_time(pawl_fence_rejections_total[1h] offset 5m)
            or last_over_time(pawl_fence_rejections_total[5m]) > 0
              unless last_over_time(pawl_fence_rejections_total[1h] offset 5m)
              unless on (cluster) (up unless on (cluster) up offset 7m)
          )
        labels: {severity: info}
        annotations:
          summary: 'A write under a lock of {{ or $labels.pawl_lock_group "no group" }} was refused, because its lease was lost or its fencing token was stale.'
      - alert: PawlNotice
        # PawlLockLost explains the three terms.
        expr: |
          sum by (cluster, namespace, job, pawl_lock_group, pawl_lock_notice) (
            increase(pawl_lock_notices_total[5m]) > 0
            or (last_over_time(pawl_lock_notices_total[5m]) > 0) != last_over_time(pawl_lock_notices_total[1h] offset 5m)
            or last_over_time(pawl_lock_notices_total[5m]) > 0
              unless last_over_time(pawl_lock_notices_total[1h] offset 5m)
              unless on (cluster) (up unless on (cluster) up offset 7m)
          )
        labels: {severity: info}
        annotations:
          summary: '{{ or $labels.pawl_lock_group "A lock" }}: {{ $labels.pawl_lock_notice }}. The log has a line that names the lock.'
  # Over /metrics of pawl serve or package admin. Several pages may watch one backend.
  - name: pawl-serve
    rules:
      - alert: PawlBackendDown
        expr: max by (cluster, namespace, store) (pawl_store_up) == 0
        for: 1m
        keep_firing_for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'The web UI cannot read the backend {{ $labels.store }}, and shows why. Locks and jobs on it probably fail too.'
      - alert: PawlLockStuck
        expr: max by (cluster, namespace, store) (pawl_store_stuck) > 0
        for: 2m
        keep_firing_for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'A lock in {{ $labels.store }} does not change hands, although callers want it. The web UI and "pawl top" show its holder.'
      - alert: PawlJobFailing
        # A job has no such gauge during an outage. The second term keeps its alert from ending then, and firing again later.
        expr: |
          max by (cluster, namespace, store, name) (pawl_job_failing) == 1
          or max by (cluster, namespace, store, name) (ALERTS{alertname="PawlJobFailing", alertstate="firing"})
            and on (cluster, namespace, store) ALERTS{alertname="PawlBackendDown"}
        for: 1m
        keep_firing_for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The latest tick of the job {{ $labels.name }} has failed, or its runs keep being interrupted. "pawl job -- ''{{ reReplaceAll "''" "''\\''''" $labels.name }}''" shows why.'
      - alert: PawlJobOverdue
        # PawlJobFailing explains the second term.
        expr: |
          max by (cluster, namespace, store, name) (pawl_job_overdue) == 1
          or max by (cluster, namespace, store, name) (ALERTS{alertname="PawlJobOverdue", alertstate="firing"})
            and on (cluster, namespace, store) ALERTS{alertname="PawlBackendDown"}
        for: 1m
        keep_firing_for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The job {{ $labels.name }} is behind its plan: no node runs it, its lock is held, or a run does not end.'
      - alert: PawlJobPaused
        # A paused job is neither failing nor overdue, so nothing else reports a pause that was forgotten.
        # With last_over_time, a missed scrape does not start the hour again. PawlJobFailing explains the second term.
        expr: |
          max by (cluster, namespace, store, name) (last_over_time(pawl_job_paused[5m])) == 1
          or max by (cluster, namespace, store, name) (ALERTS{alertname="PawlJobPaused", alertstate="firing"})
            and on (cluster, namespace, store) ALERTS{alertname="PawlBackendDown"}
        for: 1h
        labels: {severity: info}
        annotations:
          summary: 'The job {{ $labels.name }} is paused, and skips its ticks. "pawl job -- ''{{ reReplaceAll "''" "''\\''''" $labels.name }}''" shows who paused it, and why.'
      - alert: PawlJobsUnread
        expr: min by (cluster, namespace, store) (pawl_store_jobs_unread) == 1
        for: 5m
        keep_firing_for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'Some jobs in {{ $labels.store }} cannot be read, so their alerts cannot fire. "pawl jobs" shows why.'
