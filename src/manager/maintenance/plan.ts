// Which nodes an operation includes, in which order, and what prevents it. Pure.

import {
  MaintenanceKind,
  MaintenanceOperation,
  MaintenanceStep,
  type Node,
  OperationState,
  type StartMaintenanceRequest,
  StepPhase,
  type UnfinalizedUpgrade,
} from '#proto'
import { conflict, invalid, type ShoalError } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { UPGRADE_REMEDY } from '../../common/rules/features.js'
import { shellWord } from '../../common/shell-word.js'
import { compareShoalVersions, isShoalVersion, skipsRelease } from '../../common/shoal-version.js'
import { hasAutolock, hostnameOf, isLostNode, isManager, lookUp } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { volumeName } from '../volume-model/index.js'
import type { MaintenancePlan, PlannedSteps } from './contract.js'
import { assignPackages } from './packages.js'
import { bootIdOf, clusterBlockers, nodeText, summary, versionOf } from './readiness.js'
import { type RebootImpact, RebootImpacts } from './reboot-impact.js'
import { whyDegraded } from './verify-step.js'

/** @throws invalid `badVersion`, `badPackages`; notFound `nodeNotFound`; conflict `noUpgrade` */
export function planOperation(view: ReadView, request: StartMaintenanceRequest): MaintenancePlan {
  const { kind, version, noRollback, allowDowntime } = request
  const { steps, blockers } = PLANNERS[kind](view, request)
  const command = commandOf(view, request)
  const operation = MaintenanceOperation.create({ kind, version, noRollback, allowDowntime, steps, command })
  const hasWork = steps.some((step) => step.phase === StepPhase.STEP_PENDING)
  return {
    operation,
    blockers: [
      ...otherOperation(view, operation),
      ...unresolvedFailure(view, operation),
      ...blockers,
      ...(hasWork && runningOperation(view) === null ? clusterBlockers(view, operation) : []),
    ],
  }
}

export function runningOperation(view: ReadView): MaintenanceOperation | null {
  const operation = view.cluster()?.maintenance?.operation
  return operation?.state === OperationState.OPERATION_RUNNING ? operation : null
}

/** @throws conflict `noUpgrade` */
export function requireUnfinalized(view: ReadView, verb: string): UnfinalizedUpgrade {
  const upgrade = view.cluster()?.maintenance?.unfinalized
  if (upgrade) return upgrade
  throw conflict(
    'noUpgrade',
    `there is no upgrade to ${verb}: none has installed a package, or it is already finalized`,
  )
}

/** The node's position in the order. The leader is the last manager, so that leadership moves only once. */
export function rankOf(node: Node, kind: MaintenanceKind): number {
  if (isManager(node)) return node.managerStatus?.leader ? 2 : 1
  // No worker is ever newer than a manager.
  return kind === MaintenanceKind.KIND_ROLLBACK ? 0 : 3
}

const inOrder = (nodes: readonly Node[], kind: MaintenanceKind): Node[] =>
  [...nodes].sort((a, b) => rankOf(a, kind) - rankOf(b, kind) || hostnameOf(a).localeCompare(hostnameOf(b), 'en'))

const stepOf = (node: Node, fields: Partial<MaintenanceStep>): MaintenanceStep =>
  MaintenanceStep.create({ nodeId: node.id, hostname: hostnameOf(node), fromVersion: versionOf(node), ...fields })

const skipped = (node: Node, note: string): MaintenanceStep => stepOf(node, { phase: StepPhase.STEP_SKIPPED, note })

const badVersion = (message: string): ShoalError => invalid('badVersion', message)

function planUpgrade(view: ReadView, request: StartMaintenanceRequest): PlannedSteps {
  const { version, kind, noRollback, packages } = request
  if (!isShoalVersion(version))
    throw badVersion(`invalid version "${printable(version, 64)}": use MAJOR.MINOR.PATCH, such as 0.2.1`)
  const nodes = inOrder(view.list('node'), kind)
  const unfinalized = view.cluster()?.maintenance?.unfinalized
  const blockers: string[] = []
  const newer = nodes.filter((node) => compareShoalVersions(versionOf(node), version) > 0)
  if (newer.length > 0) {
    const names = newer.map((node) => `${hostnameOf(node)} (${versionOf(node)})`)
    const remedy = unfinalized ? 'to go back, run shoal swarm upgrade --rollback' : 'downgrades are not supported'
    blockers.push(`${version} is older than the version of ${summary(names, ', ')}: ${remedy}`)
  } else if (unfinalized && unfinalized.version !== version && unfinalized.finalizeMs > 0)
    blockers.push(`the upgrade to ${unfinalized.version} is not finalized: run shoal swarm upgrade --finalize first`)
  const distant = nodes.filter((node) => versionOf(node) !== '' && skipsRelease(versionOf(node), version))
  if (distant.length > 0) {
    const names = distant.map((node) => `${hostnameOf(node)} (${versionOf(node)})`)
    blockers.push(`${version} cannot work together with the version of ${summary(names, ', ')}: ${UPGRADE_REMEDY}`)
  }
  const steps = nodes
    .filter((node) => !newer.includes(node) && versionOf(node) !== version)
    .map((node) => installStep(view, node, version))
  if (noRollback && unfinalized && steps.length === 0)
    blockers.push(`all nodes run ${version}: to give up the rollback, run shoal swarm upgrade --finalize`)
  return packages.length > 0 ? assignPackages(view, request, { steps, blockers }) : { steps, blockers }
}

function planRollback(view: ReadView, { kind }: StartMaintenanceRequest): PlannedSteps {
  const { previousVersions, version } = requireUnfinalized(view, 'roll back')
  const steps = inOrder(view.list('node'), kind).flatMap((node) => {
    const previous = previousVersions[node.id]
    // It may have the new package without having reported its version.
    if (previous && isLostNode(node)) return [skipped(node, 'it is down')]
    if (previous) return versionOf(node) === previous ? [] : [installStep(view, node, previous)]
    return versionOf(node) === version ? [skipped(node, `it did not get ${version} from this upgrade`)] : []
  })
  return { steps, blockers: [] }
}

function installStep(view: ReadView, node: Node, toVersion: string): MaintenanceStep {
  const unsupported = whyUnsupported(node, 'upgradeUnsupported')
  if (unsupported !== '')
    return stepOf(node, { toVersion, isManual: true, note: `${unsupported}: install ${toVersion} on it by hand` })
  const notes = [
    ...(isManager(node) && isQuorumAtRisk(view) ? ['the swarm has no quorum while its daemon restarts'] : []),
    ...(isLockedAtStart(view, node) ? ['autolock: run shoal swarm unlock on it when its daemon has restarted'] : []),
  ]
  return stepOf(node, { toVersion, note: notes.join('; ') })
}

/** Whether managers are down, and the quorum needs all others. */
function isQuorumAtRisk(view: ReadView): boolean {
  const managers = view.list('node').filter(isManager)
  const down = managers.filter(isLostNode).length
  return down > 0 && (managers.length - down - 1) * 2 <= managers.length
}

function whyUnsupported(node: Node, field: 'upgradeUnsupported' | 'rebootUnsupported'): string {
  const reported = node.description?.maintenance
  return reported ? nodeText(reported[field]) : 'the node has not reported whether it supports this'
}

const isLockedAtStart = (view: ReadView, node: Node): boolean => isManager(node) && hasAutolock(view)

function planReboot(view: ReadView, request: StartMaintenanceRequest): PlannedSteps {
  const named = new Set(request.nodes.map((reference) => lookUp(view, 'node', reference)))
  const rebooted = rebootedBeforePause(view, request)
  const impacts = new RebootImpacts(view)
  const steps = inOrder(named.size > 0 ? [...named] : view.list('node'), request.kind).flatMap((node) => {
    const reported = node.description?.maintenance
    if (rebooted.has(node.id) && !reported?.rebootRequiredMs)
      return [stepOf(node, { phase: StepPhase.STEP_DONE, note: 'rebooted before the pause' })]
    // A node that cannot reboot itself does not know whether it has to.
    if (request.ifRequired && reported?.rebootUnsupported === '' && reported.rebootRequiredMs === 0) return []
    const { isSkipped, note } = assessReboot(view, node, impacts.of(node), request)
    return [isSkipped ? skipped(node, note) : stepOf(node, { note })]
  })
  return { steps, blockers: [] }
}

/** Whether the node is rebooted, and what the operator should know about it. */
export function assessReboot(
  view: ReadView,
  node: Node,
  { downtime, moves }: RebootImpact,
  { allowDowntime }: { readonly allowDowntime: boolean },
): { readonly isSkipped: boolean; readonly note: string } {
  const unsupported = whyUnsupported(node, 'rebootUnsupported')
  if (unsupported !== '') return { isSkipped: true, note: `${unsupported}: drain it and reboot it by hand` }
  if (isLockedAtStart(view, node))
    return { isSkipped: true, note: 'autolock would keep it locked: reboot it by hand, then run shoal swarm unlock' }
  const notes = moves.map((volume) => `moves volume ${volumeName(volume)} to its standby, which restarts its tasks`)
  if (downtime.length === 0) return { isSkipped: false, note: summary(notes) }
  if (allowDowntime) return { isSkipped: false, note: summary([`stops ${downtime.join(', ')}`, ...notes]) }
  return { isSkipped: true, note: `would stop ${summary(downtime, ', ')}: use --allow-downtime to include it` }
}

/** The nodes that a paused reboot does not repeat when it is resumed. */
function rebootedBeforePause(view: ReadView, request: StartMaintenanceRequest): ReadonlySet<string> {
  const operation = view.cluster()?.maintenance?.operation
  if (operation?.kind !== MaintenanceKind.KIND_REBOOT || operation.state !== OperationState.OPERATION_PAUSED)
    return new Set()
  // Another command that names nodes is a new request for them.
  if (request.nodes.length > 0 && commandOf(view, request) !== operation.command) return new Set()
  const hasRebooted = ({ nodeId, bootId, phase }: MaintenanceStep): boolean => {
    const node = view.get('node', nodeId)
    return phase === StepPhase.STEP_DONE || (bootId !== '' && node !== null && bootIdOf(node) !== bootId)
  }
  return new Set(operation.steps.filter(hasRebooted).map((step) => step.nodeId))
}

const PLANNERS: Readonly<Record<MaintenanceKind, (view: ReadView, request: StartMaintenanceRequest) => PlannedSteps>> =
  {
    [MaintenanceKind.KIND_UPGRADE]: planUpgrade,
    [MaintenanceKind.KIND_ROLLBACK]: planRollback,
    [MaintenanceKind.KIND_REBOOT]: planReboot,
  }

function commandOf(view: ReadView, request: StartMaintenanceRequest): string {
  const { kind, version, noRollback, ifRequired, allowDowntime, nodes, packages } = request
  if (kind === MaintenanceKind.KIND_ROLLBACK) return 'shoal swarm upgrade --rollback'
  if (kind === MaintenanceKind.KIND_UPGRADE) {
    const source = packages.map(({ name }) => `--package ${shellWord(name)}`).join(' ') || version
    return `shoal swarm upgrade ${noRollback ? '--no-rollback ' : ''}${source}`
  }
  const flags = `${ifRequired ? ' --if-required' : ''}${allowDowntime ? ' --allow-downtime' : ''}`
  // Several nodes may have one host name.
  const nameOf = (node: Node): string => (view.byName('node', hostnameOf(node)) === node ? hostnameOf(node) : node.id)
  const names = new Set(nodes.map((reference) => nameOf(lookUp(view, 'node', reference))))
  return [`shoal swarm reboot${flags}`, ...[...names].sort()].join(' ')
}

/** A paused operation is replaced only by one of its own group, so that its alert is not lost. */
function otherOperation(view: ReadView, wanted: MaintenanceOperation): string[] {
  const present = view.cluster()?.maintenance?.operation
  if (!present) return []
  const isReboot = present.kind === MaintenanceKind.KIND_REBOOT
  const cancel = cancelCommandOf(present)
  if (present.state === OperationState.OPERATION_RUNNING && present.isCancelRequested)
    return [`"${present.command}" stops after its current node: wait until it has`]
  if (present.state === OperationState.OPERATION_RUNNING && !isSameOperation(present, wanted))
    return [`"${present.command}" is in progress: wait until it ends, or run ${cancel}`]
  if (present.state === OperationState.OPERATION_PAUSED && isReboot !== (wanted.kind === MaintenanceKind.KIND_REBOOT))
    return [`"${present.command}" is paused: run it again, or run ${cancel}`]
  return []
}

/** Whether a request repeats the present operation. Packages are compared by their digests, whatever their paths are. */
function isSameOperation(present: MaintenanceOperation, wanted: MaintenanceOperation): boolean {
  if (present.kind !== MaintenanceKind.KIND_UPGRADE || wanted.kind !== present.kind)
    return present.command === wanted.command
  const digests = new Map(present.steps.map((step) => [step.nodeId, step.packageDigest]))
  return (
    present.version === wanted.version &&
    present.noRollback === wanted.noRollback &&
    wanted.steps.every(({ nodeId, packageDigest }) => !digests.has(nodeId) || digests.get(nodeId) === packageDigest)
  )
}

/** The new plan leaves out a node that has the version or has rebooted, even if that is what has broken its services. */
function unresolvedFailure(view: ReadView, { kind, version }: MaintenanceOperation): string[] {
  const present = view.cluster()?.maintenance?.operation
  if (present?.state !== OperationState.OPERATION_PAUSED || present.kind !== kind || present.version !== version)
    return []
  return present.steps.flatMap((step) => {
    const node = view.get('node', step.nodeId)
    const reason = node && step.phase === StepPhase.STEP_FAILED ? whyDegraded(view, step, node) : null
    return reason ? [`${reason}: correct that, or run ${cancelCommandOf(present)} and begin again`] : []
  })
}

const cancelCommandOf = ({ kind }: MaintenanceOperation): string =>
  `shoal swarm ${kind === MaintenanceKind.KIND_REBOOT ? 'reboot' : 'upgrade'} --cancel`
