// Finds what prevents the undo of a stack's revision, and what prevents its copy, each with a remedy that would be accepted. Pure.
import type { DeploymentStep, ProjectManifest, ServiceSpec } from '#proto'
import type { UpdateGap } from '../../../common/api/update-safety.js'
import { labelledSizeBytes, ShoalError, SIZE_LABEL, STACK_LABEL, volumeUsedPercent } from '../../../common/index.js'
import { listOf } from '../../../common/list-of.js'
import { isSystemMount } from '../../../common/rules/mount-paths.js'
import { sealObstacle, writesData } from '../../../common/rules/omitted-services.js'
import { DATA_GROUP } from '../../../common/rules/project-labels.js'
import {
  POINT_USAGE_PERCENT_MAX,
  pointRetentionMs,
  RESTORE_POINTS_LABEL,
} from '../../../common/rules/restore-points.js'
import { isHarmlessHostPath } from '../../../common/rules/sealed-copy.js'
import { GROUP_LABEL } from '../../../common/rules/volume-group.js'
import { shellWord } from '../../../common/shell-word.js'
import { NAME_LENGTH_MAX, runsOnce } from '../../objects/index.js'
import { isProjectData } from '../../problems/projects.js'
import { runsDataStore } from '../../project-policy/project-order.js'
import { namesAnyOf } from '../../releases/index.js'
import type { ReadView } from '../../store/index.js'
import type { MeasuredMemory } from '../../usage/index.js'
import {
  bindDataPaths,
  currentCopy,
  findVolume,
  HOME_LABEL,
  pointObstacle,
  sampleTask,
  VolumeIndex,
  volumeName,
  volumeUses,
  wantsPoints,
} from '../../volume-model/index.js'
import { requireRestorable } from '../../volumes/begin-point-restore.js'
import { copiedService, isTriggered, omittedOf } from '../copies/copied-service.js'
import { copyObstacles } from '../copies/plan.js'
import { mountsOf } from '../projects/record.js'
import { specsWith } from '../projects/removals.js'
import { testServiceOf } from '../projects/test-service.js'
import { nameOf } from '../stacks/steps.js'
import { plannedSpaceObstacle } from './copy-space.js'
import { externalDatabases } from './external-databases.js'
import { copyRequestOf, nameObstacles, rehearsedSpecs } from './rehearsal-request.js'
import { restoredVolumes } from './restore-obstacles.js'

/** A revision of a stack: its services in `view`, with the changes of `steps`. */
export interface AssessedRevision {
  readonly view: ReadView
  readonly stack: string
  readonly steps?: readonly DeploymentStep[]
  /** The id of the deployment with these steps. */
  readonly id?: string
  readonly memory?: MeasuredMemory
  /** It has the project's settings. By default it is that of the last deploy. */
  readonly manifest?: ProjectManifest | null
  /**
   * Whether a deploy has yet to apply the services' volume labels. The labels then count instead of the volumes' state, and the
   * nodes' memory does not count.
   */
  readonly isPending?: boolean
}

/** The remedy for a project's data without restore points. */
export const POINTS_REMEDY = 'run `shoal protect --restore-points 1d`, and deploy that first'

/** Returns a reason why no rehearsal can run. */
export const obstacle = (Cause: string, Remedy = ''): UpdateGap => ({ Kind: 'rehearsal', Cause, Remedy })

const distinct = (gaps: readonly UpdateGap[]): UpdateGap[] => [...new Map(gaps.map((gap) => [gap.Cause, gap])).values()]

/** Returns what prevents an update with and without a copy: mostly data that no restore point would have. */
export function updateObstacles({ view, stack, steps = [], id = '', isPending }: AssessedRevision): UpdateGap[] {
  const specs = specsWith(view, stack, steps, 'spec')
  const found = distinct([
    ...specs.flatMap(hostDataObstacles),
    ...(isPending ? labelObstacles(view, stack, specs) : volumeObstacles(view, stack, specs)),
  ])
  const isStopped = !isPending && rehearsedSpecs(view, { id, stack, steps }, 'new').every(isTriggered)
  return found.length === 0 && isStopped
    ? [obstacle(`all services of ${stack} that a copy could run are stopped`, 'start them')]
    : found
}

/** Returns what prevents only the copy of a revision that has no `updateObstacles`. */
export function rehearsalObstacles(revision: AssessedRevision): UpdateGap[] {
  const { view, stack, steps = [], isPending } = revision
  const specs = specsWith(view, stack, steps, 'spec')
  const found = [
    ...sealObstacles(revision),
    ...testObstacles(revision, specs),
    ...outsideJobObstacles(revision, specs),
    ...(isPending ? plannedCopyObstacles(view, stack, specs) : []),
  ]
  // The plan of the copy would repeat these in other words.
  return distinct(found.length > 0 ? found : obstaclesOfCopy(revision))
}

/** Whether `protect --import` accepts a path that the service mounts. */
const isImportable = (spec: ServiceSpec, path: string): boolean =>
  !isSystemMount(path) &&
  !(spec.mode?.global || spec.mode?.globalJob) &&
  mountsOf(spec).every(({ source, bindPropagation }) => source !== path || /^(r?private)?$/.test(bindPropagation))

const importRemedy = (path: string): string =>
  `bring it in with \`shoal protect --import ${shellWord(path)}\`, and deploy that first`

/** A path in /tmp has no data that an undo would have to restore. */
const hostDataObstacles = (spec: ServiceSpec): UpdateGap[] =>
  bindDataPaths(spec.task)
    .filter((path) => !isSystemMount(path))
    .map((path) =>
      obstacle(
        `${nameOf(spec)} writes to ${path}, which is outside the project's data`,
        isImportable(spec, path) ? importRemedy(path) : 'mount it read-only, or use a named volume',
      ),
    )

/** The services that the copy can neither seal nor leave out. */
function sealObstacles({ view, stack, steps = [], id = '' }: AssessedRevision): UpdateGap[] {
  return rehearsedSpecs(view, { id, stack, steps }, 'new').flatMap((spec) => {
    if (isTriggered(spec)) return []
    const described = copiedService(spec)
    const cause = sealObstacle(described)
    if (!cause) return []
    const need = writesData(described) ? "it writes the project's data" : 'the copy needs it'
    const path = described.hostPaths.find((one) => !isHarmlessHostPath(one))
    return obstacle(
      `service ${nameOf(spec)} ${cause}, and cannot be left out of the copy, since ${need}`,
      path && isImportable(spec, path)
        ? `unless the host itself updates that path, ${importRemedy(path)}`
        : 'if the service works without that, remove it, or move it to a service without data',
    )
  })
}

/** A copy may leave out a sidecar that cannot be sealed, but not the test. */
function testObstacles({ view, stack, manifest }: AssessedRevision, specs: readonly ServiceSpec[]): UpdateGap[] {
  const test = testServiceOf(stack, manifest ?? view.get('projectRecord', stack)?.manifest)
  const cause = omittedOf(specs).get(test)
  return cause
    ? [obstacle(`the test ${test} cannot run on a sealed copy, since it ${cause}`, 'remove that from the service')]
    : []
}

/** A job whose only database is outside fails on the copy. The present revision's does not run there, so the release would be blamed. */
function outsideJobObstacles({ view, stack, manifest }: AssessedRevision, specs: readonly ServiceSpec[]): UpdateGap[] {
  const settings = manifest ?? view.get('projectRecord', stack)?.manifest
  const stores = specs.filter((spec) => runsDataStore({ spec }))
  return externalDatabases(specs)
    .filter(({ spec }) => runsOnce(spec) && !namesAnyOf(spec, stores, settings))
    .map(({ cause }) => obstacle(`${cause}, and that job cannot reach it from a sealed copy`))
}

/** The mounts of the stack's own volumes that have one home. */
const homedUses = (stack: string, specs: readonly ServiceSpec[]): ReturnType<typeof volumeUses> =>
  specs
    .flatMap((spec) => volumeUses(sampleTask({ id: '', spec })))
    .filter(({ labels, group }) => labels[STACK_LABEL] === stack && (group || labels[HOME_LABEL] === 'one'))

/** The obstacles that a copy will have once the stack's volumes have the labels of these services. */
function plannedCopyObstacles(view: ReadView, stack: string, specs: readonly ServiceSpec[]): UpdateGap[] {
  const uses = homedUses(stack, specs)
  const homes = [...new Set(uses.map(({ name, group }) => group || name))]
  if (homes.length > 1)
    return [
      obstacle(
        `no restore point has all of ${listOf(homes)} at one instant`,
        `give the volumes the same ${GROUP_LABEL} and no size of their own`,
      ),
    ]
  const labels = uses.find((use) => labelledSizeBytes(use.labels))?.labels
  const cause = labels && plannedSpaceObstacle(view, { stack, name: homes[0]!, labels })
  return cause ? [obstacle(cause, 'free that space, or add a node')] : []
}

/** The obstacles that the stack's volumes will have once they have the labels of these services. */
function labelObstacles(view: ReadView, stack: string, specs: readonly ServiceSpec[]): UpdateGap[] {
  const index = new VolumeIndex(view)
  return homedUses(stack, specs).flatMap(({ name, group, labels, isWritable }) => {
    const hasPoints = labelledSizeBytes(labels) && pointRetentionMs(labels)
    // A volume keeps its labels while its mounts have none.
    const keepsPoints = !(SIZE_LABEL in labels) && pointObstacle(index, findVolume(view, name)) === null
    if (!isWritable || hasPoints || keepsPoints) return []
    return obstacle(
      `volume ${group || name} has no restore points`,
      labels[GROUP_LABEL] === DATA_GROUP
        ? POINTS_REMEDY
        : `give it the labels ${SIZE_LABEL} and ${RESTORE_POINTS_LABEL}=1d`,
    )
  })
}

function* volumeObstacles(view: ReadView, stack: string, specs: readonly ServiceSpec[]): Iterable<UpdateGap> {
  const index = new VolumeIndex(view)
  const uses = specs.flatMap((spec) => volumeUses(sampleTask({ id: '', spec })))
  for (const volume of restoredVolumes(view, stack, specs)) {
    const [name, size] = [volumeName(volume), currentCopy(index, volume)?.size]
    const [advice, isOfProject] = [pointObstacle(index, volume), isProjectData(view, name)]
    // A cutover takes its own point, so the label may come with this revision.
    const getsPoints = uses.some((use) => (use.group || use.name) === name && pointRetentionMs(use.labels))
    if (advice && !(size && getsPoints))
      yield obstacle(
        `volume ${name} has no restore points`,
        isOfProject && !wantsPoints(volume) ? POINTS_REMEDY : advice,
      )
    else if (size && volumeUsedPercent(size) >= POINT_USAGE_PERCENT_MAX)
      yield obstacle(
        `volume ${name} is too full for a restore point`,
        isOfProject ? 'raise its size with `shoal protect --size SIZE`, and deploy that first' : `raise ${SIZE_LABEL}`,
      )
    try {
      requireRestorable(view, volume)
    } catch (caught) {
      yield obstacle(ShoalError.from(caught).message)
    }
  }
}

function obstaclesOfCopy({ view, stack, steps = [], id = '', memory, isPending }: AssessedRevision): UpdateGap[] {
  const request = copyRequestOf(view, { id, stack, steps }, 'new')
  const longNames = request.services.map(({ spec }) => nameOf(spec)).filter((name) => name.length > NAME_LENGTH_MAX)
  const prefixLength = `${request.stack}_`.length
  if (longNames.length > 0)
    return longNames.map((name) =>
      obstacle(
        `the name of service ${stack}_${name.slice(prefixLength)} would have more than ${NAME_LENGTH_MAX} characters on a copy`,
        `shorten it to ${NAME_LENGTH_MAX - prefixLength} characters in the Compose file`,
      ),
    )
  const texts = [
    ...nameObstacles(view, { stack }, request.stack),
    ...(isPending ? [] : copyObstacles(view, request, memory)),
  ]
  // The user knows the services and volumes by their names in production.
  return texts.map((text) => obstacle(text.replaceAll(`${request.stack}_`, `${stack}_`)))
}
