// Compares two releases of a stack (docs/reference/deploy-methods.md, "The method of a deploy"). Pure.
import {
  type DataRelease,
  type DeploymentStep,
  type ProjectCode,
  type ProjectManifest,
  type ServiceSpec,
  StepAction,
} from '#proto'
import { DEPLOY_METHODS, type DeployMethod } from '../../../common/api/project-plan.js'
import { equal, runsOnce } from '../../objects/index.js'
import {
  codeOf,
  commandOf,
  jobDigest,
  latestRun,
  migrationsDigest,
  mountedFilesOf,
  namesAnyOf,
  presentReleases,
  writesVolume,
} from '../../releases/index.js'
import type { ReadView } from '../../store/index.js'
import { isExpectedToComplete } from './active-services.js'
import { nameOf, serviceNamed, servicesOf } from './steps.js'

/** A change of one service: a deployment's step, or a client's update. */
export type ServiceChange = Pick<DeploymentStep, 'spec' | 'previousSpec'> &
  Partial<Pick<DeploymentStep, 'action' | 'starts' | 'isComplete'>>

/** The release that a stack is about to get. */
export interface NextRelease {
  readonly stack: string
  readonly changes: readonly ServiceChange[]
  /** The deploy's further changes. They are not compared, but decide which services have data. */
  readonly otherChanges?: readonly ServiceChange[]
  /** It describes the team's own code. Without it, all code is a third party's. */
  readonly manifest?: ProjectManifest | null | undefined
  /** As in `CheckoutJson.CodeNotes`. */
  readonly notes?: Readonly<Record<string, string>> | undefined
}

/** What the difference between two releases needs. */
export interface ReleaseChange {
  readonly method: DeployMethod
  /** What has decided that, as text that follows "since". */
  readonly cause: string
  /** Whether any service gets another image, other files or another command, and whether a job needs an undo for that. */
  readonly hasNewCode: boolean
  readonly hasNewJobCode: boolean
}

/** The running release, which the next one is compared with. */
interface Comparison extends NextRelease {
  readonly view: ReadView
  /** The stack's services after the changes. */
  readonly specs: readonly ServiceSpec[]
  /** What has run on each of the stack's volumes. */
  readonly releases: readonly DataRelease[]
}

/** Returns the most careful method that any of the changes needs. Null if they change neither code nor settings of a container. */
export function compareReleases(view: ReadView, next: NextRelease): ReleaseChange | null {
  const { stack, changes, otherChanges = [] } = next
  const isChange = ({ action, spec }: ServiceChange): boolean =>
    action !== StepAction.STEP_KEEP && Boolean(spec?.task?.container)
  const changed = changes.filter(isChange)
  const all = [...servicesOf(view, stack), ...otherChanges.filter(isChange), ...changed].map(({ spec }) => spec!)
  const releases = next.manifest?.code.length ? presentReleases(view, stack) : []
  const comparison = { ...next, view, releases, specs: [...new Map(all.map((spec) => [nameOf(spec), spec])).values()] }
  const results = changed.flatMap((change) => compareService(comparison, change) ?? [])
  const rank = ({ method, hasNewCode }: ReleaseChange): number =>
    2 * DEPLOY_METHODS.indexOf(method) + Number(hasNewCode)
  const [decisive] = results.toSorted((a, b) => rank(b) - rank(a))
  if (!decisive) return null
  return {
    ...decisive,
    hasNewCode: results.some(({ hasNewCode }) => hasNewCode),
    hasNewJobCode: results.some(({ method, hasNewJobCode }) => hasNewJobCode && method !== 'rolling'),
  }
}

/** Whether the changes may migrate the data, so that the restore point from before them is worth keeping for longer. */
export const mayMigrateData = (view: ReadView, next: NextRelease): boolean =>
  (compareReleases(view, next)?.method ?? 'rolling') !== 'rolling'

function compareService(comparison: Comparison, change: ServiceChange): ReleaseChange | null {
  const { view, stack, manifest, notes } = comparison
  const [spec, old, name] = [change.spec!, change.previousSpec, nameOf(change.spec)]
  const isJob = runsOnce(spec) || isExpectedToComplete(view, spec)
  const withCode = (method: DeployMethod, cause: string): ReleaseChange => ({
    method,
    cause,
    hasNewCode: true,
    hasNewJobCode: isJob,
  })
  if (!old?.task?.container) return withCode('rehearsal', `${name} is a new service`)
  const hasNewImage = spec.task!.container!.image !== old.task.container.image
  if (change.isComplete && !hasNewImage) return null
  if (change.starts && !change.isComplete) return withCode('rehearsal', `${name} starts for the first time`)

  const code = codeOf(manifest, spec)
  const isRecognized = migrationsDigest(code) !== ''
  const newImage = `${name} gets another image${!isRecognized && notes?.[name] ? `, and ${notes[name]}` : ''}`
  const hasNewCommand = !equal(commandOf(spec), commandOf(old))
  const newFiles = changedTarget(old, spec)
  if (hasNewImage && !code?.ownsImage) return withCode('rehearsal', newImage)
  if (isRecognized && hasNewCommand) return withCode('rehearsal', `the command of ${name} has changed`)
  if (isRecognized && (hasNewImage || newFiles)) {
    // A service that stays stopped migrates nothing.
    const migration = serviceNamed(view, stack, name)?.halt?.all ? '' : newMigration(comparison, code!)
    const scope =
      code!.ownsImage && code!.imageDigest === '' ? ' in the sources. A build may still add one of a dependency' : ''
    return migration ? withCode('rehearsal', migration) : withCode('rolling', `no migration file has changed${scope}`)
  }
  if (hasNewImage || hasNewCommand || newFiles) {
    // An application with migration files changes its own schema, so a proxy in front of it does not. A job may ask it to.
    const stores = comparison.specs.filter(
      (other) => writesVolume(other) && (isJob || migrationsDigest(codeOf(manifest, other)) === ''),
    )
    // A third party's job may find the database in its files.
    if (!(isJob && !code?.ownsImage) && !writesVolume(spec) && !namesAnyOf(spec, stores, manifest))
      return withCode('rolling', `${name} uses no data of the project`)
    if (hasNewImage) return withCode('rehearsal', newImage)
    return withCode('cutover', newFiles ? `${newFiles} of ${name} has changed` : `the command of ${name} has changed`)
  }
  if (jobDigest(spec) === jobDigest(old)) return null
  const hasNoCode = { hasNewCode: false, hasNewJobCode: false }
  return isJob && !isRecognized
    ? { ...hasNoCode, method: 'cutover', cause: `the job ${name} runs again with other settings` }
    : { ...hasNoCode, method: 'rolling', cause: 'no image, file or command has changed' }
}

/** Returns the target of a mount that gets other files, or "". Data that only becomes a volume, as by an import, does not. */
function changedTarget(old: ServiceSpec, spec: ServiceSpec): string {
  const [before, after] = [mountedFilesOf(old), mountedFilesOf(spec)]
  const isImported = (target: string): boolean =>
    old.task!.container!.mounts.some((mount) => mount.target === target) && !before.has(target)
  return [...after].find(([target, version]) => before.get(target) !== version && !isImported(target))?.[0] ?? ''
}

/** Says which of a service's migrations may not have run on the data; "" if all have. */
function newMigration({ view, stack, notes, releases }: Comparison, code: ProjectCode): string {
  const { service } = code
  const digests = releases.map((release) => latestRun(release, service)?.migrations ?? '')
  if (digests.length === 0 || digests.includes(''))
    return `it is not known yet which migrations of ${service} have run on the data`
  if (digests.every((digest) => digest.startsWith(migrationsDigest(code)))) return ''
  // The command has compared the files with those of the last deploy.
  const last = view.get('projectRecord', stack)?.manifest?.code.find((other) => other.service === service)
  const file = digests.every((digest) => digest === migrationsDigest(last)) && notes?.[service]
  return file
    ? `${file} is new or has changed`
    : `the migration files of ${service} differ from those that have run on the data`
}
