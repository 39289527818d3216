# Prometheus alerts for mingle agents. docs/operating/monitoring.md explains how to use them.
#
# The label `instance` identifies an agent. If an agent only answers on its loopback, the local
# scraper must set this label. All other labels of the target, such as job and cluster, distinguish
# clusters, so rules that compare agents aggregate `without (instance)`. The thresholds are for the
# profile `lan`.
groups:
  - name: mingle
    rules:
      # Agents with the same view have the same fingerprint. Fingerprints differ for seconds after
      # each change, and permanently if members change faster than agents are scraped. Only missing
      # members show that the cluster is split. Detecting and spreading a death takes up to 96 s in
      # a cluster of 10,000 under `lan`; five minutes leave a margin. A resting agent differs on
      # purpose.
      - alert: MingleSplitBrain
        expr: |
          max without (instance) (mingle_view_fingerprint unless mingle_resting == 1)
          != min without (instance) (mingle_view_fingerprint unless mingle_resting == 1)
          and max without (instance) (mingle_missing_failed + mingle_missing_seeds) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Agents do not see the same live members.
          description: >-
            The agents have had different views for five minutes, and some members are missing. Compare the output of
            "mingle members" on two agents. If each sees the other as dead, run "mingle join" on one of them, which reports why
            they cannot reach each other. Look for a firewall or a route that blocks TCP and UDP, and for different keys or labels.
          runbook_url: docs/operating/troubleshooting/members.md#agents-see-different-members

      # An agent that has seeds but sees only itself is useless. It tries its seeds at least every
      # 30 s (`wan`), so ten attempts have failed after five minutes.
      - alert: MingleAlone
        expr: |
          sum without (state) (mingle_members{state=~"alive|suspect"}) == 1
          and mingle_missing_seeds > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} sees no other member."
          description: >-
            None of this agent's seeds responds. On its machine, run "mingle join" with the address of a seed. The output has the
            reason, which is usually a wrong address, a firewall, or a different key or label.
          runbook_url: docs/operating/troubleshooting/joining.md#a-join-fails

      # Agents report their fingerprint in acks, so this includes members that are not scraped. A
      # report is as old as the last probe of that member. Under `lan` it takes 15 minutes to probe
      # 900 members; larger clusters need a longer time here.
      - alert: MingleViewsDiffer
        expr: mingle_view_told - mingle_view_agreeing > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} and live members have different views (members: {{ $value }})."
          description: >-
            Agents exchange their views as soon as they differ, so something prevents that. Compare the output of "mingle info"
            and "mingle members" on several agents. Look for two nodes with the same name, and for blocked streams (TCP).
          runbook_url: docs/operating/troubleshooting/members.md#agents-see-different-members

      # A machine that reboots is back within 15 minutes. One that does not return counts as missing
      # until it is marked as left, or until `reap_time` has passed. A busy fleet always has some dead
      # ephemeral members, and agents before 0.5 lack their metric.
      - alert: MingleMemberMissing
        expr: max without (instance) ((mingle_missing_failed - mingle_missing_ephemeral) or mingle_missing_failed) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Members have failed and are not back (members: {{ $value }})."
          description: >-
            "mingle members --state dead" lists them, and "mingle why NAME" explains each failure. Restart them, or run
            "mingle force-leave NAME" for those that will not come back.
          runbook_url: docs/operating/troubleshooting/members.md#why-is-this-member-dead

      # As above, but less urgent, because seeds are only needed when an agent starts.
      - alert: MingleSeedMissing
        expr: max without (instance) (mingle_missing_seeds) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Configured seeds have no live member at their address (seeds: {{ $value }})."
          description: >-
            An agent that starts may not find the cluster. Run "mingle join" with the address of the seed to see the reason. Start
            the agent there, or correct "retry_join" and run "mingle reload".
          runbook_url: docs/operating/troubleshooting/joining.md#a-join-fails

      # A single crash or network failure causes one burst of changes. Members that come back in
      # every five-minute window for 15 minutes are flapping.
      - alert: MingleFlapping
        expr: max without (instance, change) (increase(mingle_changes_total{change=~"recovered|returned"}[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: A member is repeatedly suspected or declared dead, and comes back.
          description: >-
            Find the member in the "membership" lines of any agent's log, or with "mingle monitor". "mingle why NAME" shows which
            agents accuse it, and why. If there is one accuser, check that agent. If there are many, check the CPU and the network
            of the member.
          runbook_url: docs/operating/troubleshooting/members.md#a-live-member-is-reported-dead

      # The same problem as seen by the accused member, so that the alert names it. A single
      # refutation only means a lost packet.
      - alert: MingleAccused
        expr: increase(mingle_refutations_total[5m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is repeatedly accused and has to refute it."
          description: >-
            It is alive, but its answers reach other members too late. On its machine, "mingle why" without a name shows which
            members accuse it. Check its CPU (see MingleLoopLate and MinglePaused), and look for packet loss in both directions.
          runbook_url: docs/operating/troubleshooting/members.md#a-live-member-is-reported-dead

      # The first rest ends after a minute without trouble, so a longer one means that the trouble
      # goes on.
      - alert: MingleResting
        expr: mingle_resting == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} kept failing, and stays out of the cluster."
          description: >-
            Other members see it as dead until its network has worked for a while. On its machine, "mingle why" without a name
            shows the reason and the progress. Look for packet loss in both directions, and for long pauses.
          runbook_url: docs/operating/flapping.md#what-to-do

      # A restart of a single instance takes less than this.
      - alert: MingleServiceCritical
        expr: mingle_service_offers{status="critical"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has services that fail their checks (services: {{ $value }})."
          description: >-
            They get no traffic. On its machine, "mingle services own" shows the output of the checks.
          runbook_url: docs/guides/checks.md#health-checks

      # Each agent sees all services, so the minimum ignores one whose view is wrong.
      - alert: MingleServiceDown
        expr: min without (instance) (mingle_services_down) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Services have no healthy instance (services: {{ $value }})."
          description: >-
            "mingle services" lists them, and "mingle why NAME" shows the output of their checks. If a machine is gone for
            good, "mingle force-leave" removes its instances.
          runbook_url: docs/guides/services.md#failures

      # The state ends by itself after five minutes, so a longer wait would never fire.
      - alert: MingleServicesCutOff
        expr: mingle_services_cut_off == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is cut off, and sends traffic to instances that may be dead."
          description: >-
            Most members have fallen silent for it. Check its network, and whether those machines still run.
          runbook_url: docs/guides/services.md#when-an-agent-is-cut-off

      # 0.25 s is half of the `probe_timeout` of `lan`, so answers that are processed this late can
      # miss it. If one deadline in ten is late, the cause is not temporary.
      - alert: MingleLoopLate
        expr: histogram_quantile(0.9, rate(mingle_loop_lag_seconds_bucket[5m])) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} processes its deadlines {{ $value | humanizeDuration }} late."
          description: >-
            The agent gets too little CPU time and will falsely accuse other members. Check the load of its machine, its CPU limits
            (cgroup quota), and swapping.
          runbook_url: docs/operating/troubleshooting/members.md#an-agent-is-slow-or-paused

      # A late wake-up is a pause longer than a probe interval. A migrated or suspended machine has
      # one of them. Three in ten minutes have a lasting cause.
      - alert: MinglePaused
        expr: increase(mingle_late_wakeups_total[10m]) > 2
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is repeatedly paused."
          description: >-
            Several times the process did not run for longer than a probe interval. Check whether its machine is suspended, paused
            by the hypervisor, swapping, throttled, or blocked by a slow disk.
          runbook_url: docs/operating/troubleshooting/members.md#an-agent-is-slow-or-paused

      # With a health score of s, this agent's probes take s + 1 times as long, so with an
      # average of 1 it detects failures half as fast. A single failed probe raises the
      # score only for seconds.
      - alert: MingleDoubtsItself
        expr: avg_over_time(mingle_health_score[5m]) >= 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has a health score of {{ $value | humanize }} on average."
          description: >-
            Its timers are late, or its probes fail and its helpers do not respond. If other agents are healthy, check its machine
            and its network; there, "mingle why" without a name shows when the score changed. If many agents are affected, check
            the network.
          runbook_url: docs/operating/troubleshooting/members.md#an-agent-is-slow-or-paused

      # A link counts as degraded after three consecutive answers on streams, or six through
      # helpers, which rules out chance. Ten minutes leave time for changes of a firewall.
      - alert: MingleLinksDegraded
        expr: mingle_members_degraded > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Packets between {{ $labels.instance }} and members get lost (members: {{ $value }})."
          description: >-
            These members are alive, but only answer on streams or through helpers. "mingle members" on the machine of this agent
            lists them. Allow UDP in both directions, and check the MTU.
          runbook_url: docs/operating/troubleshooting/members.md#packets-get-lost-on-a-link

      # An agent retries at least once a minute, so a problem of five minutes is not temporary. The
      # agent continues to work, but a restart would load outdated state.
      - alert: MingleStateFileFailing
        expr: mingle_state_file_failing == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot write its state file."
          description: >-
            "mingle info" on its machine shows the reason. Free disk space, or give the agent write access to the folder of --state.
            It then recovers by itself.
          runbook_url: docs/operating/troubleshooting/agent.md#the-agent-cant-write-its-files

      # This depends only on the settings. Five minutes leave time for a
      # restart with other settings.
      - alert: MingleInsecure
        expr: mingle_insecure == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Gossip of {{ $labels.instance }} is not encrypted and reachable from other machines."
          description: >-
            Anyone who can reach its port can read and change the membership. Give all agents the same key with --keyring-file and
            restart them, or bind to an address that only members can reach.
          runbook_url: docs/operating/troubleshooting/agent.md#gossip-is-not-encrypted

      # A port scan or a damaged packet is over soon. A node with another key or label keeps trying,
      # at least every 30 s.
      - alert: MingleRefusing
        expr: |
          sum without (reason) (increase(mingle_envelopes_refused_total[5m]))
          + sum without (reason) (increase(mingle_messages_refused_total[5m]))
          + increase(mingle_streams_encrypted_unexpectedly_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses packets or streams."
          description: >-
            Its log has "packets are refused" or "streams are refused" with the source and the reason. Give that node the same key
            and label, or block its access to the port.
          runbook_url: docs/operating/troubleshooting/joining.md#packets-or-streams-are-refused

      # These counters do not rise in normal operation, except briefly when the system refuses
      # packets to a host that has just disappeared.
      - alert: MingleDropping
        expr: |
          increase(mingle_datagrams_unsent_total[5m]) + increase(mingle_streams_delayed_total[5m])
          + increase(mingle_streams_over_budget_total[5m]) + increase(mingle_dials_refused_total[5m])
          + increase(mingle_accept_errors_total[5m]) + increase(mingle_relays_refused_total[5m])
          + increase(mingle_inquiries_refused_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} drops packets, streams or requests."
          description: >-
            See which counter rises in /metrics, or in the panel "Dropped" of the dashboard. "datagrams_unsent": a firewall or a
            missing route on its machine. "accept_errors": too few file descriptors. "streams_..." and "..._refused": more requests
            from peers than it can handle.
          runbook_url: docs/operating/troubleshooting/agent.md#packets-streams-or-requests-are-dropped

      # A node that has moved causes conflicts for some seconds. Two nodes with the same name cause
      # them permanently.
      - alert: MingleNameConflict
        expr: increase(mingle_conflicts_total[5m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} sees two nodes with the same name."
          description: >-
            Its log has "two nodes claim the same name" with the name and both addresses. Restart one of the two with another --name.
          runbook_url: docs/operating/troubleshooting/joining.md#two-nodes-have-the-same-name

      # An election takes less than a second. This rule and the next need all voters to be scraped.
      - alert: MingleCouncilWithoutMajority
        expr: max without (instance) (mingle_council_voters) > 0 and max without (instance) (mingle_council_leading) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The council has no majority, so it grants no locks."
          description: >-
            Holders lose their locks, and elections have no leaders. "mingle council status" shows the reason for each voter.
          runbook_url: docs/operating/troubleshooting/council.md#the-council-has-no-majority

      - alert: MingleVoterFailing
        expr: mingle_council_failing == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} should vote in the council, but can't."
          description: >-
            Its disk may be full, or its council file may be damaged, outdated or missing. "mingle info" on it shows the reason.
          runbook_url: docs/operating/troubleshooting/council.md#a-voter-does-not-vote

      # Five minutes are enough for a restart.
      - alert: MingleVoterMissing
        expr: max without (instance) (mingle_council_voters) > sum without (instance) (mingle_council_voting)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A voter of the council does not vote."
          description: >-
            The council survives fewer further failures. "mingle council status" shows the reason. Repair or replace the voter.
          runbook_url: docs/operating/troubleshooting/council.md#a-voter-does-not-vote

      # Each voter reports all jobs, and one that is cut off has old results.
      - alert: MingleJobOverdue
        expr: min without (instance) (mingle_job_overdue) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The job {{ $labels.name }} has not succeeded for a whole period."
          description: >-
            "mingle council status" shows its last run. Check its crontabs, or remove a retired job with "mingle council forget".
          runbook_url: docs/operating/troubleshooting/council.md#a-job-does-not-succeed

      - alert: MingleJobFailing
        expr: min without (instance) (mingle_job_last_run_failed) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The last run of the job {{ $labels.name }} has failed."
          description: >-
            No other caller has made up for it. "mingle council status" names the member on which it ran.
          runbook_url: docs/operating/troubleshooting/council.md#a-job-does-not-succeed

# All members have the same entries, so one alert for each store is enough.
      - alert: MingleStoreNearlyFull
        expr: max without (instance) (mingle_replica_bytes / mingle_replica_limit_bytes) > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A store is more than 90 % full."
          description: >-
            Writes fail at the limit. Remove entries with "mingle kv rm", or raise --store-size on all agents.
          runbook_url: docs/operating/troubleshooting/store.md#a-store-is-full

      # Another agent may remove entries at any moment, so only a lasting state needs an operator.
      - alert: MingleReplicaBehind
        expr: mingle_replica_behind == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} serves old data of a store."
          description: >-
            Other agents have far more data than its limit allows. Give all agents the same --store-size, or remove entries on another agent.
          runbook_url: docs/operating/troubleshooting/store.md#an-agent-is-behind

      # An agent retries every second, so a problem of five minutes is not temporary.
      - alert: MingleReplicaFileFailing
        expr: mingle_replica_file_failing == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot save a store or kept messages."
          description: >-
            It confirms no writes meanwhile. "mingle info" on its machine shows the reason. Free disk space, or give the agent write
            access to the folder of --state.
          runbook_url: docs/operating/troubleshooting/store.md#the-file-of-a-store-fails

      # These limits are far above the needs of a cluster, so a single refusal is enough. The window
      # of 15 minutes keeps the alert active between refusals.
      - alert: MingleBoundReached
        expr: |
          increase(mingle_members_refused_total[15m]) + increase(mingle_tombstones_dropped_total[15m])
          + increase(mingle_reaped_early_total[15m]) + increase(mingle_seeds_refused_total[15m]) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The member table of {{ $labels.instance }} has reached a limit."
          description: >-
            Either a node sends made-up members, or the cluster has outgrown the limits on members, dead members, tombstones or
            seeds. Look for unknown names in "mingle members", and block the node that sends them.
          runbook_url: docs/operating/troubleshooting/agent.md#a-limit-is-reached

      # The kinds in this list have rules of their own above. Each other one, also of a later version,
      # is reported after the time that a restart or a renewal may take.
      - alert: MingleProblem
        expr: |
          mingle_findings{kind!~"council_without_majority|cut_off|job_.*|limit_reached|member_dead|name_conflict|no_spare_voter|not_joined|open_port|overloaded|peer_refused|resting|seed_missing|service_.*|store_behind|store_nearly_full|udp_blocked|voter_.*"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has the problem {{ $labels.kind }}."
          description: >-
            "mingle doctor" on any machine shows the cause and the remedy.
          runbook_url: docs/operating/doctor.md#find-the-fault

  # A key is safe for 2^32 messages of all agents together (SECURITY.md). The agents' counters
  # restart at zero with each agent, so a recording rule stores the increase of every hour for each
  # key. Keep the data for at least as long as you use a key (--storage.tsdb.retention.time); the
  # alerts look back 90 days. They ignore keys that are no longer used.
  - name: mingle-key
    interval: 1h
    rules:
      # Agents of version 0.1 only have the second name.
      - record: key:mingle_messages_sealed:increase1h
        expr: |
          sum without (instance) (
            increase(mingle_messages_sealed_total[1h]) or increase(mingle_messages_sealed_under_key[1h])
          )

      # Half of the budget; the agent's log warns at the same point. A hundred nodes that each send
      # 20 packets a second reach it after 12 days, and have 12 days left.
      - alert: MingleKeyHalfUsed
        expr: |
          sum_over_time(key:mingle_messages_sealed:increase1h[90d]) > 2 ^ 31
          and key:mingle_messages_sealed:increase1h
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} messages were encrypted with key {{ $labels.key }}; the limit is 4.29G."
          description: >-
            Change the key of the cluster with "mingle keys rotate". At the
            current rate, the time left is as long as the time since the last change.
          runbook_url: docs/operating/troubleshooting/agent.md#a-key-is-nearly-used-up

      # Three quarters of the budget: the same hundred nodes have six days left.
      - alert: MingleKeyNearlyUsedUp
        expr: |
          sum_over_time(key:mingle_messages_sealed:increase1h[90d]) > 3 * 2 ^ 30
          and key:mingle_messages_sealed:increase1h
        for: 1h
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanize }} messages were encrypted with key {{ $labels.key }}; the limit is 4.29G."
          description: >-
            After 2^32 messages a nonce may repeat, which breaks the encryption of two messages and the authentication of all.
            Change the key now, with "mingle keys rotate".
          runbook_url: docs/operating/troubleshooting/agent.md#a-key-is-nearly-used-up
