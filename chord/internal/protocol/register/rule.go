package register

import "github.com/chord-plugin/chord-plugin/chord/ring"

// rule identifies a safety rule of the protocol. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that the simulation notices. In all other builds every rule holds, and the
// compiler removes the checks.
type rule uint8

const (
	// Evicting a promise raises the floor. Otherwise the acceptor could accept a ballot that it promised to
	// reject.
	ruleEvictFloor rule = iota
	// After a restart, every ballot up to the durable mark counts as promised, because individual promises
	// are not persisted.
	ruleAmnesia
	// After a restart, timestamps begin above the durable mark, so that no ballot is issued twice.
	ruleReissue
	// The proposer searches the lineage for an indeterminate change before applying it again. Otherwise the
	// change could take effect twice.
	ruleReapply
	// If no quorum agrees, a read gets its value chosen first. Otherwise a later read could return an older
	// value.
	ruleReadBack
	// A retry runs the accept phase even if it now changes nothing. Otherwise its first try could surface
	// later.
	ruleDeadShortcut
	// An accepted ballot counts as promised. Otherwise an older ballot could overwrite a newer value.
	ruleAcceptedPromises
	// A forwarded change uses only ballots in its window, and an origin that takes it back uses only
	// ballots above the window.
	ruleWindow
	// Replies from another epoch do not count, because the quorums of two epochs need not intersect.
	ruleEpoch
	// A copied cell below the floor is not adopted, because the floor represents promises to reject it.
	ruleMergeFloor
	// A member that takes over keys also takes over promises. Otherwise a change that was prepared earlier
	// could surface after a newer one.
	ruleBound
	// An owner that forgets a tombstone keeps rejecting older ballots. Otherwise the deleted value could
	// come back.
	ruleForgetFloor
	// An indeterminate change that may be part of a forgotten lineage ends as Unknown, because nothing
	// records its outcome anymore.
	ruleForgetFate
	// A value that is created after cells were forgotten records that its lineage does not reach below that
	// point.
	ruleGone
	// The floor of a forgotten tombstone also covers its stamp, which may be above its ballot.
	ruleForgetStamp
	// A copied cell below an explicit promise is not adopted, because the owner promised to reject it.
	ruleMergePromise
	// Nothing is forgotten in a joint epoch, because a member that learns chosen cells in that epoch could
	// bring the value back.
	ruleForgetFinal
	// An owner votes only if its cell is the base. Otherwise the transaction could overwrite a newer value.
	ruleVoteBase
	// An owner votes only above its promise, which another proposer may rely on.
	ruleVotePromise
	// An owner refuses a vote that conflicts with an open one. Otherwise both could commit on the same base.
	ruleVoteConflict
	// An owner refuses a vote that needs a session unless the session is live.
	ruleVoteSession
	// An owner refuses a vote with an outdated fence, because the cells that it writes have no tags.
	ruleVoteFence
	// An owner refuses a new key's lineage that reaches below what it has forgotten. Otherwise an
	// indeterminate change could take effect twice.
	ruleVoteForgot
	// Reads wait for an open vote that writes the key, because the transaction may have been acknowledged.
	ruleHoldReads
	// So do Prepares. Otherwise a proposer could build on the base.
	ruleHoldPrepares
	// So do Accepts. Otherwise a value that was prepared earlier could be chosen and then overwritten.
	ruleHoldAccepts
	// Accepts also wait for a vote that only reads the key. Otherwise no instant may exist at which all of
	// the transaction's reads were current.
	ruleHoldReadSet
	// For the same reason, the end of a session waits for the votes that need it.
	ruleHoldSession
	// Copied cells wait as Accepts do.
	ruleHoldCopies
	// A tombstone is not collected while an open vote writes the key, which could bring the value back.
	ruleHoldForget
	// An owner that knows of a fence rejects every Accept of an outdated write, even if another proposer
	// repeats it.
	ruleFirstOnly
	// A write that a sealed fence has made dead is not proposed again, because no caller may see it.
	ruleDead
	// A fenced write carries the chosen cell that it replaced, because a dead write may otherwise hide the
	// only copy at its owner.
	ruleUndo
	// An identity round keeps the tags of a value, so that owners that know of a newer fence can reject it.
	ruleKeepTag
	// Nothing is built on a fenced value that is not known to be chosen, because both values could turn out
	// to be dead.
	ruleSettleFirst
	// Changes with different fences do not share a round, because one could be fenced off together with the
	// other.
	ruleBatch
	// A value records that it may be built on a fenced value. Otherwise settling could skip a key whose
	// owners disagree.
	ruleWasTagged
	// If the local or the copied cell is an undecided fenced value, a round first decides which of them
	// counts.
	ruleAdoptUndecided
	// Settling marks a tag with its attempt instead of removing the tag, because the attempt may never be
	// sealed.
	ruleSettleTag
	// Only the first change to a key that no other node can know goes without promises. Other nodes may
	// have written any other key.
	ruleFirst
	// A member that missed the sealing of a fence gets the writes that it considers dead confirmed.
	// Otherwise they are lost if it becomes the only surviving owner.
	ruleCertain
	// Once a node has sent a change itself, a late reply counts only for a Pop that removed a value,
	// because the node's own round may end differently.
	ruleLateNothing
	// An observation of an indeterminate change applies only to values that are built on the observed
	// value, which may never be chosen.
	ruleSighting
	// The search for an indeterminate change goes back to its first try, not its last. Otherwise the change
	// could take effect twice.
	ruleFirstStamp
	// An operation of a term that has ended is rejected. Otherwise a superseded restore could keep writing.
	ruleTermOver
	// Operations in progress end with their term. Otherwise they would restart in the next term.
	ruleTermEnds
	// When a term ends, a proposer returns forwarded operations to their origins, which alone know their
	// terms.
	ruleHandBack
	// A fence table ignores entries from before the previous drop. Otherwise a dropped fence could come
	// back.
	ruleObsolete
	// A fence that is being dropped makes no write dead, because an owner that has finished the drop may
	// have accepted the write.
	ruleUndecided
	// Every promise carries the latest drop. Otherwise a proposer that missed the drop could consider a
	// chosen write dead.
	rulePromiseDrop
	// A drop raises the floor. Otherwise a write that a round considered dead could be chosen later.
	ruleDropFloor
	// The near owners accept an offered value only after a taker has. Otherwise a value that is built on an
	// outdated cell could hide the chosen one.
	ruleAcceptLast
	// An owner declines an offer if its cell is newer than the base. Otherwise the offer could overwrite a
	// chosen value.
	ruleTakerBase
	// All near owners hold the base, for the same reason.
	ruleNearBase
	// An owner declines an offer if its cell is older than the base. Otherwise the base may not be chosen,
	// and may be a dead write.
	ruleBaseChosen
	// A promise reports only a durable cell. Otherwise an offer's base may not be chosen.
	rulePromiseSynced
	// The promise of a near owner binds it. Otherwise it could help to choose a lower ballot, whose value the
	// offer would hide.
	ruleNearBinds
	// An owner promises only ballots below its durable mark. Otherwise a restart would release it.
	rulePromiseMark
	// An owner rejects an offer below its promise. Otherwise the offer could be chosen and then overwritten by
	// a value that is not built on it.
	ruleTakerPromise
	// The near owners and the taker form a quorum. Otherwise all of them could have missed a chosen value.
	ruleOfferQuorum
	// In a joint configuration, they form a quorum of both sides. Otherwise they could all have missed a value
	// that New has chosen since.
	ruleOfferJoint
	// A round that follows an offer has a new ballot. Otherwise a late offer could put a second value at the
	// same ballot.
	ruleOfferBallot
	// The changes of an offer are indeterminate unless all takers have rejected it. Otherwise a retry could
	// apply them twice.
	ruleOfferDoubt
	// An owner without a cell declines an offer whose lineage begins below what the owner has forgotten.
	// Otherwise a forgotten change would count as never applied, and could take effect twice.
	ruleOfferForgot
	// Another node's value resolves an indeterminate change only if it is known to be chosen. Otherwise the
	// change could still surface, and take effect twice.
	ruleRivalChosen
	// For the same reason, a chosen value rules out only the changes with lower stamps.
	ruleRivalNewer
	// A proposer without a cell rules out that its indeterminate change was chosen and collected only if its own
	// floor is below the change. Otherwise it may have agreed to the collection, and the change could take effect
	// twice.
	ruleForgetOwn
	// A blind round whose own promise counts because of another owner's cell is retried if a fence makes that cell
	// dead. Otherwise an older value could replace the lost one, which may have been chosen.
	ruleLostDead
)

// breakOfferQuorum reports whether an offer may take a set of owners for a quorum although it is none.
func breakOfferQuorum(g *ring.Group, set uint16) bool {
	return !holds(ruleOfferQuorum) || !holds(ruleOfferJoint) && g.OldMajority(set)
}
