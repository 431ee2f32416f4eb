// Decides what a copy adds to the plan of a deployment (docs/internals/copies.md, "The plan"). Pure.

import { DeploymentPhase, type DeployRequest, ProjectCopyState, ProjectDeployment } from '#proto'
import type { CopyPlan, PlanJson, Removal } from '../../../common/api/project-plan.js'
import { conflict, notFound, rfc3339 } from '../../../common/index.js'
import { printable } from '../../../common/printable.js'
import { hostnameOf } from '../../objects/index.js'
import { requireStack } from '../../stack-policy/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import type { MeasuredMemory } from '../../usage/index.js'
import { findVolume, pointsOf, sampleTask, volumeUses } from '../../volume-model/index.js'
import { refusal } from '../projects/contract.js'
import {
  acceptedCopy,
  copiesData,
  copyOf,
  dataOfStack,
  lostNodeOf,
  lostNodeText,
  recordCopyName,
  updateCopy,
} from '../projects/copy-record.js'
import { phaseOrder } from '../projects/phase-order.js'
import type { ProjectPlan } from '../projects/plan.js'
import { runningDeployment, servicesOf } from '../stacks/steps.js'
import { planData } from './data-plan.js'
import { listReasons, requireData, sealError, sealViolations } from './seal.js'

/** Checks the stack and the user of a deployment that concerns a copy. @throws conflict; notFound; forbidden */
export function checkCopyTarget(view: ReadView, { stack, caller, project }: DeployRequest): void {
  const stored = copyOf(view, stack)
  const source = project?.copy?.source
  if (stored?.state === ProjectCopyState.PROJECT_COPY_REMOVING)
    throw conflict(
      'copyRemoved',
      `the copy ${stack} is being removed: wait for that with \`shoal stack rm --volumes ${stack}\``,
    )
  if (!source) {
    if (stored) requireData(stack, stored)
    if (!project?.copy) return
    if (!stored) throw refusal(`stack ${stack} is no copy: --open and --domain need --copy-of`)
    requireStack(caller, stored.source)
    return
  }
  requireStack(caller, source)
  if (source === stack) throw refusal(`stack ${stack} cannot be a copy of itself: name the copy with -p`)
  if (!exists(view, source))
    throw notFound('stackNotFound', `stack ${printable(source, 80)} not found: see shoal stack ls`)
  if (!stored && (exists(view, stack) || runningDeployment(view, stack)))
    throw refusal(
      `stack ${stack} exists, and is no copy: --copy-of would replace its data. Choose another name with -p`,
    )
}

function exists(view: ReadView, stack: string): boolean {
  const { volumes, copies } = dataOfStack(view, stack)
  return servicesOf(view, stack).length + volumes.length + copies.length > 0
}

/**
 * Says what stands in the way of a request that copies data, each with its remedy. `measured` is that of the last hour.
 *
 * @throws as `checkCopyTarget`; notFound for a restore point that does not exist
 */
export function copyObstacles(view: ReadView, request: DeployRequest, measured: MeasuredMemory = new Map()): string[] {
  checkCopyTarget(view, request)
  const { stack, project } = request
  const copy = { ...acceptedCopy(copyOf(view, stack), project!.copy!), isOpen: project!.copy!.opens }
  const lost = lostNodeOf(view, stack)
  return [
    ...sealViolations(view, request, copy),
    ...(lost ? [`the present copy cannot be removed: ${lostNodeText(hostnameOf(lost))}`] : []),
    ...planData(view, request, measured).obstacles,
  ]
}

/** Checks a deployment of any stack against its seal, if it is or becomes a copy. @throws conflict with all reasons */
export function checkCopy(view: ReadView, request: DeployRequest): void {
  const { stack, project } = request
  checkCopyTarget(view, request)
  const stored = copyOf(view, stack)
  if (!stored || copiesData(request)) return
  const reasons = sealViolations(view, request, project?.copy ? acceptedCopy(stored, project.copy) : stored)
  if (reasons.length > 0) throw sealError(stack, reasons)
}

/** Stores the settings of an accepted deployment. In a dry run, the copy also counts as having its data. */
export function recordCopy(tx: Transaction, request: DeployRequest, { isDryRun = false } = {}): void {
  const { stack, project } = request
  checkCopyTarget(tx, request)
  if (!project?.copy) return
  const copy = acceptedCopy(copyOf(tx, stack), project.copy)
  updateCopy(tx, stack, isDryRun ? { ...copy, state: ProjectCopyState.PROJECT_COPY_READY } : copy)
  recordCopyName(tx, stack, { ...copy, source: project.copy.source || copy.source })
}

/** Turns the plan of a request that copies data into one that replaces the whole stack. @throws conflict with all obstacles */
export function withCopy(
  view: ReadView,
  request: DeployRequest,
  plan: ProjectPlan,
  measured: MeasuredMemory,
): ProjectPlan {
  const { stack, services, project } = request
  const { source, isDataOnly } = project!.copy!
  const Removals = exists(view, stack) ? [replacedData(stack)] : []
  const phaseNeeds = { copies: true }
  const json: PlanJson = { ...plan.json, Restart: null, Conversions: [], Phases: phaseOrder(phaseNeeds), Removals }
  // The command needs the plan of its paths to make the specifications.
  if (services.length === 0) return { json, deployment: null, takeover: null, phaseNeeds }
  const obstacles = copyObstacles(view, request, measured)
  if (obstacles.length > 0) throw refusal(`cannot make ${stack} a sealed copy of ${source}:${listReasons(obstacles)}`)
  const { planned, warnings } = planData(view, request, measured)
  const copied = new Set([planned.destination, ...Object.values(planned.members)])
  const mounted = services.flatMap(({ spec }) => volumeUses(sampleTask({ id: '', spec })).map(({ name }) => name))
  const volume = findVolume(view, planned.volume)
  const point = volume && pointsOf(view, volume).find(({ id }) => id === planned.pointId)
  const Copy: CopyPlan = {
    Source: source,
    Volume: planned.volume,
    Hostname: volume ? hostnameOf(view.get('node', planned.nodeId)!) : '',
    PointCreatedAt: point ? rfc3339(point.createdMs) : '',
    EmptyVolumes: [...new Set(mounted)].filter((name) => !copied.has(name)),
  }
  const deployment = ProjectDeployment.create({
    manifest: isDataOnly ? null : (plan.deployment?.manifest ?? null),
    phases: json.Phases.map((name) => DeploymentPhase.create({ name })),
    copy: planned,
  })
  return { json: { ...json, Copy, Warnings: [...json.Warnings, ...warnings] }, deployment, takeover: null, phaseNeeds }
}

const replacedData = (stack: string): Removal => ({
  ID: `data/${stack}`,
  Kind: 'data',
  IsRequested: true,
  Message: `the services and the present data of the copy ${stack}`,
})
