// Adds the rehearsal to the plan of a deploy (docs/internals/rehearsals.md). Pure.

import { DeploymentPhase, type DeploymentStep, type DeployRequest, Rehearsal, StepAction } from '#proto'
import type { PlanWarning, WarningCode } from '../../../common/api/project-plan.js'
import { gapText, type UpdateGapKind } from '../../../common/api/update-safety.js'
import { conflict } from '../../../common/index.js'
import { hasRehearseSetting } from '../../../common/rules/rehearse-setting.js'
import type { ReadView } from '../../store/index.js'
import type { MeasuredMemory } from '../../usage/index.js'
import { planData } from '../copies/data-plan.js'
import { copyOf } from '../projects/copy-record.js'
import { phaseOrder } from '../projects/phase-order.js'
import type { ProjectPlan } from '../projects/plan.js'
import { specsWith } from '../projects/removals.js'
import { servicesOf } from '../stacks/steps.js'
import { planCutoverServices } from './cutover-services.js'
import { externalDatabases } from './external-databases.js'
import { needsMonitoring } from './monitor-phase.js'
import { copyRequestOf } from './rehearsal-request.js'
import { restoreObstacle } from './restore-obstacles.js'
import { oneOffWarnings } from './stop-preparation.js'
import type { StackActivity } from './stop-requests.js'
import { chooseUpdateMethod, type UpdateTrigger } from './update-method.js'
import { type SafetyInput, updateSafety } from './update-safety.js'

export interface RehearsalInput {
  readonly view: ReadView
  readonly request: DeployRequest
  readonly steps: readonly DeploymentStep[]
  readonly memory: MeasuredMemory
  readonly activity?: StackActivity | undefined
  readonly trigger: UpdateTrigger
  /** What has made the setting choose this, and why a rolling update follows the copy, if one does. Both follow "since". */
  readonly cause?: string
  readonly rollingCause?: string
}

/** The gaps that are also warnings of the plan. */
const WARNING_CODES: Partial<Record<UpdateGapKind, WarningCode>> = {
  restore: 'restore_unavailable',
  volume: 'volume_not_restored',
}

const revisionOf = (input: RehearsalInput, plan: ProjectPlan): SafetyInput => ({
  ...input,
  stack: input.request.stack,
  id: input.request.id,
  manifest: input.request.project!.manifest,
  observed: plan.observed,
  isPending: plan.json.Conversions.length > 0,
})

/** Returns what prevents a deploy by the cutover alone. */
export function cutoverObstacles(input: RehearsalInput, plan: ProjectPlan): string[] {
  const unready = [...planObstacles(input.view, input.request.stack, plan)]
  if (unready.length > 0) return unready
  const { method, obstacles, copyRequirements } = chooseUpdateMethod(revisionOf(input, plan), input.trigger)
  return method === 'refused' ? (copyRequirements.length > 0 ? copyRequirements : obstacles).map(gapText) : []
}

/** @throws conflict `notRehearsed` if the deploy can have neither a copy nor a cutover alone */
export function withRehearsalPlan(input: RehearsalInput, plan: ProjectPlan): ProjectPlan {
  const { view, request, steps, activity, trigger, cause, rollingCause } = input
  const { stack } = request
  const manifest = request.project!.manifest
  const hasSetting = hasRehearseSetting(manifest)
  const specs = specsWith(view, stack, steps, 'spec')
  const unready = [...planObstacles(view, stack, plan)]
  // Without steps, the command asks only for the plan of its paths, and the present services decide nothing.
  const isAssessed = steps.length > 0 && unready.length === 0
  const revision = revisionOf(input, plan)
  const choice = isAssessed ? chooseUpdateMethod(revision, trigger) : null
  const safety = choice && updateSafety(revision, choice)
  const obstacles = [...unready, ...(choice?.method === 'refused' ? choice.obstacles.map(gapText) : [])]
  if (obstacles.length > 0)
    throw conflict(
      'notRehearsed',
      `not rehearsed: ${[...new Set(obstacles)].join('\nnot rehearsed: ')}\nNothing was changed. ${hasSetting ? 'With --no-rehearse' : `Without ${trigger === '--skip-copy' ? '--skip-copy' : '--rehearse'}`}, the deploy has no copy, and no undo of its data.`,
    )
  const hasChanges = steps.some(({ action }) => action !== StepAction.STEP_KEEP)
  const hasCopy = choice?.method !== 'cutover'
  if (!hasCopy && !hasChanges) return plan
  const ofRolling = rollingCause && 'the deploy was a rolling update'
  const obstacle = hasChanges ? ofRolling || restoreObstacle(view, stack, specs, hasSetting) : ''
  const RestoresData = hasChanges && obstacle === ''
  const cutover = RestoresData && activity ? planCutoverServices(view, { activity, specs, steps, hasSetting }) : null
  const { deferredServices = [], outboundServices = [], keptServices = [], lateServices = [] } = cutover ?? {}
  const rehearsal = {
    hasCopy,
    hasCutover: RestoresData,
    monitors: RestoresData && needsMonitoring(steps, lateServices),
  }
  const Phases = phaseOrder({ ...plan.phaseNeeds, rehearsal })
  const warnings = (hasChanges && !rollingCause ? (safety?.Gaps ?? []) : []).flatMap((gap): PlanWarning[] => {
    const Code = WARNING_CODES[gap.Kind]
    return Code ? [{ Code, Message: gapText(gap) }] : []
  })
  if (cutover) warnings.push(...cutover.warnings, ...oneOffWarnings(view, request, activity!.observedMs))
  const ClosesPorts = RestoresData && hasSetting && specs.some(({ endpoint }) => endpoint?.ports.length)
  if (steps.length > 0 && hasCopy)
    warnings.push(...planData(view, copyRequestOf(view, { ...request, steps }, 'new'), input.memory).warnings)
  return {
    ...plan,
    json: {
      ...plan.json,
      Phases,
      ...(cause && { Method: { Name: hasCopy ? 'rehearsal' : 'cutover', Cause: cause, RollingCause: rollingCause } }),
      Rehearsal: {
        RestoresData,
        ClosesPorts,
        DeferredServices: deferredServices,
        KeptServices: keptServices,
        LateServices: lateServices,
      },
      ...(safety && {
        UpdateSafety: {
          ...safety,
          VerifiedServices: safety.VerifiedServices.filter((name) => !deferredServices.includes(name)),
        },
      }),
      Warnings: [...plan.json.Warnings, ...warnings],
    },
    deployment: {
      ...plan.deployment!,
      isAmendment: false,
      phases: Phases.map((name) => DeploymentPhase.create({ name })),
      rehearsal: Rehearsal.create({
        restoreObstacle: obstacle,
        hasSetting,
        outsideDatabases: [...new Set(externalDatabases(specs).map(({ host }) => host))],
        deferredServices,
        outboundServices,
        keptServices,
        lateServices,
        copyObstacle: choice?.obstacles.map(({ Cause }) => Cause).join(', and ') ?? '',
        copyRequirement: choice?.copyRequirements.map(gapText).join('; ') ?? '',
      }),
    },
  }
}

function* planObstacles(view: ReadView, stack: string, { json, takeover, deployment }: ProjectPlan): Iterable<string> {
  if (takeover || servicesOf(view, stack).length === 0) yield `stack ${stack} is not deployed yet`
  if (copyOf(view, stack)) yield `stack ${stack} is a copy itself`
  for (const { Path } of json.Imports.filter(({ NodeID }) => NodeID !== ''))
    yield `${Path} is not in the project's data yet: deploy its import first, without the new release`
  for (const name of deployment!.conversions.flatMap(({ regrouped }) => regrouped))
    yield `${name} joins or leaves the project's data: deploy that first, without the new release`
}
