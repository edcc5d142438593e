/* A Spin model of the EIP Arbiter protocol. README.md explains how to read and check it.

   Each node reports the state of its Pacemaker resource. An invocation of the arbiter reads the
   state item, decides, and commits with a conditional write. After a grant, it calls EC2 to move
   the IP and then marks the move as settled. Reports and calls can be lost, delayed, duplicated
   or reordered, and an invocation can crash at any step. The model has no clocks, so a timeout
   can occur at any moment. */

#ifndef NODES
#define NODES   2
#endif
#ifndef EACH
#if NODES == 2
#define EACH(X) X(1) X(2)
#else
#define EACH(X) X(1) X(2) X(3)
#endif
#endif
#ifndef TERMS
#define REQUESTS  1
#define MOVES   1         /* The number of manual moves (move-ip). */
#define PAUSES  1
#define LATE    1
#define INVOCATIONS 2
#define STOPPING   1
#define QUORUM  1         /* One side alone can have quorum, as with three nodes. */
#define LIVE    0         /* Faults eventually end, so liveness can be checked. */
#define TERMS   2         /* The highest term that faults can cause. */
#endif
#define NO_NODE  0
#ifndef must             /* In history.pml, `must` blocks a step instead of failing. */
#define must(e) assert(e)
#define limit   (faults_over -> TERMS + 5 : TERMS)
#define may_move_manually (!faults_over && moves < MOVES)
/* The model has one IP. In a history, another IP of the same Pacemaker group can move first or
   store the failover request, so history.pml defines these two macros differently. */
#define leads(n)     false
#define preferred(n) (target == n)
#endif

/* The meaning of a node's latest report:
   claim    Pacemaker is starting or running the resource on the node.
   drift    The node claims the IP, and also reports that the IP is missing.
   release  The resource is stopped or failed, or the node is unhealthy and lacks its service.
   unknown  The agent cannot read Pacemaker's state.
   silence  No claim has arrived within the timeout. */
mtype = { claim, drift, release, unknown, silence };
mtype = { R020, R031, R050, R060, R061, R070, R071, R072, R073, R080, move, R999 };    /* Rules */
mtype = { failover, switchover, cancel, pause, resume };                 /* Operator commands */

/* ---- The state item. Every write is conditional, and every read returns the whole item. ---- */
byte  holder = 1;  short term = 1;              /* The current grant. */
bool  moving, overdue;                   /* A move is in progress; its deadline has passed. */
byte  recorded_on = 1;                   /* The IP's location when the last move was settled. */
byte  target;  short request_id;         /* The target and ID of the pending failover request. */
bool  paused;
byte  refused;                           /* The node whose claim was refused as a split-brain. */
mtype latest[NODES + 1] = silence;       /* Each node's latest report. */
bool  after[NODES + 1];                  /* That report was sent after the current grant. */
bool  stopping[NODES + 1];               /* EC2 reports the instance as stopping or gone. */

/* Versions only increase and are only compared for equality, so the model stores flags instead.
   For each writer, `current` means that the item's version is unchanged since the read, and
   `superseded` means that a report in the read set has been replaced. */
bool  current[3], superseded[2];
byte  read_set[3];                       /* One bit for each node. */

/* ---- The environment ---- */
byte  late_sender;  mtype late_report;   /* The delayed report, if any. */
/* The delayed report is newer than the stored report, by (incarnation, seq); it was sent after
   the current grant. */
bool  newer, later;
byte  quorate_node;                      /* The only node whose side has quorum, if any. */
byte  ec2 = 1;                           /* The node that has the IP in EC2. */
byte  late_to;                           /* The target of a timed-out call that can still complete. */
short requests, pauses, moves;
/* After the faults, Pacemaker runs the resource on final_node. */
bool  faults_over;  byte final_node;
mtype final_report[NODES + 1];           /* Reports after the faults. `silence` is a dead node. */

/* ---- Bookkeeping for the assertions ---- */
bool  stale[NODES + 1];                  /* An older report has overwritten a newer one. */
bool  first_running, committed[3];       /* Invocation 0 is running; a write has succeeded. */
bool  placed = true;                     /* The IP has reached the holder during this term. */

#define claims(n)  (latest[n] == claim || latest[n] == drift)
/* A claim or a drift report counts only if it was sent after the current grant. */
#define counts(n)  (n != holder && claims(n) && !stopping[n] && (!holder || after[n]))
#ifdef BUG_UNKNOWN                       /* Bug: an unknown state counts as a release. */
#define released    (latest[holder] == release || latest[holder] == unknown)
#else
#define released    (latest[holder] == release)
#endif
#define holder_claims    (holder && claims(holder))
#define or_counts(n)  || counts(n)
#define waiting    (false EACH(or_counts))        /* A healthy node is waiting for the IP. */

#define in_time    (moving && !overdue)           /* An EC2 call may be in progress. */
#define may_move       (!in_time && term < limit)
/* A pause blocks all grants, except an operator's and those that complete the move of a group. */
#define may_grant(n) (may_move && (!paused || leads(n)))

/* ---- The rules, which define the steps that an invocation may take in each state ---- */
#define step(r, n) rule = r; subject = n
#ifdef BUG_AHEAD                         /* Bug: a request moves the IP before its target claims. */
#define R020_for(n) (n != holder)
#else
#define R020_for(n) (n != holder && claims(n) && after[n])
#endif
#ifdef BUG_CLAIM                         /* Bug: a grant requires no claim. */
#define R070_for(n) (n != holder && latest[holder] == silence)
#else
#define R070_for(n) (counts(n) && latest[holder] == silence)
#endif
#define rules_for(n) \
 :: may_move && may_move_manually && !target                                 -> step(move, n) \
 :: may_move && preferred(n) && R020_for(n)                                  -> step(R020, n) \
 :: may_grant(n) && counts(n) && !holder                                     -> step(R050, n) \
 :: may_grant(n) && counts(n) && holder && stopping[holder]                  -> step(R060, n) \
 :: may_grant(n) && counts(n) && holder && !stopping[holder] && released     -> step(R061, n) \
 :: may_grant(n) && holder && !stopping[holder] && R070_for(n)               -> step(R070, n) \
 :: may_grant(n) && counts(n) && !stopping[holder] && holder_claims && quorate_node == n -> step(R071, n) \
 :: may_grant(n) && counts(n) && leads(n)                                    -> step(R073, n) \
 :: !paused && !moving && counts(n) && !stopping[holder] && holder_claims \
    && quorate_node != n && refused != n                                     -> step(R072, n)

inline decide() {
    if
    EACH(rules_for)
    :: may_grant(holder) && !moving && latest[holder] == drift && after[holder] -> step(R080, holder)
    :: !paused && !moving && refused && !waiting                             -> step(R999, holder)
    :: moving && overdue                                                     -> step(R031, holder)
    /* A failover request moves nothing by itself, so it may complete or fail at any moment. */
    :: target                                                                -> step(R020, NO_NODE)
    fi
}

#define is_grant (rule == R050 || rule == R060 || rule == R061 || rule == R070 || rule == R071 \
                  || rule == R073 || rule == R080 || rule == move || (rule == R020 && subject))
#define requested   (rule == move || preferred(subject))      /* An operator asked for the grant. */

/* The safety conditions for a commit. They use the current state, not the state that was read. */
inline check() {
    if
    :: is_grant ->
        must(my_term == term + 1);                            /* Each grant has the next term. */
        must(rule == move || (latest[subject] != release && latest[subject] != unknown && !stale[subject]));
        /* A holder keeps the IP while it claims the IP or its state is unknown. */
        must(requested || !holder || holder == subject || stopping[holder] || quorate_node == subject || leads(subject)
             || latest[holder] == release || latest[holder] == silence);
        must(requested || !paused || leads(subject));
        must(!in_time)                                        /* EC2 calls must not overlap. */
    :: else
    fi
}

inline associate(n) {
    ec2 = n;
    if :: n == holder -> placed = true :: else fi
}

/* Apply a committed step to the item. `my_term` is the term that was read, plus 1 for a grant. */
inline apply() {
    if
    :: is_grant ->
        holder = subject; term = my_term; moving = true; overdue = false; refused = NO_NODE;
        forget_claims();
        placed = (ec2 == subject)
    :: rule == R031 -> overdue = false
    :: rule == R072 -> refused = subject
    :: rule == R999 -> refused = NO_NODE
    :: rule == R020 && !subject -> end_request()
    fi
}
#define not_after(n) after[n] = false;
inline forget_claims() { EACH(not_after) later = false }
inline end_request() { target = NO_NODE; request_id = 0 }

inline resume_move() { moving = true; overdue = false; rule = R031 }

/* Apply an operator's command to the item. */
inline accept(command, n, new_id) {
    if
    :: command == failover || command == switchover -> target = n; request_id = new_id
    :: command == cancel -> end_request()
    :: command == pause -> paused = true
    :: command == resume -> paused = false
    fi
}

#ifndef HISTORY                          /* history.pml uses only the definitions above. */

inline wrote(i) { current[0] = false; current[1] = false; current[2] = false }

#define reject_write(i) assert(!committed[i]); goto out
/* The response to a successful write can be lost. The client's retry then conflicts with its
   first attempt, which it recognizes by a token. If another writer has intervened, the outcome
   is unknown and the client stops. A write may be reported as rejected only if it changed
   nothing. */
inline finish_write(i) {
    wrote(i); committed[i] = true;
    if
    :: true                              /* The response arrived, or the retry found its token. */
    :: !faults_over -> goto out          /* The outcome is unknown. */
#ifdef BUG_RETRY                         /* Bug: the retry is treated as a lost race. */
    :: reject_write(i)
#endif
    fi
}

#define grant_unchanged    (term == my_term && holder == subject)
#ifdef BUG_VERSION                       /* Bug: a commit ignores the item's version. */
#define may_commit(i) (!superseded[i])
#elif defined(BUG_REPORTS)               /* Bug: a commit ignores the read set. */
#define may_commit(i) (current[i])
#else
#define may_commit(i) (current[i] && !superseded[i])
#endif
#ifdef BUG_SETTLE                        /* Bug: settling a move ignores the term. */
#define may_settle    (moving)
#else
#define may_settle    (moving && grant_unchanged)
#endif

/* ---- The arbiter. Each of up to two processes runs one invocation after another. ---- */
proctype arbiter(byte me) {
    mtype rule; byte subject; short my_term;
idle:
    atomic {                             /* Read and decide. */
        (me == 0 || first_running);      /* By symmetry, a single invocation is always number 0. */
        decide();
        first_running = first_running || me == 0;
        current[me] = true;
        my_term = term + (is_grant -> 1 : 0);
        if
        :: rule == move -> moves++
        :: rule == R020 && !subject
        :: else -> read_set[me] = ((1 << holder) | (1 << subject)) & ~1
        fi
    }
    if                                   /* Commit. */
    :: atomic { !faults_over -> goto out }  /* The invocation crashes. */
    :: atomic { !may_commit(me) -> reject_write(me) }
    :: atomic { may_commit(me) -> check(); apply(); finish_write(me);
        if :: is_grant || rule == R031 :: else -> goto out fi;
        if :: rule != R031 -> rule = 0 :: else fi;
        read_set[me] = 0; superseded[me] = false }
    fi;
calls:
    if                                   /* Call EC2 if the deadline has not passed. */
    :: atomic { !faults_over -> goto out }  /* The invocation crashes, or EC2 fails. */
    :: atomic { !grant_unchanged || !in_time -> goto out }
    :: atomic { ec2 == subject && (rule == R031 || recorded_on == subject) -> rule = 0 }
    :: atomic { grant_unchanged && in_time ->
        rule = 0;
        if
        :: associate(subject)
        :: !faults_over -> associate(subject); goto out  /* The response is lost. */
        :: !faults_over && LATE && !late_to -> late_to = subject; goto out
        fi }
    fi;
    if                                   /* Settle the move if the term and holder are unchanged. */
    :: atomic { !faults_over -> goto out }
    :: atomic { !may_settle -> goto out }
    /* This call completed late and overwrote a newer move, so repeat the newer move. */
    :: atomic { !may_settle && holder && ec2 != holder ->
        subject = holder; my_term = term; resume_move(); wrote(me); goto calls }
    :: atomic { may_settle -> assert(placed);
        moving = false; overdue = false; recorded_on = subject; wrote(me) }
    fi;
out:
    atomic { rule = 0; subject = 0; my_term = 0; committed[me] = false;
        first_running = first_running && me; current[me] = false; superseded[me] = false; read_set[me] = 0 }
    goto idle
}

/* ---- The operator. Each command is a conditional write. ---- */
#define request_to(n) :: !faults_over && requests < REQUESTS -> command = failover; to = n

proctype operator() {
    mtype command; byte to;
asks:
    atomic {
        if
        EACH(request_to)
        :: !faults_over && target -> command = cancel
        :: !faults_over && pauses < PAUSES -> command = pause
        :: !faults_over && (paused || pauses < PAUSES) -> command = resume
        fi;
        current[2] = true
    }
    if
    :: atomic { !current[2] -> reject_write(2) }
    :: atomic { current[2] -> committed[2] = true;
        if
        :: command == failover -> requests++
        :: command == pause -> pauses++
        :: else
        fi;
        accept(command, to, requests);
        finish_write(2) }
    fi;
out:
    atomic { command = 0; to = 0; current[2] = false; committed[2] = false }
    goto asks
}

/* ---- Events in the environment ---- */
inline store_report(n, w, t) {           /* Write a report to the item. */
    latest[n] = (w == unknown && latest[n] == silence -> silence : w);
    after[n] = t;
    /* A restarted agent proves that the instance is running again. */
    if :: stopping[n] = false :: !faults_over fi;
    if :: read_set[0] & (1 << n) -> superseded[0] = true :: else fi;
    if :: read_set[1] & (1 << n) -> superseded[1] = true :: else fi
}
#define report(n, w) :: !faults_over && w -> store_report(n, w, true); if :: late_sender == n -> newer = false :: else fi \
                     :: !faults_over && LATE && !late_sender -> late_sender = n; late_report = w; newer = true; later = true
#ifdef BUG_CHALLENGE                     /* Bug: an unknown state satisfies a challenge. */
#define unread(n) false
#else
#define unread(n) (latest[n] == unknown)
#endif
#define node(n) report(n, claim) report(n, release) report(n, unknown) \
  :: (claims(n) || unread(n)) && (!faults_over || final_report[n] != claim) -> latest[n] = silence \
  :: !faults_over && holder == n && ec2 != n -> store_report(n, drift, true); \
     if :: late_sender == n -> newer = false :: else fi \
  :: !faults_over && STOPPING && !stopping[n] -> stopping[n] = true

#define quorate(n) :: !faults_over && QUORUM && quorate_node != n -> quorate_node = n; superseded[0] = read_set[0]; \
                      superseded[1] = read_set[1]     /* New reports carry the change. */
/* After the faults end, reports are accurate and arrive immediately. */
#define truth_of(n)  (final_report[n] == claim && holder == n && !moving && ec2 != n -> drift : final_report[n])
#define report_due(n)   (final_report[n] != silence && !(latest[n] == silence && final_report[n] == unknown && !stopping[n]) \
                      && (latest[n] != truth_of(n) || !after[n] || stopping[n]))
#define report_truth(n) :: faults_over && report_due(n) -> store_report(n, truth_of(n), true)
#define end_faults(n) :: LIVE && !faults_over -> faults_over = true; final_node = n; quorate_node = 0; final_report[n] = claim; others()
#define other(n)     if :: n != final_node -> final_report[n] = release :: n != final_node -> final_report[n] = unknown \
                        :: n != final_node -> final_report[n] = silence :: n == final_node fi;
inline others() { EACH(other) }

proctype world() {
    do
    :: atomic { if
        EACH(node)
        EACH(report_truth)
        EACH(quorate)
        :: !faults_over && quorate_node -> quorate_node = 0; superseded[0] = read_set[0]; superseded[1] = read_set[1]
        /* A delayed or duplicate report arrives. It is stored only if it is newer. */
        :: !faults_over && late_sender && newer -> store_report(late_sender, late_report, later); newer = false
#ifdef BUG_STALE                         /* Bug: an outdated report is stored. */
        :: !faults_over && late_sender && !newer -> store_report(late_sender, late_report, later); stale[late_sender] = true
#endif
        /* The delayed report is lost. */
        :: !faults_over && late_sender -> late_sender = 0; late_report = 0; newer = false; later = false
        :: moving && !overdue && (!faults_over || (!committed[0] && !committed[1])) -> overdue = true
        EACH(end_faults)
        :: late_to -> associate(late_to); late_to = 0
        :: paused && faults_over -> paused = false; wrote(9)      /* The pause ends. */
        fi }
    od
}

init { atomic {
    if :: true :: holder = NO_NODE fi;   /* The IP is new, or its holder was removed. */
    run arbiter(0);
#if INVOCATIONS > 1
    run arbiter(1);
#endif
    run operator(); run world() } }

ltl served { (<> faults_over) -> (<> [] (holder == final_node && ec2 == final_node && !moving)) }
#endif
