import { type Volume, type VolumeFailover, VolumeState } from '#proto'
import { STANDBY_LABEL, secondsText, standbyAgeMaxMs } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { conversionStep } from '../../common/rules/conversion-remedy.js'
import { discarding, remedy, step } from '../../common/rules/remedy.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { claimHolders } from '../derived-state/index.js'
import { clusterMs, hostnameOf, isLostNode, millis, stackOf, volumeJobId } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { nodeFailure, problemKey } from '../problems/problem-key.js'
import { conversionRemedy, isProjectData } from '../problems/projects.js'
import {
  chooseStandby,
  failoverText,
  formerCopies,
  hostnames,
  isHomeWorking,
  listHomed,
  memberNames,
  type StandbyChoice,
  standbyObstacle,
  standbyStatus,
  VolumeIndex,
  volumeName,
  wantsStandby,
} from '../volume-model/index.js'
import { STANDBY_REPLACE_MS } from './standby-plan.js'

/** How long a failover is a problem, so that it is alerted also after a receiver's outage, in ms. */
const FAILOVER_NOTICE_MS = 15 * 60_000
const CAUSE_CHARS_MAX = 1000
const REPLACED = `another node takes its place after ${STANDBY_REPLACE_MS / 60_000} minutes, if one can`

type Finding = Omit<Problem, 'subject'>

/** Standbys that are missing or behind. */
export const standbyProblems: ProblemRule = (view) => {
  const index = new VolumeIndex(view)
  return listHomed(view).flatMap((volume) => standbyProblem(view, index, volume) ?? [])
}

export function standbyProblem(view: ReadView, index: VolumeIndex, volume: Volume): Problem | null {
  const found = wantsStandby(volume) ? (volume.standby ? ofStandby : withoutNode)(view, index, volume) : null
  const subject = { type: 'volume', name: volumeName(volume) } as const
  return found && { ...found, subject, cause: printable(found.cause, CAUSE_CHARS_MAX) }
}

/** A rule of its own, since only rules that ignore the time are cached between commits. */
export const recentFailovers: ProblemRule = (view, nowMs, clusterNowMs = nowMs) => {
  const index = new VolumeIndex(view)
  return listHomed(view).flatMap((volume) =>
    [...volume.earlierFailovers, volume.lastFailover].flatMap((failover) =>
      failover &&
      clusterNowMs - clusterMs(failover.time) < FAILOVER_NOTICE_MS &&
      // A rebuild has replaced the data, so the failover's bound on the loss is no longer true.
      millis(failover.time) > (view.get('backupJob', volumeJobId(volumeName(volume)))?.rebuiltMs ?? 0)
        ? failedOver(view, index, volume, failover)
        : [],
    ),
  )
}

function withoutNode(view: ReadView, index: VolumeIndex, volume: Volume): Finding | null {
  if (volume.move || volume.state !== VolumeState.VOLUME_CREATED || !isHomeWorking(index, volume)) return null
  const choice: StandbyChoice = chooseStandby(view, index, volume)
  if (choice.node !== null) return null
  const lost = view.list('node').filter(isLostNode)
  const name = volumeName(volume)
  const conversion = conversionRemedy(view, name, conversionStep(name, volume.homeHostname))
  const giveUp = isProjectData(view, name)
    ? step`or do without a standby: \`shoal protect --no-standby\`, and deploy again`
    : `or remove the label ${STANDBY_LABEL}`
  return {
    kind: 'standby_missing',
    cause: `has no standby: ${choice.reason}`,
    ...(choice.needsConversion
      ? conversion
      : remedy(
          lost.length > 0 ? `bring ${hostnames(lost)} back, or add a node` : 'correct that, or add a node',
          giveUp,
          lost.length === 0 &&
            discarding('the retired copies', step`to free space, run \`shoal volume prune --retired\``),
        )),
    likelyCausedBy: lost.flatMap(({ id }) => nodeFailure(id)),
  }
}

function ofStandby(view: ReadView, index: VolumeIndex, volume: Volume): Finding | null {
  const node = view.get('node', volume.standby!.nodeId)
  // A reboot or an upgrade reports a node that does not return.
  if (node === null || claimHolders(view, 'move', [`node/${node.id}`, `node/${volume.home}`]).length > 0) return null
  const [host, status] = [hostnameOf(node), standbyStatus(view, volume)]
  const behind = { kind: 'standby_behind', causedBy: [...nodeFailure(node.id), ...nodeFailure(volume.home)] } as const
  if (isLostNode(node))
    return { ...behind, cause: `has its standby on ${host}, which is down`, remedy: `bring ${host} back; ${REPLACED}` }
  const wouldRefuse = status?.failoverRefusal && isHomeWorking(index, volume)
  if (status && (status.isBehind || wouldRefuse || (status.error && !status.hasSnapshot))) {
    const limit = secondsText(standbyAgeMaxMs(volume.spec?.annotations?.labels))
    const lag = status.isBehind ? `is more than ${limit} behind` : 'is too far behind for an automatic failover'
    return {
      ...behind,
      cause: `has a standby on ${host} that ${status.hasSnapshot ? lag : 'has no snapshot'}: ${status.error || 'the transfer takes too long'}`,
      ...remedy(
        status.error ? 'correct that' : 'check the write rate, the disks and the network',
        step`\`shoal volume ls --cluster\` shows its age`,
      ),
    }
  }
  const obstacle = volume.move ? null : standbyObstacle(view, index, volume)
  if (obstacle === null) return null
  return {
    kind: 'standby_missing',
    cause: `has a standby on ${host} that could not take over: ${obstacle}`,
    remedy: volume.standby!.failingSince ? `correct that; ${REPLACED}` : 'correct that',
  }
}

function failedOver(view: ReadView, index: VolumeIndex, volume: Volume, failover: VolumeFailover): Problem {
  const [name, sinceMs, host] = [volumeName(volume), millis(failover.time), failover.fromHostname]
  const hasCopy = formerCopies(index, volume).some(({ former }) => former.hostname === host)
  const stack = stackOf(volume.spec)
  const isOfProject = isGroup(volume) && isProjectData(view, name) && name.startsWith(`${stack}_`)
  const staging = `${stack}-failover`
  const lead = `the old copy on ${host} may still have the lost writes, if they were flushed to its disk: while ${host} is up,`
  const recovery = isOfProject
    ? [
        step`${lead} run \`shoal deploy -p ${staging} --copy-of ${stack}\` in the project`,
        step`take the ID of that retired copy from \`shoal volume history ${name}\``,
        step`and open it with \`shoal volume restore --from ID --into ${staging + name.slice(stack.length)} ${name}\``,
      ]
    : [
        step`${lead} read its files with \`shoal volume cp --retired --node ${host} ${isGroup(volume) ? 'VOLUME' : name}:PATH DEST\``,
        isGroup(volume) && `VOLUME is one of ${listOf(memberNames(index.view, volume))}`,
      ]
  return {
    kind: 'volume_failed_over',
    // Each failover has its own alert.
    subject: { type: 'volume', name, id: `${name}/${Math.floor(sinceMs)}` },
    cause: failoverText(failover),
    ...remedy(
      "check the application's data",
      ...(hasCopy ? recovery : []),
      step`then acknowledge it: shoal alert ack ${name}`,
    ),
    sinceMs,
    remedies: [
      problemKey({ kind: 'volume_unavailable', subject: { type: 'volume', name } }),
      ...nodeFailure(index.view.byName('node', host)?.id ?? ''),
    ],
  }
}
