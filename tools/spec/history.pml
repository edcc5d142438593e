/* A model that replays a history, to check that protocol.pml allows each entry.

   validation.py encodes the entries as numbers in the file `rows`. This model tries every value
   that an entry leaves open: the nodes' reports, within the recorded evidence, and the effects
   of time. The state space is small, and one compiled verifier can check any history. */

#define HISTORY
#if NODES == 5
#define EACH(X) X(1) X(2) X(3) X(4) X(5)
#elif NODES == 15
#define EACH(X) X(1) X(2) X(3) X(4) X(5) X(6) X(7) X(8) X(9) X(10) X(11) X(12) X(13) X(14) X(15)
#endif
#define must(e) (e)
#define limit   30000
#define leads(n) (c_expr { row[now.at][RULE] } == R073)
#define may_move_manually  (c_expr { row[now.at][RULE] } == move)
#define preferred(n) (target == n || c_expr { row[now.at][FLAGS] & FOLLOW_GROUP })
#include "protocol.pml"

mtype = { begins, node_removed };        /* An IP's first row; the holder lost its cluster tag. */

c_decl {
/* The columns and flags, which encoding.py documents. A value of -1 matches anything. The
   REPORTS column is followed by one column of flags for each node. */
enum { RULE, TERM, NODE, OTHER_NODE, REQUEST, FLAGS, REPORTS };
enum { FOLLOW_GROUP = 1, END_PAUSE = 2, HAVE_BEGUN_BEFORE = 4 };
enum { CLAIM = 1, RELEASE = 2, UNKNOWN = 4, SILENCE = 8, STOP = 16, PREDATE = 32, BE_STALE = 64,
       BE_ABSENT = 128 };
static int (*row)[REPORTS + NODES + 1];
static void read_rows(void)
{
    FILE *file = fopen("rows", "r");
    int count, i;
    if (!file || fscanf(file, "%d", &count) != 1 || !(row = calloc(count, sizeof *row))) exit(2);
    for (i = 0; i < count * (REPORTS + NODES + 1); i++)
        if (fscanf(file, "%d", row[0] + i) != 1) exit(2);
    fclose(file);
}

/* Print the states at the furthest row reached (AT) and the steps that were possible there
   (COULD), without duplicates. validation.py builds its error message from this output. */
static int furthest = -1, printed_count, printed[3000][7];
static void print_progress(int kind, int k, int a, int b, int c, int d, int e)
{
    int i, record[7] = { kind, k, a, b, c, d, e };
    if (k < furthest) return;
    if (k > furthest) { furthest = k; printed_count = 0; }
    for (i = 0; i < printed_count; i++) if (!memcmp(printed[i], record, sizeof record)) return;
    if (printed_count == 3000) return;
    memcpy(printed[printed_count++], record, sizeof record);
    printf("%s %d %d %d %d %d %d\n", kind ? "COULD" : "AT", k, a, b, c, d, e);
}
}
#define column(c)  c_expr { row[now.at][c] }
#define is(kind)   (column(RULE) == kind)
#define fits(c, x) (column(c) < 0 || column(c) == x)
#define may(bit)   (c_expr { row[now.at][FLAGS] & bit })
#define can(n, bit) (c_expr { row[now.at][REPORTS + n] & bit })

int   at;                                /* The index of the next row. */
byte  nodes;                             /* The number of nodes in this IP's history. */
mtype rule;  byte subject;  short my_term;              /* The step, as the arbiter decides it. */
/* The step, as its history entry records it. */
byte  entry_node, entry_other_node;  short entry_request;

/* An export can begin in the middle of a history, in which case any initial state is possible. */
#define held_by(n)    :: n <= nodes -> holder = n
#define refused_by(n) :: n <= nodes -> refused = n
#define requested_for(n) :: n <= nodes -> target = n; request_id = column(REQUEST)
inline begin() {
    nodes = column(NODE); term = column(TERM);
    holder = NO_NODE; refused = NO_NODE; paused = false; end_request();
    if
    :: may(HAVE_BEGUN_BEFORE) ->
        if :: skip EACH(held_by) fi;
        if :: skip EACH(refused_by) fi;
        if :: skip :: paused = true fi;
        if :: skip EACH(requested_for) fi
    :: else
    fi
}

/* Apply the changes that can occur between two entries without being recorded. */
#define leaves(n) :: holder == n && can(n, BE_ABSENT) -> holder = NO_NODE
inline time_passes() {
    if :: skip :: paused && may(END_PAUSE) -> paused = false fi;
    if :: skip :: refused = NO_NODE fi;
    if :: skip EACH(leaves) fi
}

/* Choose any reports for the holder and one claimant that are consistent with the evidence. */
#define clear_report(n) latest[n] = silence; stopping[n] = false; after[n] = false; stale[n] = false;
#define report_of(n)  after[n] = !can(n, PREDATE); stale[n] = can(n, BE_STALE);
#define holder_is(n) :: holder == n -> if \
    :: can(n, CLAIM) -> latest[n] = claim \
    :: can(n, CLAIM) -> latest[n] = drift \
    :: can(n, RELEASE) -> latest[n] = release \
    :: can(n, UNKNOWN) -> latest[n] = unknown \
    :: can(n, SILENCE) fi; if :: skip :: can(n, STOP) -> stopping[n] = true fi
#define claimed_by(n) :: n <= nodes && holder != n && can(n, CLAIM) -> latest[n] = claim; \
                         if :: skip :: quorate_node = n fi
inline choose_reports() {
    d_step { EACH(report_of) }
    if :: !holder EACH(holder_is) fi;
    if :: skip EACH(claimed_by) fi
}

/* Choose any possible step, even if it does not match the next entry. An operator's command is
   tried only if the entry records that command. */
#define asked_for(n) :: n <= nodes && (is(failover) || is(switchover)) \
                        && fits(NODE, n) -> rule = column(RULE); subject = n
#define is_command (rule == failover || rule == switchover || rule == cancel || rule == pause \
                 || rule == resume)
inline any_step() {
    if
    EACH(asked_for)
    :: is(cancel) && target -> rule = cancel; subject = target
    :: is(pause) || is(resume) || is(node_removed) || (is(R031) && holder) -> rule = column(RULE)
    :: column(RULE) >= R999 && column(RULE) <= R020 && !is(R031) -> decide()
    fi;
    my_term = term + (is_grant -> 1 : 0)
}
inline build_entry() {
    entry_node = (rule == R031 || rule == R072 || rule == R999 || rule == node_removed
               -> holder : subject);
    entry_other_node = (rule == R072 -> subject : holder);
    entry_request = (is_command && rule != cancel -> column(REQUEST) : (rule == cancel || rule == R020 -> request_id : 0))
}
#define matches_entry (is(rule) && fits(TERM, my_term) && fits(NODE, entry_node) && fits(OTHER_NODE, entry_other_node) \
                     && fits(REQUEST, entry_request))

/* Settling a move writes no entry, so assume that it happens immediately. Also clear the
   reports, which are chosen again for the next entry. */
inline settles() {
    moving = false; overdue = false; recorded_on = holder; placed = true;
    quorate_node = 0; EACH(clear_report)
    rule = 0; subject = 0; my_term = 0; entry_node = 0; entry_other_node = 0; entry_request = 0
}

active proctype history() {
    c_code { read_rows(); };
    do
    :: is(0) -> c_code { printf("ACCEPTED\n"); }; assert(false)
    :: atomic { is(begins) -> begin(); at++ }
    :: atomic { !is(0) && !is(begins) ->
        c_code { print_progress(0, now.at, now.holder, now.term, now.request_id, now.target, now.paused); };
        time_passes();
        choose_reports();
        any_step();
        if :: !is_command && rule != node_removed && rule != R031 -> check() :: else fi;
        build_entry();
        if
        :: matches_entry
        :: !matches_entry ->
            c_code { print_progress(1, now.at, now.rule, now.my_term, now.entry_node, now.entry_other_node,
                          now.entry_request); };
            false
        fi;
        if
        :: is_command -> accept(rule, subject, entry_request)
        :: rule == node_removed -> holder = NO_NODE
        :: rule == R031 -> resume_move()
        :: else -> apply()
        fi;
        d_step { settles(); at++ } }
    od
}
