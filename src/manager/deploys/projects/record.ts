// Reads and writes the record of a project (docs/internals/projects.md, "The record").

import {
  type Mount,
  type Node,
  NodeState,
  type ProjectCopy,
  ProjectCopyState,
  ProjectManifest,
  ProjectPath,
  ProjectRecord,
  type ServiceSpec,
} from '#proto'
import { MIN_AGE_KEY, UPDATES_KEY } from '../../../common/rules/image-updates.js'
import { isOfProject } from '../../../common/rules/listening.js'
import { isSystemPath } from '../../../common/rules/mount-paths.js'
import { DATA_GROUP, PATH_LABEL } from '../../../common/rules/project-labels.js'
import { REHEARSE_KEY } from '../../../common/rules/rehearse-setting.js'
import { KEEP_DATA_KEY } from '../../../common/rules/release-choice.js'
import { labelledVersion } from '../../../common/rules/source-label.js'
import { GROUP_LABEL, isSharedLabel } from '../../../common/rules/volume-group.js'
import { equal, hostnameOf, stackOf } from '../../objects/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { hostPathsOf } from '../../volume-model/index.js'
import { nameOf, runningDeployment, servicesOf } from '../stacks/steps.js'

export { hostPathsOf, writtenHostPathsOf } from '../../volume-model/index.js'

const PIN = /^\s*node\.(?:hostname|id)\s*==\s*(\S+)\s*$/
/** How many absolute paths a record keeps. The oldest are dropped. */
const HOST_PATHS_MAX = 1000

export const mountsOf = (spec: ServiceSpec | null): readonly Mount[] => spec?.task?.container?.mounts ?? []

/** Whether a mount's volume is in the group of the project's data. */
export const isDataMount = ({ volumeLabels }: Mount): boolean => volumeLabels[GROUP_LABEL] === DATA_GROUP

/** Returns the record of a project, always with a manifest, or null for any other stack. */
export function projectRecord(view: ReadView, stack: string): ProjectRecord | null {
  const found = view.get('projectRecord', stack)
  const stored = found && !isObsolete(view, found) ? found : null
  if (stored?.manifest) return stored
  const specs = servicesOf(view, stack).flatMap(({ spec }) => (isOfProject(spec?.task) ? spec! : []))
  if (!stored && specs.length === 0) return null
  return { ...(stored ?? ProjectRecord.create({ id: stack })), manifest: manifestOfSpecs(stack, specs) }
}

/** Whether the project has neither services nor data any more. */
export const isObsolete = (view: ReadView, { id, takeover, hostPaths, copy }: ProjectRecord): boolean =>
  !takeover &&
  !(copy && hasRemains(view, id, copy)) &&
  hostPaths.length === 0 &&
  servicesOf(view, id).length === 0 &&
  !runningDeployment(view, id) &&
  !view.list('volume').some(({ spec }) => stackOf(spec) === id)

/**
 * Whether the record of a copy has to stay. It keeps the copy sealed while that has any object, or the leader is
 * removing some. The leader removes the records of its own copies itself.
 */
const hasRemains = (view: ReadView, stack: string, { state, ownerDeploymentId }: ProjectCopy): boolean =>
  ownerDeploymentId !== '' ||
  state > ProjectCopyState.PROJECT_COPY_READY ||
  (['network', 'secret', 'config'] as const).some((kind) => view.list(kind).some(({ spec }) => stackOf(spec) === stack))

/**
 * Derives a manifest from the services of a project that has none, as during its first deploy. That manifest lists no files.
 */
function manifestOfSpecs(stack: string, specs: readonly ServiceSpec[]): ProjectManifest {
  const mounts = specs.flatMap(mountsOf)
  const paths = mounts.flatMap(({ source, volumeLabels, volumeSubpath }) => {
    const [path, version] = [volumeLabels[PATH_LABEL], labelledVersion(volumeLabels)]
    if (!path || !version) return []
    const fileName = path.endsWith('/') ? '' : volumeSubpath
    return ProjectPath.create({ path: path.replace(/\/$/, ''), kind: 'volume', source, version, fileName })
  })
  const labels = Object.entries(mounts.find(isDataMount)?.volumeLabels ?? {}).filter(([key]) => isSharedLabel(key))
  return ProjectManifest.create({
    settings: labels.length > 0 ? JSON.stringify({ volume_labels: Object.fromEntries(labels) }) : '',
    services: specs.map((spec) => ({
      name: nameOf(spec).slice(stack.length + 1),
      service: nameOf(spec),
      dependsOn: [],
      profiles: [],
      mayStartFirst: false,
    })),
    paths: [...new Map(paths.map((path) => [path.source, path])).values()],
  })
}

/**
 * Returns the manifest after a rollback to a revision with this one. The settings of image updates, rehearsals and rollbacks
 * belong to the project, and stay.
 */
export function restoredManifest(
  view: ReadView,
  stack: string,
  earlier: ProjectManifest | null | undefined,
): ProjectManifest | null {
  if (!earlier) return null
  const present = view.get('projectRecord', stack)?.manifest ?? ProjectManifest.create()
  const [then, now] = [settingsIn(earlier), settingsIn(present)]
  const keys = [UPDATES_KEY, MIN_AGE_KEY, REHEARSE_KEY, KEEP_DATA_KEY]
  if (keys.every((key) => then[key] === now[key])) return earlier
  const settings = JSON.stringify({ ...then, ...Object.fromEntries(keys.map((key) => [key, now[key]])) })
  // A deploy from a checkout without compose.shoal.yaml reads the record's text, which has these settings too.
  return { ...earlier, settings, shoalFile: present.shoalFile, shoalFileText: present.shoalFileText }
}

/** Returns a manifest's x-shoal. */
export function settingsIn({ settings }: ProjectManifest): Record<string, unknown> {
  try {
    return { ...JSON.parse(settings) }
  } catch {
    // The project has no settings, or another client has sent invalid ones.
    return {}
  }
}

/** Changes a record, or creates it. Nothing is stored while a manager would drop it. */
export function updateRecord(tx: Transaction, stack: string, change: Partial<ProjectRecord>): void {
  const stored = tx.get('projectRecord', stack)
  if (!stored) tx.create('projectRecord', ProjectRecord.create({ id: stack, ...change }))
  else if (!equal({ ...stored, ...change }, stored)) tx.update('projectRecord', { ...stored, ...change })
}

/** Returns the host name or ID of the one node that the constraints allow. */
export const pinnedName = (constraints: readonly string[]): string | undefined =>
  constraints.flatMap((text) => PIN.exec(text)?.[1] ?? []).at(-1)

/**
 * Returns the node with this ID or host name. Of several with that name, it prefers one that is up, and then
 * `likelyId`.
 */
export function nodeNamed(view: ReadView, name: string, likelyId?: string): Node | null {
  const named = view
    .list('node')
    .filter((node) => node.id === name || hostnameOf(node).toLowerCase() === name.toLowerCase())
  const up = named.filter(({ status }) => status?.state !== NodeState.NODE_DOWN)
  return up.find(({ id }) => id === likelyId) ?? up[0] ?? named[0] ?? null
}

/** Stores on which node these services of a project have their absolute paths, so that it is known after their removal. */
export function recordHostPaths(tx: Transaction, specs: readonly (ServiceSpec | null)[]): void {
  for (const spec of specs) {
    const [stack, name] = [stackOf(spec), pinnedName(spec?.task?.placement?.constraints ?? [])]
    const paths = isOfProject(spec?.task) ? hostPathsOf(spec).filter((path) => !isSystemPath(path)) : []
    if (stack === '' || name === undefined || paths.length === 0) continue
    const node = nodeNamed(tx, name)
    const recorded = tx.get('projectRecord', stack)?.hostPaths ?? []
    // Only the record has the last host name of a node that was removed.
    const former = recorded.find(({ nodeId }) => nodeId === name)
    const location = {
      kind: 'host',
      nodeId: node?.id ?? former?.nodeId ?? '',
      hostname: node ? hostnameOf(node) : (former?.hostname ?? name),
    }
    const others = recorded.filter(({ path }) => !paths.includes(path))
    const hostPaths = [...others, ...paths.map((path) => ProjectPath.create({ path, ...location }))]
    updateRecord(tx, stack, { hostPaths: hostPaths.slice(-HOST_PATHS_MAX) })
  }
}
