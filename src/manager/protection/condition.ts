// Decides what would happen to a volume's data if its home failed now. The rules are those of ../volumes and
// ../failover. Pure.

import { FailoverRequest, type Node, ProtectionState, type Timestamp, type Volume, VolumeProtection } from '#proto'
import { MAX_LOSS_LABEL } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { isMember } from '../../common/rules/volume-kind.js'
import { BEING_ARMED } from '../../common/rules/volume-protection.js'
import { claimHolders } from '../derived-state/index.js'
import { armingObstacle, wantsFailover } from '../failover/obstacles.js'
import { commitObstacle, fullQuorumText, unreachableManagers } from '../failover/quorum.js'
import { fenceReport, reportedText } from '../failover/reports.js'
import { clusterMs, hostnameOf, isLostNode, lastBackupMs, stackOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import {
  isHomeWorking,
  newerCopyNode,
  renewsWithoutDaemon,
  runsWithoutDaemon,
  standbyObstacle,
  standbyStatus,
  unavailability,
  VolumeIndex,
  volumeName,
  wantsStandby,
} from '../volume-model/index.js'
import { standbyProblem } from '../volumes/standby-problems.js'

/** A failover that has not begun this long after the home went down is no longer expected, in ms. */
const FAILOVER_MAX_MS = 3 * 60_000
/** How long a new standby may take for the writes that were made during its first copy, in ms. */
const CATCH_UP_MS = 30 * 60_000
/**
 * The duration, in ms, after which a loss of protection lasts until the protection is back, and not only until its
 * cause ends.
 */
const LASTING_LOSS_MS = 30_000
const REASON_CHARS_MAX = 500

const {
  PROTECTION_PROTECTED: PROTECTED,
  PROTECTION_MANUAL: MANUAL,
  PROTECTION_BACKUP_ONLY: BACKUP_ONLY,
  PROTECTION_UNPROTECTED: UNPROTECTED,
  PROTECTION_FAILING_OVER: FAILING_OVER,
  PROTECTION_NEEDS_OPERATOR: NEEDS_OPERATOR,
} = ProtectionState

interface Verdict {
  readonly state: ProtectionState
  /** The reason for the state. It has no age or other figure that changes by itself, since each change is a write. */
  readonly reason: string
  /** Whether something prevents what the labels ask for. Not set while that is only being set up. */
  readonly isPrevented?: boolean
}

interface Context {
  readonly view: ReadView
  readonly index: VolumeIndex
  readonly now: Timestamp
}

export const protectionContext = ({ view, now }: Pick<Context, 'view' | 'now'>): Context => ({
  view,
  now,
  index: new VolumeIndex(view),
})

/** Returns a volume's stored condition. If there is none, it is decided here, without `since`. */
export const protectionOf = (context: Context, volume: Volume): VolumeProtection =>
  volume.protection ?? { ...decideProtection(context, volume), since: null }

/** The condition that the leader stores; null if it may not store one yet. */
export const protectionToStore = (context: Context, volume: Volume): VolumeProtection | null =>
  isMember(volume) ? null : decideProtection(context, volume)

function decideProtection(context: Context, volume: Volume): VolumeProtection {
  const { now } = context
  const last = volume.protection
  const verdict = afterFailure(context, volume) ?? beforeFailure(context, volume)
  const { state, reason } = verdict
  return VolumeProtection.create({
    state,
    reason: printable(reason, REASON_CHARS_MAX),
    since: last?.state === state ? last.since : now,
    lostSince: hasLostProtection(context, volume, verdict) ? (last?.lostSince ?? now) : null,
  })
}

/** Whether the volume has less protection than its labels ask for, for a reason that does not end by itself. */
function hasLostProtection({ view, now }: Context, volume: Volume, { state, isPrevented }: Verdict): boolean {
  if (!wantsStandby(volume) || state === PROTECTED) return false
  // The volume's labels ask only for a failover by hand.
  if (state === MANUAL && !wantsFailover(volume)) return false
  // A loss that has lasted ends only when the protection is back, whatever its present reason.
  const lostSince = volume.protection?.lostSince
  if (lostSince && clusterMs(now) - clusterMs(lostSince) >= LASTING_LOSS_MS) return true
  // Nothing prevents the protection, which is being set up.
  if (!isPrevented) return false
  // A reboot or an upgrade brings its node back.
  return !isInMaintenance(view, volume)
}

/** Decides the condition of a volume whose home has failed. Null while the home works. */
function afterFailure(context: Context, volume: Volume): Verdict | null {
  const verdict = takeoverVerdict(context, volume)
  // A manager whose volume has failed may still be in the quorum, so no further node counts as lost.
  const obstacle = verdict?.state === FAILING_OVER ? commitObstacle(context.view, 'failover', []) : null
  if (obstacle?.type !== 'diskFull') return verdict
  return {
    state: NEEDS_OPERATOR,
    reason: `it does not fail over from ${volume.homeHostname}: ${fullQuorumText(obstacle.managers)}`,
  }
}

/** Decides whether the standby takes over, provided that the managers can commit it. Null while the home works. */
function takeoverVerdict({ view, index, now }: Context, volume: Volume): Verdict | null {
  const { lease, homeHostname } = volume
  const needsOperator = (reason: string): Verdict => ({ state: NEEDS_OPERATOR, reason })
  if (volume.home === '') return null
  if (lease?.refusal) return needsOperator(`it does not fail over from ${homeHostname}: ${lease.refusal}`)
  const standby = standbyWithSnapshot(view, volume)
  if (standby && lease && lease.request !== FailoverRequest.FAILOVER_NONE)
    return { state: FAILING_OVER, reason: `${hostnameOf(standby)} is taking over from ${homeHostname}` }
  const [isWorking, hasNewerCopy] = [isHomeWorking(index, volume), newerCopyNode(index, volume) !== null]
  // Raft notices the loss of a manager before its node is down. If it still runs, it has the volume disarmed.
  if (isWorking && standby && volume.isArmed && unreachableManagers(view).some(({ id }) => id === volume.home))
    return {
      state: FAILING_OVER,
      reason: `${homeHostname} is unreachable; ${hostnameOf(standby)} can take over when the lease has expired`,
    }
  if (isWorking && !hasNewerCopy) return null
  const failure = `it ${unavailability(index, volume)?.cause ?? `has a failed file system on ${homeHostname}`}`
  if (!standby || isWorking) return needsOperator(failure)
  // The standby lacks the writes of a newer copy.
  if (!volume.isArmed && hasNewerCopy) return needsOperator(failure)
  if (!volume.isArmed)
    return needsOperator(`${failure}; \`shoal volume failover ${volumeName(volume)}\` uses its standby`)
  if (runsWithoutDaemon(view, volume))
    return needsOperator(
      `it is on ${homeHostname}, which still runs its tasks, but whose shoald does not answer: it does not fail over, and its standby gets no further writes`,
    )
  const obstacle = standbyObstacle(view, index, volume)
  if (obstacle) return needsOperator(`${failure}; its tasks could not run on ${hostnameOf(standby)}: ${obstacle}`)
  const home = view.get('node', volume.home)
  const downMs = clusterMs(home && isLostNode(home) ? home.meta?.updatedAt : now)
  // The snapshot also ages after the failure, which does not count.
  const lostSince = volume.protection?.lostSince
  const refusal =
    lostSince && downMs - clusterMs(lostSince) >= LASTING_LOSS_MS && standbyStatus(view, volume)!.failoverRefusal
  if (refusal) return needsOperator(`${failure}; ${reportedText(refusal)}`)
  if (clusterMs(now) - downMs > FAILOVER_MAX_MS)
    return needsOperator(`${failure}, but has not failed over: check shoald there and on ${hostnameOf(standby)}`)
  // The daemon may only be restarting, so this needs no operator yet.
  if (renewsWithoutDaemon(view, volume))
    return {
      state: FAILING_OVER,
      reason: `only if the host fails too: ${homeHostname} renews its lease and runs its tasks, but its shoald does not answer`,
    }
  return { state: FAILING_OVER, reason: `${failure}; ${hostnameOf(standby)} can take over when the lease has expired` }
}

function beforeFailure(context: Context, volume: Volume): Verdict {
  const { view, index } = context
  const standby = standbyWithSnapshot(view, volume)
  const problem = standbyProblem(view, index, volume)
  if (standby === null)
    return {
      state: lastBackupMs(view, volumeName(volume)) === null ? UNPROTECTED : BACKUP_ONLY,
      reason: problem ? `it ${problem.cause}` : whyNoSnapshot(view, volume),
      isPrevented: problem !== null,
    }
  if (!wantsFailover(volume)) {
    const pending = view.get('projectRecord', stackOf(volume.spec))?.manifest?.pendingLabels ?? []
    const cause = pending.includes(MAX_LOSS_LABEL)
      ? 'fails over automatically once it is deployed with three managers'
      : `has no label ${MAX_LOSS_LABEL}`
    return { state: MANUAL, reason: `it ${problem?.cause ?? cause}` }
  }
  return (
    failoverObstacle(context, volume, standby) ?? {
      state: PROTECTED,
      reason: `it would fail over to ${hostnameOf(standby)} automatically`,
    }
  )
}

function whyNoSnapshot(view: ReadView, volume: Volume): string {
  if (!wantsStandby(volume)) return 'it has no standby'
  const node = view.get('node', volume.standby?.nodeId ?? '')
  if (node === null) return 'it has no standby yet'
  return `its standby on ${hostnameOf(node)} ${isLostNode(node) ? 'is down' : 'has no snapshot yet'}`
}

/** Returns why the standby would not take over by itself, or null if it would. */
function failoverObstacle({ view, index, now }: Context, volume: Volume, standby: Node): Verdict | null {
  const manual = (reason: string, isPrevented = true): Verdict => ({ state: MANUAL, reason, isPrevented })
  const host = hostnameOf(standby)
  const unfit = standbyObstacle(view, index, volume)
  if (unfit) return manual(`its tasks could not run on ${host}: ${unfit}`, volume.move === null)
  const unarmed = armingObstacle(view, volume) || reportedText(fenceReport(view, volume)?.obstacle ?? '')
  if (unarmed) return manual(unarmed)
  const { failoverRefusal, error } = standbyStatus(view, volume)!
  if (failoverRefusal) {
    const last = volume.protection
    const isCatchingUp =
      error === '' &&
      last !== null &&
      last.state !== PROTECTED &&
      last.lostSince === null &&
      clusterMs(now) - clusterMs(last.since) < CATCH_UP_MS
    const reason = reportedText(error ? `${failoverRefusal}: ${error}` : failoverRefusal)
    return manual(reason, !isCatchingUp && volume.move === null)
  }
  if (!volume.isArmed) return manual(BEING_ARMED, false)
  return null
}

/** The standby's node, if `shoal volume failover` could use it. */
function standbyWithSnapshot(view: ReadView, volume: Volume): Node | null {
  const node = view.get('node', volume.standby?.nodeId ?? '')
  return !isLostNode(node) && standbyStatus(view, volume)?.hasSnapshot ? node : null
}

/** Whether a reboot or an upgrade has a node that the failover needs. It reports a node that does not return. */
function isInMaintenance(view: ReadView, { home, standby }: Volume): boolean {
  const managers = view.list('node').flatMap((node) => (node.managerStatus ? node.id : []))
  const claims = [home, standby?.nodeId ?? home, ...managers].map((id) => `node/${id}` as const)
  return claimHolders(view, 'move', claims).length > 0
}
