// Adds the rehearsal to the plan of a deploy (docs/internals/rehearsals.md). Pure.
import { DeploymentPhase, type DeploymentStep, DeployRequest, Rehearsal, type ServiceSpec, StepAction } from '#proto'
import type { PhaseName, PlanWarning } from '../../common/api/project-plan.js'
import { REHEARSALS } from '../../common/api/rehearsal.js'
import { conflict, ShoalError, SIZE_LABEL, volumeUsedPercent } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { versionNeededFor } from '../../common/rules/features.js'
import { hasRehearseSetting, REHEARSE_SETTING } from '../../common/rules/rehearse-setting.js'
import { POINT_USAGE_PERCENT_MAX } from '../../common/rules/restore-points.js'
import { shellWord } from '../../common/shell-word.js'
import { planData } from '../copies/data-plan.js'
import { copyObstacles } from '../copies/plan.js'
import { hasFeature, hostnameOf, managersSupport } from '../objects/index.js'
import { copyOf } from '../projects/copy-record.js'
import type { ProjectPlan } from '../projects/plan.js'
import { specsWith } from '../projects/removals.js'
import { nameOf, servicesOf } from '../stacks/steps.js'
import type { ReadView } from '../store/index.js'
import type { MeasuredMemory } from '../usage/index.js'
import {
  bindDataPaths,
  currentCopy,
  findVolume,
  pointObstacle,
  VolumeIndex,
  volumeName,
} from '../volume-model/index.js'
import { requireRestorable } from '../volumes/begin-point-restore.js'
import { externalDatabases } from './external-databases.js'
import { copyRequestOf, nameObstacles } from './rehearsal-request.js'
import { restoredVolumes, restoreObstacle, unrestoredVolumes } from './restore-obstacles.js'
import { planTunnels, type StackConnections } from './tunnels.js'

interface RehearsalInput {
  readonly view: ReadView
  readonly request: DeployRequest
  readonly steps: readonly DeploymentStep[]
  readonly memory: MeasuredMemory
  readonly connections?: StackConnections | undefined
}

/** @throws conflict `notRehearsed` if no copy could tell how the deploy will go */
export function withRehearsalPlan(input: RehearsalInput, plan: ProjectPlan): ProjectPlan {
  const { view, request, steps, connections } = input
  const { stack } = request
  const hasSetting = hasRehearseSetting(request.project?.manifest)
  const specs = specsWith(view, stack, steps, 'spec')
  const obstacles = [...planObstacles(view, stack, plan), ...dataObstacles(view, stack, specs)]
  // Without steps, the command asks only for the plan of its paths.
  if (obstacles.length === 0 && steps.length > 0) obstacles.push(...obstaclesOfCopy(input))
  if (obstacles.length > 0)
    throw conflict(
      'notRehearsed',
      `not rehearsed: ${[...new Set(obstacles)].join('\nnot rehearsed: ')}\nNothing was changed. ${hasSetting ? 'With --no-rehearse' : 'Without --rehearse'}, the deploy does not need a copy.`,
    )
  const hasChanges = steps.some(({ action }) => action !== StepAction.STEP_KEEP)
  const obstacle = hasChanges ? restoreObstacle(view, stack, specs, hasSetting) : ''
  const RestoresData = hasChanges && obstacle === ''
  const update: PhaseName[] = RestoresData ? ['stop', 'services', 'check', 'release'] : ['services', 'check']
  const Phases = ['rehearse' as const, ...plan.json.Phases.flatMap((name) => (name === 'services' ? update : name))]
  const warnings: PlanWarning[] = obstacle
    ? [
        {
          Code: 'restore_unavailable',
          Message: `a failure in production rolls back only the services, since ${obstacle}`,
        },
      ]
    : []
  // A volume that does not exist yet has no data to lose.
  const kept = RestoresData ? unrestoredVolumes(view, stack, specs).filter((name) => findVolume(view, name)) : []
  if (kept.length > 0)
    warnings.push({
      Code: 'volume_not_restored',
      Message: `a failure in production does not restore ${listOf(kept)}, which the stack does not own`,
    })
  const tunnels = RestoresData && connections ? planTunnels({ connections, specs, steps, hasSetting }) : null
  const { deferredServices = [], outboundServices = [] } = tunnels ?? {}
  warnings.push(...(tunnels?.warnings ?? []))
  const ClosesPorts = RestoresData && hasSetting && specs.some(({ endpoint }) => endpoint?.ports.length)
  if (steps.length > 0)
    warnings.push(...planData(view, copyRequestOf(view, { ...request, steps }, 'new'), input.memory).warnings)
  return {
    ...plan,
    json: {
      ...plan.json,
      Phases,
      Rehearsal: { RestoresData, ClosesPorts, DeferredServices: deferredServices },
      Warnings: [...plan.json.Warnings, ...warnings],
    },
    deployment: {
      ...plan.deployment!,
      isAmendment: false,
      phases: Phases.map((name) => DeploymentPhase.create({ name })),
      rehearsal: Rehearsal.create({
        restoreObstacle: obstacle,
        ...(managersSupport(view, REHEARSE_SETTING) && { hasSetting, deferredServices, outboundServices }),
      }),
    },
  }
}

/** Whether a rehearsed deploy of the stack's present services would be accepted, as far as their reservations tell. */
export function canRehearse(view: ReadView, stack: string): boolean {
  const specs = servicesOf(view, stack).map(({ spec }) => spec!)
  const input = { view, request: DeployRequest.create({ stack }), steps: [], memory: new Map() }
  const hasOlderNode = view.list('node').some((node) => node.description && !hasFeature(node, REHEARSALS))
  return !hasOlderNode && [...dataObstacles(view, stack, specs)].length === 0 && obstaclesOfCopy(input).length === 0
}

function obstaclesOfCopy({ view, request: { id, stack }, steps, memory }: RehearsalInput): string[] {
  const request = copyRequestOf(view, { id, stack, steps }, 'new')
  if (request.services.length === 0) return [`all services of ${stack} are stopped`]
  const obstacles = [...nameObstacles(view, { stack }, request.stack), ...copyObstacles(view, request, memory)]
  // The user knows the services and volumes by their names in production.
  return obstacles.map((text) => text.replaceAll(`${request.stack}_`, `${stack}_`))
}

function* planObstacles(view: ReadView, stack: string, { json, takeover }: ProjectPlan): Iterable<string> {
  if (takeover || servicesOf(view, stack).length === 0) yield `stack ${stack} is not deployed yet`
  if (copyOf(view, stack)) yield `stack ${stack} is a copy itself`
  for (const { Path } of json.Imports.filter(({ NodeID }) => NodeID !== ''))
    yield `${Path} is not in the project's data yet: deploy its import first, without the new release`
  for (const { Name } of json.Conversions)
    yield `${Name} has no restore points before its conversion: deploy that first, without the new release`
  const older = view.list('node').find((node) => node.description && !hasFeature(node, REHEARSALS))
  if (older) yield `node ${hostnameOf(older)} has an older Shoal: upgrade it to ${versionNeededFor(REHEARSALS)}`
}

function* dataObstacles(view: ReadView, stack: string, specs: readonly ServiceSpec[]): Iterable<string> {
  for (const cause of externalDatabases(specs)) yield `${cause}, so it can be neither copied nor restored`
  for (const spec of specs)
    for (const path of bindDataPaths(spec.task))
      yield `${nameOf(spec)} writes to ${path}, which is outside the project's data: bring it in with \`shoal protect --import ${shellWord(path)}\`, and deploy`
  const index = new VolumeIndex(view)
  for (const volume of restoredVolumes(view, stack, specs)) {
    const [name, size] = [volumeName(volume), currentCopy(index, volume)?.size]
    const obstacle = pointObstacle(index, volume)
    if (obstacle)
      yield `volume ${name} has no restore points: ${obstacle}. For a project's data, \`shoal protect --size SIZE\` does that`
    else if (size && volumeUsedPercent(size) >= POINT_USAGE_PERCENT_MAX)
      yield `volume ${name} is too full for a restore point: raise ${SIZE_LABEL}`
    try {
      requireRestorable(view, volume)
    } catch (caught) {
      yield ShoalError.from(caught).message
    }
  }
}
