/*
 * A model of one vote among the owners of two keys: voting, settling, receipts, and either a ring change or a
 * forced removal. ../doc.go describes the protocol, and ./check runs the model.
 *
 * Sets of members are bit masks. Member 0 is the coordinator. A message that was sent stays available, so it may
 * arrive at any later time, or never. Members reply only once their state is durable, so a crash is a delay.
 *
 * The model leaves out what other tests cover. The status is an atomic register, and rivals appear only as
 * refusals. A cell proves nothing, because it may be overwritten at once. One member collects positions at a
 * time, but the proposals and verdicts of earlier ones stay in flight. A forced removal loses one member and
 * possibly the status, and no receipt is discarded after the status is lost.
 */

#define ALL 15
#define A   7  /* the owners of one key */
#define B   14 /* the owners of the other */

/* The rules. -DBROKEN=NAME disables one. */
#define EVERY_KEY     1  /* a commit needs a majority of every key */
#define UNANIMOUS     2  /* without a status, it needs all owners */
#define NO_MAJORITY   3  /* without a status, an abort needs a key that can get no majority */
#define NEVER         4  /* a member that says that it has not voted never will */
#define RECEIPT       5  /* a member that commits keeps a receipt */
#define KEEP_RECEIPT  6  /* until all have closed their votes */
#define KEEP_STATUS   7  /* the status is kept for as long */
#define EPOCH         8  /* nobody votes during a ring change */
#define BARRIER       9  /* the copy waits for open votes */
#define KEEP_VOTES    10 /* a joint epoch keeps them */
#define LATER_EPOCH   11 /* positions from a later epoch do not count */
#define FORCED_COMMIT 12 /* survivors commit a vote that may have been unanimous */
#define FORCED_ALONE  13 /* survivors ignore outcomes from before the forced removal */
#ifndef BROKEN
#define BROKEN 0
#endif
#define holds(rule) (BROKEN != rule)

#define has(set, i)      (((set) >> (i)) & 1)
#define add(set, i)      set = set | (1 << (i))
#define remove(set, i)   set = set & ~(1 << (i))
#define majority(set, g) ((((set) & g) & (((set) & g) - 1)) != 0)
#define covers(set)      (majority(set, A) && majority(set, B))
#define quorum(set)      (majority(set, A) && (majority(set, B) || !holds(EVERY_KEY)))

/* The outcomes, which are also bits in a set of outcomes. */
#define COMMIT 1
#define ABORT  2
#define NOBODY 4

byte voted, refused; /* the replies to the bundle; a promise not to vote counts as a refusal */
byte open, applied, aborted, receipts;
byte status, proposed, announced;
bool held;           /* a majority of every key has held its votes at one instant */
bool unanimous;      /* the coordinator has committed without a status */

byte settler = NOBODY, answered, yes;
bool proof;          /* an answer was a receipt */

byte joint, final;   /* the members that have entered each epoch of the change */
byte sources, copied;
bool swept;          /* the status has moved to the final epoch, and was deleted there */
byte lost;           /* the members that are removed by force */
bool statusLost;
byte mayCommit, mayAbort;

#define forced(i) (lost && has(joint, i))
#define epoch(i)  (has(joint, i) + has(final, i))
#define closed    ((voted | refused) & ~open)

inline endRound() { settler = NOBODY; answered = 0; yes = 0; proof = false }

inline release(i) {
	remove(open, i); remove(mayCommit, i); remove(mayAbort, i);
	if :: settler == i -> endRound() :: else fi
}

inline close(i, outcome) {
	if
	:: outcome == COMMIT -> add(applied, i); receipts = receipts | (holds(RECEIPT) << i)
	:: else -> add(aborted, i)
	fi;
	release(i)
}

inline conclude(i, outcome) { announced = announced | outcome; close(i, outcome) }

inline answer(i) {
	add(answered, i);
	if
	:: has(open, i) -> add(yes, i)
	:: has(receipts, i) -> proof = true
	:: !has(voted, i) && holds(NEVER) -> add(refused, i)
	:: else
	fi;
	if
	:: forced(settler) && (answered | lost) == ALL ->
		if
		:: proof || status == COMMIT || !status && yes == answered && holds(FORCED_COMMIT) -> add(mayCommit, settler)
		:: else -> add(mayAbort, settler)
		fi;
		endRound()
	:: !forced(settler) && (proof || quorum(answered)) ->
		proposed = proposed | (proof || quorum(yes) -> COMMIT : ABORT);
		endRound()
	:: else
	fi
}

#define me        _pid
#define listening (has(open, me) && !(forced(me) && holds(FORCED_ALONE)))
#define counts    (forced(settler) -> forced(me) : epoch(me) <= epoch(settler) || !holds(LATER_EPOCH))

active [4] proctype member() {
end:	do
	/* Voting. */
	:: d_step { !has(voted | refused, me) && (!has(joint, me) || !holds(EPOCH)) -> add(voted, me); add(open, me); held = held || covers(open) }
	:: d_step { !has(voted | refused, me) -> add(refused, me) }
	:: d_step { listening && (announced & COMMIT) -> close(me, COMMIT) }
	:: d_step { listening && (announced & ABORT) -> close(me, ABORT) }

	/* Settling. */
	:: d_step { has(open, me) && settler != me -> endRound(); settler = me }
	:: d_step { settler != NOBODY && !has(answered, me) && counts -> answer(me) }
	:: d_step { listening && status && !swept -> conclude(me, status) }
	:: d_step { has(receipts, me) && !statusLost && (!open || !unanimous && !lost || covers(closed) && !holds(KEEP_RECEIPT)) -> remove(receipts, me) }

	/* A ring change, or a forced removal. A change that is rolled back is one that never ends. */
	:: d_step { !has(joint | lost, me) ->
		add(joint, me);
		if
		:: !lost && !holds(KEEP_VOTES) -> release(me)
		:: lost && settler == me -> endRound()
		:: else
		fi
	}
	:: d_step { !lost && has(joint & ~sources, me) && !covers(sources) && (!has(open, me) || !holds(BARRIER)) ->
		add(sources, me); copied = copied | (applied & (1 << me))
	}
	:: d_step { covers(sources) && has(joint & ~final, me) -> add(final, me); remove(receipts, me); release(me) }
	:: d_step { has(mayCommit, me) -> close(me, COMMIT) }
	:: d_step { has(mayAbort, me) -> close(me, ABORT) }
	:: d_step { !joint && !lost -> add(lost, me) }
	od
}

#define deciding (has(open, 0) && !forced(0))

active proctype coordinator() {
end:	do
	:: d_step { deciding && (voted == ALL || quorum(voted) && !holds(UNANIMOUS)) -> unanimous = true; conclude(0, COMMIT) }
	:: d_step { deciding && (!quorum(ALL & ~refused) || refused && !holds(NO_MAJORITY)) -> conclude(0, ABORT) }
	:: d_step { deciding && quorum(voted) -> proposed = proposed | COMMIT }
	:: d_step { deciding && refused -> proposed = proposed | ABORT }
	od
}

#define writable (!swept && !statusLost && !(lost && joint))

active proctype statusRegister() {
end:	do
	:: d_step { writable && !status && (proposed & COMMIT) -> status = COMMIT }
	:: d_step { writable && !status && (proposed & ABORT) -> status = ABORT }
	:: d_step { writable && status && (closed == ALL || covers(closed) && !holds(KEEP_STATUS)) -> status = 0 }
	:: d_step { final && !swept -> swept = true; status = 0; proposed = 0 }
	/* A forced removal may lose the status. The survivors then agree only if their receipts are still there. */
	:: d_step { writable && lost && status && !((applied | aborted) & ~lost) -> statusLost = true; status = 0 }
	od
}

#define atomicity  (!(applied & ~lost) || !(aborted & ~lost))
#define durability (!unanimous || !(aborted & ~lost))
#define agreement  (!applied || !aborted || statusLost)
#define isolation  (!applied || held)
#define handover   (!applied || !covers(sources) || (copied & A) && (copied & B))

active proctype monitor() {
end:	atomic {
		!(atomicity && durability && agreement && isolation && handover) ->
		assert(atomicity); assert(durability); assert(agreement); assert(isolation); assert(handover)
	}
}
