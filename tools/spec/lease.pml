/* A Spin model of the quorum device's lease. README.md explains how to read and check it.

   The protocol treats both nodes alike, so the model follows only one of them, "the node", in
   detail. "The peer" is the worst case that the same rules allow: it always requests the vote, and
   casts it for as long as the table names it, or until its lease from a lost table has expired.

   Time advances in ticks of 10 s, and any number of steps can occur between two ticks. Each age
   stops at the highest value that matters, so neither time nor the number of reports is bounded.
   LeaseCheck in model.py defines the macros that enable and bound the faults. */

#define LEASE 2           /* LEASE_MS. DEVICE_TIMEOUT_MS and sync_timeout are one tick each. */
#ifdef BUG_EARLY_EXPIRY
#define EXPIRY LEASE
#else
#define EXPIRY 3          /* VOTE_EXPIRY_MS */
#endif
#define NO_RING 0
#define NONE 0

/* Print a goal when the search first reaches it. A check fails if it misses one of its goals. */
#define REACH(goal, condition) \
  if :: condition -> c_code { { static int seen; if (!seen++) puts("REACHED " #goal); } } :: else fi

mtype = { lent, recalled, refused, node, peer };

typedef Ballot { byte ring, last_full_ring, returned; bool is_casting }
/* The voter, and the response to the node. `age` is used only while `ring` is NO_RING. */
typedef Votes { mtype voter, state; byte ring, returned, age }

/* The table. Report number 0 means that there is no report. */
Votes votes;
Ballot reported;
byte reported_number, report_age = EXPIRY, table_age = EXPIRY;

/* A delayed report, an old copy of the status, and a decision that is not written yet. */
Ballot delayed;
Votes stale, decision;
byte delayed_number, stale_number;
bool is_deciding;

/* The agent. The names follow the class Lease. */
Ballot ballot;
bool is_alive = true, is_pending, is_outvoted;
byte next_report = 1, awaited_report, lease_report;
byte awaited_age = LEASE, lease_report_age = LEASE, request_age = LEASE, lease_left;

/* Corosync and Pacemaker. `is_counted` means that Corosync counts a vote cast under a lease. */
byte ring = 1;
bool has_majority, is_counted, is_banned, has_services;
bool has_yielded;         /* The node has obeyed a recall, and has not had quorum since. */
byte peer_lease_left;     /* The rest of the peer's lease from a lost table. */
byte restarts, lost_tables;

/* Constants that are all zero, and variables that live for only one step. */
hidden Ballot no_ballot;
hidden Votes no_votes;
hidden byte response, gap;

#define needs_vote(b) (b.ring != b.last_full_ring)
#define is_peer_casting (votes.voter == peer || peer_lease_left > 0)
#define increase(age, limit) age = age + (age < limit)
#define decrease(left) left = left - (left > 0)

inline copy_ballot(to, from) {
  to.ring = from.ring; to.last_full_ring = from.last_full_ring;
  to.returned = from.returned; to.is_casting = from.is_casting
}

inline copy_votes(to, from) {
  to.voter = from.voter; to.state = from.state;
  to.ring = from.ring; to.returned = from.returned; to.age = from.age
}

/* Only the order of report numbers matters. Closing the gaps keeps the number of states finite. */
#define EACH_NUMBER(X) X(reported_number) X(delayed_number) X(stale_number) \
  X(awaited_report) X(lease_report) X(next_report)
#define DIFFERS(number) && number != gap
#define SHIFT(number) number = number - (number > gap);
inline renumber_reports() {
  gap = 1;
  do
  :: gap >= next_report -> break
  :: gap < next_report EACH_NUMBER(DIFFERS) -> EACH_NUMBER(SHIFT)
  :: else -> gap++
  od
}

/* ---- The arbiter: decision/quorum_device.py ---- */

inline drop_decision() { is_deciding = false; copy_votes(decision, no_votes) }

inline receive_report(number, content) {
  if
  :: number > reported_number ->
#ifndef BUG_READ_SET
     /* The voter's report is in the read set, so the conditional write will fail. */
     if :: votes.voter == node -> drop_decision() :: else fi;
#endif
     reported_number = number; copy_ballot(reported, content); report_age = 0
  :: else
  fi
}

inline respond(new_voter, new_state) {
  decision.voter = new_voter; decision.state = new_state;
  decision.ring = reported.ring; decision.returned = reported.returned
}

#ifdef BUG_NEW_RING
#define is_same_partition (reported.ring == votes.ring)
#else
#define is_same_partition (reported.last_full_ring < votes.ring && votes.ring <= reported.ring)
#endif
#define is_same_request (is_same_partition && reported.returned <= votes.returned)
#define is_unexpired (votes.voter == node && report_age < EXPIRY)
/* A dismissed voter is no longer a participant, so the arbiter does not answer its ballots. */
#define is_dismissed (votes.voter == node && votes.ring == NO_RING)
#define may_continue (is_unexpired && (reported.is_casting || is_same_request || is_dismissed))
#ifdef BUG_FORCE
#define may_be_free true
#else
#define may_be_free (!may_continue || (is_dismissed && votes.age >= EXPIRY))
#endif
#ifdef BUG_NEW_TABLE
#define is_new_table false
#else
#define is_new_table (table_age < EXPIRY)
#endif
#define is_requester (needs_vote(reported) && report_age < EXPIRY)

/* Any requester can get a free vote, and any vote can be recalled. That covers every policy,
   including forced requests. The peer's vote is free whenever the peer chooses to return it. */
inline decide() {
  if
  :: may_continue && is_requester -> respond(node, lent)
  :: RECALL && may_continue && is_requester -> respond(node, recalled)
  :: DISMISSAL && is_unexpired && !is_dismissed -> decision.voter = node; decision.state = recalled
  :: may_be_free && is_requester && (reported.is_casting || !is_new_table) -> respond(node, lent)
  :: may_be_free && (is_peer_casting || !is_new_table) ->
     if :: is_requester -> respond(peer, refused) :: else -> decision.voter = peer fi
  :: may_be_free
  fi;
  is_deciding = true
}

inline commit() {
  if
  :: votes.voter == node && decision.voter == peer ->
     REACH(expiry, report_age == EXPIRY);
     REACH(return, report_age < EXPIRY && reported.returned > votes.returned);
     REACH(rejoin, report_age < EXPIRY && reported.last_full_ring > votes.ring);
     REACH(recall, report_age < EXPIRY && has_yielded);
     REACH(dismissal, report_age < EXPIRY && is_dismissed)
  :: else
  fi;
  REACH(vote_in_new_table, is_new_table && decision.voter == node && is_counted);
  copy_votes(votes, decision); drop_decision()
}

/* ---- The agent: pacemaker/actions/qdevice.py ---- */

#ifdef BUG_RECALL
#define has_stopped_services is_banned
#else
#define has_stopped_services (is_banned && !has_services)
#endif

/* Lease.update and QuorumDevice._vote, for a status that acknowledges the report `acked`. */
inline update_lease(status, acked) {
  if
  :: acked >= awaited_report ->
     lease_report = awaited_report; lease_report_age = awaited_age; awaited_report = next_report
  :: else
  fi;
  if :: awaited_report == next_report -> awaited_age = 0 :: else fi;
  if
  :: ring != ballot.ring && has_majority ->
     ballot.last_full_ring = ring; ballot.returned = 0; lease_left = 0; is_pending = false
  :: ring != ballot.ring && !has_majority && !needs_vote(ballot) ->
     request_age = 0; is_pending = true
  :: else
  fi;
  ballot.ring = ring;

  response = (status.ring == ring && status.returned == ballot.returned -> status.state : NONE);
  if
  :: response != NONE && acked >= lease_report ->
     lease_left = (response == refused -> 0 : LEASE - lease_report_age)
  :: else
  fi;
  if
  :: (!has_majority && lease_report_age == LEASE && request_age == LEASE) ||
     (response == recalled && has_stopped_services) ->
     has_yielded = has_yielded || lease_report_age < LEASE || request_age < LEASE;
     ballot.returned++; request_age = 0; lease_left = 0;
#ifndef BUG_PENDING_RETURN
     is_pending = false;
#endif
#ifndef BUG_REUSED_BALLOT
     lease_report = next_report; awaited_report = next_report; awaited_age = 0;
#endif
  :: else
  fi;

  ballot.is_casting = lease_left > 0;
  is_pending = is_pending && !ballot.is_casting && response != refused;
  is_outvoted = RECALL && !is_pending && (response == refused || response == recalled);
  is_counted = (is_pending -> is_counted : ballot.is_casting);
  has_yielded = has_yielded && !ballot.is_casting
}

inline kill_agent() {
  restarts++; is_alive = false; is_pending = false; is_outvoted = false;
  copy_ballot(ballot, no_ballot);
  awaited_report = 0; lease_report = 0; lease_left = 0;
  awaited_age = LEASE; lease_report_age = LEASE; request_age = LEASE
}

/* ---- The environment and the properties ---- */

#define is_connected (ballot.ring != NO_RING)

inline advance_time() {
  increase(report_age, EXPIRY); increase(table_age, EXPIRY);
  increase(awaited_age, LEASE); increase(lease_report_age, LEASE); increase(request_age, LEASE);
  decrease(lease_left); decrease(peer_lease_left);
  if :: is_dismissed -> increase(votes.age, EXPIRY) :: else fi;
  if
  :: decision.voter == node && decision.ring == NO_RING -> increase(decision.age, EXPIRY)
  :: else
  fi;
  /* Corosync drops a vote that no agent has repeated during this tick. */
  is_counted = is_counted && ballot.is_casting && is_connected;
  is_pending = false
}

inline check() {
  assert(!(is_counted && is_peer_casting));
  assert(!(has_yielded && has_services));
  REACH(vote, is_counted);
  REACH(vote_of_dead_agent, is_counted && !is_alive && report_age == LEASE);
  REACH(vote_after_restart, restarts > 0 && lease_left > 0);
  REACH(recall_with_services, votes.state == recalled && is_banned && has_services)
}

active proctype world() {
  do
  :: atomic {
     ballot.returned <= RETURNS ->
     if
     /* The agent reads the current status or an old one. */
     :: d_step { is_alive -> update_lease(votes, reported_number) }
#if STALE
     :: d_step { is_alive -> update_lease(stale, stale_number) }
     :: d_step { copy_votes(stale, votes); stale_number = reported_number }
#endif
     /* A report arrives, is lost or is delayed. A delayed report can arrive more than once. */
     :: d_step { is_alive -> receive_report(next_report, ballot); next_report++ }
     :: is_alive -> next_report++
#if LATE
     :: is_alive -> copy_ballot(delayed, ballot); delayed_number = next_report; next_report++
     :: d_step { receive_report(delayed_number, delayed) }
#endif
     /* Of several concurrent decisions, the version check lets only one commit. */
     :: !is_deciding && (may_be_free || is_requester || (DISMISSAL && !is_dismissed)) ->
        decide();
#if STALL
     :: is_deciding ->
#endif
        d_step { commit() }
     /* The agent withdraws an expired lease on time, unless it dies at the last moment. */
     :: d_step { advance_time() };
        if
        :: d_step { is_connected -> update_lease(no_votes, 0) }
        :: d_step { is_connected && restarts < RESTARTS -> kill_agent() }
        :: !is_connected
        fi
     :: d_step { is_alive && restarts < RESTARTS -> kill_agent() }
     :: !is_alive ->
        is_alive = true;
#ifndef BUG_EMPTY_BALLOT
        ballot.is_casting = true
#endif
     /* In a new membership, the node is alone or with its peer. */
     :: ring < RINGS -> ring++; has_majority = false
     :: ring < RINGS -> ring++; has_majority = true; is_counted = false; has_yielded = false
#if RECALL
     /* The agent writes the node attribute, and Pacemaker starts or stops the services. */
     :: is_alive -> is_banned = is_outvoted
     :: !is_banned && (is_counted || has_majority) -> has_services = true
     :: is_banned -> has_services = false
#endif
     /* An empty table replaces the table. */
     :: d_step {
        lost_tables < LOST_TABLES ->
        lost_tables++; table_age = 0;
        peer_lease_left = (votes.voter == peer -> LEASE + 1 : peer_lease_left);
        copy_votes(votes, no_votes); drop_decision();
        copy_ballot(reported, no_ballot); reported_number = 0; report_age = EXPIRY
        }
     fi;
     skip;                /* Spin does not allow a jump to the start of a d_step. */
     d_step { renumber_reports(); check() }
     }
  od
}
