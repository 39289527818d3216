# Prometheus alerts for mingle agents. docs/operating/monitoring.md explains how to use them.
#
# The label `instance` identifies an agent. If an agent only answers on its loopback, the local
# scraper must set this label. All other labels of the target, such as job and cluster, distinguish
# clusters, so rules that compare agents aggregate `without (instance)`. The thresholds are for the
# profile `lan`. Targets must not have the labels `member`, `service` or `check`, which metrics use.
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
          summary: "Agents disagree about which members are alive."
          description: >-
            Member lists have differed for five minutes, and some members are missing. Compare "mingle members" on two
            agents. If each lists the other as dead, run "mingle join" on either agent to see why they cannot connect.
            Check for firewalls or routes that block TCP and UDP, and for mismatched encryption keys or cluster labels.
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
          summary: "{{ $labels.instance }} cannot reach any other member."
          description: >-
            None of this agent's seeds responds. Run "mingle join" with a seed's address on the affected machine to see
            why. The usual causes are a wrong address, a firewall, or a mismatched encryption key or cluster label.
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
          summary: "{{ $labels.instance }} has a different member list from other live members (members: {{ $value }})."
          description: >-
            Something is preventing the agents from synchronising their member lists. Compare "mingle info" and "mingle
            members" on several agents. Check for duplicate node names and blocked TCP connections.
          runbook_url: docs/operating/troubleshooting/members.md#agents-see-different-members

      # A machine that reboots is back within 15 minutes. One that does not return counts as missing
      # until it is marked as left, or until `reap_time` has passed. A busy fleet always has some dead
      # ephemeral members, and agents before 0.5 lack their metric.
      #
      # The first part raises one alert for each member. An isolated agent lists all others as dead,
      # so it only counts agents that see more than half as many members as the best connected one.
      # The second part raises one alert for members that no agent names, because of the limit on
      # series or because all agents are older than 0.6.
      - alert: MingleMemberMissing
        expr: |
          max without (instance) (
            mingle_member_down and ignoring (member) (
              2 * sum without (state) (mingle_members{state=~"alive|suspect"})
              > ignoring (instance) group_left ()
              max without (instance) (sum without (state) (mingle_members{state=~"alive|suspect"}))
            )
          )
          or (
            max without (instance) ((mingle_missing_failed - mingle_missing_ephemeral) or mingle_missing_failed) > 0
            unless max without (instance) ((mingle_missing_failed - mingle_missing_ephemeral) or mingle_missing_failed)
            <= count without (member) (count without (instance) (mingle_member_down))
          )
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.member `At least one member` }} is down."
          description: >-
            List the dead members with "mingle members --state dead", and run "mingle why NAME" to see why each failed.
            Restart the member, or run "mingle force-leave NAME" if it will not return.
          runbook_url: docs/operating/troubleshooting/members.md#why-is-this-member-dead

      # As above, but less urgent, because seeds are only needed when an agent starts.
      - alert: MingleSeedMissing
        expr: max without (instance) (mingle_missing_seeds) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "At least one seed address has no live member (seeds: {{ $value }})."
          description: >-
            New agents may be unable to find the cluster. Run "mingle join" with the seed's address to see the error.
            Start the agent at that address, or correct "retry_join" and run "mingle reload".
          runbook_url: docs/operating/troubleshooting/joining.md#a-join-fails

      # A single crash or network failure causes one burst of changes. Members that come back in
      # every five-minute window for 15 minutes are flapping.
      - alert: MingleFlapping
        expr: max without (instance, change) (increase(mingle_changes_total{change=~"recovered|returned"}[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A member is flapping between alive and suspect or dead."
          description: >-
            Identify the member with "mingle monitor", or from the "membership" lines in any agent's log. "mingle why
            NAME" shows which agents suspect the member. If only one agent does, check that agent. Otherwise, check the
            member's CPU load and network.
          runbook_url: docs/operating/troubleshooting/members.md#a-live-member-is-reported-dead

      # The same problem as seen by the accused member, so that the alert names it. A single
      # refutation only means a lost packet.
      - alert: MingleAccused
        expr: increase(mingle_refutations_total[5m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is repeatedly suspected of having failed."
          description: >-
            The agent is running, but its responses arrive too late. Run "mingle why" on the affected machine to see
            which members suspect it. Check the CPU load (see MingleLoopLate and MinglePaused), and test for packet loss
            in both directions.
          runbook_url: docs/operating/troubleshooting/members.md#a-live-member-is-reported-dead

      # The first rest ends after a minute without trouble, so a longer one means that the trouble
      # goes on.
      - alert: MingleResting
        expr: mingle_resting == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has withdrawn from the cluster because of flap damping."
          description: >-
            Other members list the agent as dead until its network is stable. Run "mingle why" on the affected machine
            to see the reason and the recovery progress. Check for long pauses, and for packet loss in both directions.
          runbook_url: docs/operating/flapping.md#what-to-do

      # A restart of a single instance takes less than this. Agents before 0.6 name no checks.
      - alert: MingleServiceCritical
        expr: |
          mingle_check_status{service!=""} == 2
          or (mingle_service_offers{status="critical"} > 0 unless ignoring (status) mingle_services_down_unnamed)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.service `A service` }} is failing its health check on {{ or $labels.member $labels.instance }}."
          description: >-
            The instance receives no traffic. Run "mingle services own" on the affected machine to see the output of
            {{ or $labels.check `the check` }}.
          runbook_url: docs/guides/checks.md#health-checks

      # The first part raises one alert for each service. Each agent sees all services, so half of them
      # must agree, which ignores an agent whose view is wrong. An agent that has reached its limit on
      # series cannot contradict a name, and counts as agreeing. The second part raises one alert for
      # services that no agent names, because of that limit or because all agents are older than 0.6.
      - alert: MingleServiceDown
        expr: |
          (
            sum without (instance) (
              mingle_service_down * ignoring (service) group_left () (mingle_services_down_unnamed == bool 0)
            )
            + ignoring (service) group_left () sum without (instance) (mingle_services_down_unnamed > bool 0)
          ) / ignoring (service) group_left () count without (instance) (mingle_services_down_unnamed) >= 0.5
          or (
            min without (instance) (mingle_services_down) > 0
            unless min without (instance) (mingle_services_down)
            <= count without (service) (count without (instance) (mingle_service_down))
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.service `At least one service` }} has no healthy instance."
          description: >-
            List the services with "mingle services", and run "mingle why NAME" to see the health check output. If a
            machine will not return, remove its instances with "mingle force-leave".
          runbook_url: docs/guides/services.md#failures

      # The state ends by itself after five minutes, so a longer wait would never fire.
      - alert: MingleServicesCutOff
        expr: mingle_services_cut_off == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is isolated, and may send traffic to dead instances."
          description: >-
            The agent cannot reach other members, and is serving the last known instances. Check the agent's network,
            and whether the other machines are running.
          runbook_url: docs/guides/services.md#when-an-agent-is-cut-off

      # 0.25 s is half of the `probe_timeout` of `lan`, so answers that are processed this late can
      # miss it. If one deadline in ten is late, the cause is not temporary.
      - alert: MingleLoopLate
        expr: histogram_quantile(0.9, rate(mingle_loop_lag_seconds_bucket[5m])) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is running its timers {{ $value | humanizeDuration }} late."
          description: >-
            The agent is short of CPU time, and may suspect healthy members. Check the machine's load, CPU limit (cgroup
            quota) and swap usage.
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
            The process has stalled several times for longer than a probe interval. Check whether the machine is being
            suspended, paused by the hypervisor or throttled. Also check for swapping and slow disks.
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
          summary: "{{ $labels.instance }} has an average health score of {{ $value | humanize }} (0 is healthy)."
          description: >-
            The agent's timers are late, or its direct and indirect probes receive no response. Run "mingle why" on the
            affected machine to see when the score changed. If only this agent is affected, check its load and
            connectivity. If many are affected, check the network.
          runbook_url: docs/operating/troubleshooting/members.md#an-agent-is-slow-or-paused

      # A link counts as degraded after three consecutive answers on streams, or six through
      # helpers, which rules out chance. Ten minutes leave time for changes of a firewall.
      - alert: MingleLinksDegraded
        expr: mingle_members_degraded > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot reach some members directly over UDP (members: {{ $value }})."
          description: >-
            These members are alive, but respond only over TCP or to indirect probes. Run "mingle members" on the
            affected machine to identify them. Allow UDP in both directions, and check the MTU.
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
            Run "mingle info" on the affected machine to see why. Free disk space, or make the --state directory
            writable. The agent then recovers automatically.
          runbook_url: docs/operating/troubleshooting/agent.md#the-agent-cant-write-its-files

      # This depends only on the settings. Five minutes leave time for a
      # restart with other settings.
      - alert: MingleInsecure
        expr: mingle_insecure == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} exposes unencrypted gossip to other machines."
          description: >-
            Anyone who can reach the gossip port can read and change the membership. Restart all agents with the same
            key in --keyring-file, or bind to an address that only members can reach.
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
          summary: "{{ $labels.instance }} is rejecting packets or streams."
          description: >-
            Search the agent's log for "packets are refused" or "streams are refused" to find the sender and the reason.
            Give the sender the cluster's encryption key and label, or block its access to the gossip port.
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
          summary: "{{ $labels.instance }} is dropping packets, streams or requests."
          description: >-
            Find the rising counter in /metrics or the dashboard's "Dropped" panel. "datagrams_unsent" indicates a local
            firewall or a missing route. "accept_errors" indicates too few file descriptors. "streams_..." and
            "..._refused" mean that peers send more than the agent can handle.
          runbook_url: docs/operating/troubleshooting/agent.md#packets-streams-or-requests-are-dropped

      # A node that has moved causes conflicts for some seconds. Two nodes with the same name cause
      # them permanently.
      - alert: MingleNameConflict
        expr: increase(mingle_conflicts_total[5m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has detected two nodes with the same name."
          description: >-
            Search the agent's log for "two nodes claim the same name" to find the name and both addresses. Restart
            either node with a unique --name.
          runbook_url: docs/operating/troubleshooting/joining.md#two-nodes-have-the-same-name

      # An election takes less than a second. This rule and the next need all voters to be scraped.
      - alert: MingleCouncilWithoutMajority
        expr: max without (instance) (mingle_council_voters) > 0 and max without (instance) (mingle_council_leading) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The council (Raft group) has lost quorum and cannot grant locks."
          description: >-
            Lock holders lose their locks, and elections have no leader. Run "mingle council status" to see which voters
            are unavailable and why.
          runbook_url: docs/operating/troubleshooting/council.md#the-council-has-no-majority

      - alert: MingleVoterFailing
        expr: mingle_council_failing == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is a council voter but cannot vote."
          description: >-
            The disk may be full, or council.redb may be corrupt, stale or missing. Run "mingle info" on the affected
            machine to see the cause.
          runbook_url: docs/operating/troubleshooting/council.md#a-voter-does-not-vote

      # Five minutes are enough for a restart.
      - alert: MingleVoterMissing
        expr: max without (instance) (mingle_council_voters) > sum without (instance) (mingle_council_voting)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A council voter is unavailable."
          description: >-
            The council now tolerates fewer failures before losing quorum. Run "mingle council status" to see the cause,
            then repair or replace the voter.
          runbook_url: docs/operating/troubleshooting/council.md#a-voter-does-not-vote

      # Each voter reports all jobs, and one that is cut off has old results.
      - alert: MingleJobOverdue
        expr: min without (instance) (mingle_job_overdue) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Job {{ $labels.name }} has not succeeded for a whole period."
          description: >-
            Run "mingle council status" to see the last run, and check the job's crontab entries. Remove a retired job
            with "mingle council forget".
          runbook_url: docs/operating/troubleshooting/council.md#a-job-does-not-succeed

      - alert: MingleJobFailing
        expr: min without (instance) (mingle_job_last_run_failed) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The last run of job {{ $labels.name }} failed."
          description: >-
            No machine has run the job successfully since. Run "mingle council status" to see where the job failed.
          runbook_url: docs/operating/troubleshooting/council.md#a-job-does-not-succeed

      # Each agent names its own checks. Every agent also has a finding about the checks of all members,
      # which reveals a member that is not scraped, or is older than 0.6.
      - alert: MingleNodeCheckCritical
        expr: |
          mingle_check_status{service=""} == 2
          or (
            max without (instance, kind) (mingle_findings{kind="node_check_critical"}) > 0
            unless count without (instance, member, check) (mingle_check_status{service=""} == 2)
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.member `A member` }} is failing {{ or $labels.check `a node check` }}."
          description: >-
            The member's services receive no traffic. Run "mingle doctor" to see the member and the check.
          runbook_url: docs/guides/consul.md#node-checks-and-maintenance-mode

      # All members have the same entries, so one alert for each store is enough.
      - alert: MingleStoreNearlyFull
        expr: max without (instance) (mingle_replica_bytes / mingle_replica_limit_bytes) > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A key-value store is more than 90 % full."
          description: >-
            Writes will fail when the store is full. Run "mingle doctor" to see the largest prefix and writer. Delete
            entries with "mingle kv rm", or raise --store-size on all agents.
          runbook_url: docs/operating/troubleshooting/store.md#a-store-is-full

      # Another agent may remove entries at any moment, so only a lasting state needs an operator.
      - alert: MingleReplicaBehind
        expr: mingle_replica_behind == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is serving stale data from a key-value store."
          description: >-
            Other agents hold far more data than this agent's limit allows. Use the same --store-size on all agents, or
            delete entries through another agent.
          runbook_url: docs/operating/troubleshooting/store.md#an-agent-is-behind

      # A large write over a slow link lags for seconds, and a first sync for a few minutes.
      - alert: MingleReplicaLagging
        expr: mingle_replica_lag_seconds > 60 unless mingle_replica_behind == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is not catching up with the writes of its peers."
          description: >-
            Reads on this agent may be incomplete or stale. Run "mingle info" on the affected machine to see the
            progress, and check the bandwidth and TCP connections to its peers.
          runbook_url: docs/operating/troubleshooting/store.md#sync-is-slow-or-stuck

      # An agent retries every second, so a problem of five minutes is not temporary.
      - alert: MingleReplicaFileFailing
        expr: mingle_replica_file_failing == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot save a key-value store or retained messages."
          description: >-
            The agent cannot confirm writes. Run "mingle info" on the affected machine to see why. Free disk space, or
            make the --state directory writable.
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
          summary: "{{ $labels.instance }} has reached a membership limit."
          description: >-
            Either a node is announcing fake members, or the cluster has outgrown the limit on members, dead members,
            tombstones or seeds. If "mingle members" lists unfamiliar names, block their source.
          runbook_url: docs/operating/troubleshooting/agent.md#a-limit-is-reached

      # Every agent that knows the member reports it, so one alert is enough.
      - alert: MingleLoopbackAddress
        expr: max without (instance, kind) (mingle_findings{kind="loopback_address"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A member advertises a loopback address to other machines."
          description: >-
            Run "mingle doctor" on any machine to see the member, and restart its agent with --bind.
          runbook_url: docs/operating/troubleshooting/members.md#a-member-advertises-a-loopback-address

      # All agents share these limits, so one alert is enough.
      - alert: MingleLimitNear
        expr: max without (instance, kind) (mingle_findings{kind="limit_near"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The cluster is close to a limit that all members share."
          description: >-
            Run "mingle doctor" on any machine to see the limit and its largest user.
          runbook_url: docs/operating/troubleshooting/agent.md#a-shared-limit-is-near

      # The finding ends five minutes after the last drop, so a longer wait would miss a single flood.
      - alert: MingleEventsDropped
        expr: mingle_findings{kind="events_dropped"} > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has dropped events because a handler is too slow."
          description: >-
            Run "mingle doctor" on any machine to see the sender and the event name. Make that sender send less, or
            make the handler faster.
          runbook_url: docs/reference/events.md#event-floods

      # A repair is a single incident, which an operator must learn of even if its finding ends soon.
      - alert: MingleStoreRepaired
        expr: mingle_findings{kind="store_repaired"} > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has repaired a key-value store that differed from its peers."
          description: >-
            Run "mingle doctor" on any machine to see the store and what to check.
          runbook_url: docs/operating/troubleshooting/store.md#a-store-was-repaired

      # The kinds in this list have rules of their own above. Each other one, also of a later version,
      # is reported after the time that a restart or a renewal may take.
      - alert: MingleProblem
        expr: |
          mingle_findings{kind!~"council_without_majority|cut_off|events_dropped|job_.*|key_wearing_out|limit_near|limit_reached|loopback_address|member_dead|name_conflict|no_spare_voter|node_check_critical|not_joined|open_port|overloaded|peer_refused|resting|seed_missing|service_.*|store_behind|store_lagging|store_nearly_full|store_repaired|udp_blocked|voter_.*"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports a problem: {{ $labels.kind }}."
          description: >-
            Run "mingle doctor" on any machine to see the cause and the fix.
          runbook_url: docs/operating/doctor.md#find-the-fault

  # An AES-GCM key is safe for 2^32 messages of all members together (SECURITY.md), which can take
  # years. Two records of its use cover each other's gaps, and the alerts use the higher one. They
  # ignore keys that no longer wear out.
  - name: mingle-key
    interval: 1h
    rules:
      # Agents of version 0.1 only have the second name.
      - record: key:mingle_messages_sealed:increase1h
        expr: |
          sum without (instance) (
            increase(mingle_messages_sealed_total[1h]) or increase(mingle_messages_sealed_under_key[1h])
          )

      # The first record is a running total, which outlasts Prometheus's retention time and all agents.
      # It begins with the history that Prometheus has.
      - record: key:mingle_messages_sealed:total
        expr: |
          last_over_time(key:mingle_messages_sealed:total[90d]) + key:mingle_messages_sealed:increase1h
          or (sum_over_time(key:mingle_messages_sealed:increase1h[90d]) and key:mingle_messages_sealed:increase1h)

      # The second is the agents' own estimate, as in "mingle doctor". It includes the time before
      # Prometheus began to scrape, and the probes of members that are not scraped.
      - record: key:mingle_messages_sealed:estimate
        expr: max without (instance) (mingle_key_probe_messages) + sum without (instance) (mingle_key_other_messages)

      - record: key:mingle_messages_sealed:max
        expr: |
          (
            key:mingle_messages_sealed:estimate > key:mingle_messages_sealed:total
            or key:mingle_messages_sealed:total
          ) and key:mingle_messages_sealed:increase1h > 0

      # Half of the budget; "mingle doctor" warns at the same point. A hundred nodes that each send
      # 20 packets a second reach it after 12 days, and have 12 days left.
      - alert: MingleKeyHalfUsed
        expr: key:mingle_messages_sealed:max > 2 ^ 31
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} messages were encrypted with key {{ $labels.key }}; the limit is 4.29G."
          description: >-
            The encryption key has reached half of its safe usage limit. Rotate the key with "mingle keys rotate". At a
            constant message rate, the time remaining equals the time since the last rotation. Without Serf agents, you
            can also switch to XChaCha20-Poly1305 (--cipher), whose keys never wear out.
          runbook_url: docs/operating/troubleshooting/agent.md#a-key-is-nearly-used-up

      # Three quarters of the budget: the same hundred nodes have six days left.
      - alert: MingleKeyNearlyUsedUp
        expr: key:mingle_messages_sealed:max > 3 * 2 ^ 30
        for: 1h
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanize }} messages were encrypted with key {{ $labels.key }}; the limit is 4.29G."
          description: >-
            Rotate the key now with "mingle keys rotate". After 2^32 messages, a nonce may repeat. That would break the
            encryption of two messages and the authentication of all messages. Without Serf agents, you can then switch
            to XChaCha20-Poly1305 (--cipher), whose keys never wear out.
          runbook_url: docs/operating/troubleshooting/agent.md#a-key-is-nearly-used-up
