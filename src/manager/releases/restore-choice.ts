// Checks a restore against the release that runs on its volume, and stores what has to follow it
// (docs/reference/project-rollbacks.md, "Data of another release"). Pure.
import {
  type DataRelease,
  ProjectData,
  ReleaseAction,
  type ReleaseChoice,
  ReleaseOutcome,
  RequestedRestore,
  type ServiceSpec,
  type StackRevision,
} from '#proto'
import { conflict, invalid } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { hasSucceeded, ranUntilReplaced, runsOnce, specName, stackRevisions } from '../objects/index.js'
import type { Transaction } from '../objects/store-contract.js'
import { changesRelease } from '../project-policy/index.js'
import type { ReadView } from '../store/index.js'
import { compareWithData } from './data-fit.js'
import { presentRelease, projectData, releasesOfVolume } from './data-releases.js'
import { releaseOfRevision, runningRelease } from './release-jobs.js'

const { RELEASE_ACTION_REFUSE, RELEASE_ACTION_KEEP_DATA, RELEASE_ACTION_RUN_JOBS, RELEASE_ACTION_ROLL_BACK } =
  ReleaseAction

/** A restore or an adoption that is about to replace a volume's data. */
export interface DataReplacement {
  /** Of its move, or of the new copy. */
  readonly id: string
  /** The volume or group that gets the data. */
  readonly volume: string
  /** The release of that data; null if it is not known. */
  readonly release: DataRelease | null
  readonly choice: ReleaseChoice | null
  /** Whether other members of the group keep their data. */
  readonly isPartial?: boolean
  readonly isDryRun?: boolean
}

/**
 * Stores the release of the data that a restore brings, and the user's choice for it.
 *
 * @throws conflict `dataOfOtherRelease` if the data lacks a job and nothing is chosen; conflict `noRevisionOfData`
 */
export function requestRestore(tx: Transaction, replacement: DataReplacement): ReleaseOutcome {
  const { id, volume, choice } = replacement
  const action = choice?.action ?? RELEASE_ACTION_REFUSE
  const isActive = action === RELEASE_ACTION_RUN_JOBS || action === RELEASE_ACTION_ROLL_BACK
  if (!/^[\w-]{0,64}$/.test(choice?.deploymentId ?? '') || tx.get('deployment', choice?.deploymentId ?? ''))
    throw invalid(
      'badDeployment',
      `invalid deployment ID "${printable(choice!.deploymentId, 80)}": use a new, random one`,
    )
  const releases = releasesOfVolume(tx, volume)
  if (!releases && isActive)
    throw invalid('notOfProject', `volume ${volume} is not the data of a project: omit --run-jobs and --with-release`)
  if (!releases) return ReleaseOutcome.create()
  const { stack } = releases
  // The digest of a job includes the names of its stack's volumes.
  const release = replacement.release?.stack === stack ? replacement.release : null
  const running = runningRelease(tx, stack)
  const jobs = running.specs.filter(runsOnce)
  const { lacking, later } = release
    ? compareWithData(release, running)
    : { lacking: action === RELEASE_ACTION_RUN_JOBS ? jobs : [], later: [] }
  const revision = release && !replacement.isPartial ? revisionOfData(tx, release) : null
  if (action === RELEASE_ACTION_ROLL_BACK && replacement.isPartial)
    throw invalid('conflictingOptions', `--with-release needs all data of that release: restore the group ${volume}`)
  if (lacking.length > 0 && action === RELEASE_ACTION_REFUSE) throw refusal(stack, lacking, revision)
  if (action === RELEASE_ACTION_ROLL_BACK && !revision)
    throw conflict(
      'noRevisionOfData',
      `${release ? `the history of ${stack} has no revision of this data` : 'the release of this data is not recorded'}. Nothing was changed; use --run-jobs or --keep-data`,
    )

  const target = action === RELEASE_ACTION_ROLL_BACK ? revision! : null
  const toRun = action === RELEASE_ACTION_RUN_JOBS ? lacking.map(specName) : []
  const restore = RequestedRestore.create({
    ...{ id, volume, release, action, jobs: toRun },
    deploymentId: choice?.deploymentId || `restore-${id}`,
    revision: target?.number ?? 0,
    user: choice?.user ?? '',
  })
  if (!replacement.isDryRun) {
    const record = tx.get('projectRecord', stack)!
    const data = record.data ?? ProjectData.create()
    const restores = [...data.restores.filter((other) => other.volume !== volume), restore]
    tx.update('projectRecord', { ...record, data: { ...data, restores } })
  }

  const isUnresolved = action !== RELEASE_ACTION_KEEP_DATA && !target
  const images = release?.images.filter((image) => !presentRelease(releases).images.includes(image)) ?? []
  const kept = target ? volumesOfOtherRelease(tx, target).filter((name) => name !== volume) : []
  const warnings = [
    !release &&
      jobs.length > 0 &&
      action === RELEASE_ACTION_REFUSE &&
      `cannot tell whether ${listOf(jobs.map(specName))} has run on this data, whose release is not recorded. To run a job: shoal service restart JOB`,
    later.length > 0 && isUnresolved && `a later release's ${listOf(later.map(specName))} has run on this data`,
    images.length > 0 && !target && `this data was written by other images: ${printable(listOf(images), 1000)}`,
    kept.length > 0 &&
      `the data of ${listOf(kept)} is not restored, and is of another release than revision ${target!.number}`,
  ]
  // A client that names no deployment expects one only for jobs or a rollback.
  const deployedStack = choice?.deploymentId || changesRelease(restore) ? stack : ''
  return { warnings: warnings.flatMap((warning) => warning || []), deployedStack }
}

/** Returns the last revision that has worked and whose jobs are the data's, if possible one with the data's images. */
export function revisionOfData(view: ReadView, release: DataRelease): StackRevision | null {
  const matching = stackRevisions(view).filter(
    (revision) =>
      revision.stack === release.stack &&
      (hasSucceeded(revision) || ranUntilReplaced(revision)) &&
      isOfRevision(view, release, revision),
  )
  const hasImages = ({ services }: StackRevision): boolean =>
    release.images.every((image) => services.some(({ task }) => task?.container?.image === image))
  return matching.findLast(hasImages) ?? matching.at(-1) ?? null
}

const isOfRevision = (view: ReadView, release: DataRelease, revision: StackRevision): boolean =>
  Object.values(compareWithData(release, releaseOfRevision(view, revision))).flat().length === 0

const volumesOfOtherRelease = (view: ReadView, revision: StackRevision): string[] =>
  projectData(view, revision.stack).volumes.flatMap((releases) =>
    isOfRevision(view, presentRelease(releases), revision) ? [] : releases.volume,
  )

function refusal(stack: string, lacking: readonly ServiceSpec[], revision: StackRevision | null): Error {
  const choices = [
    revision && `--with-release to roll ${stack} back to revision ${revision.number}, which belongs to the data`,
    '--run-jobs to run what it lacks before the services start',
    '--keep-data to start the services on it as it is',
  ]
  return conflict(
    'dataOfOtherRelease',
    `this data is from before the present version of ${listOf(lacking.map(specName))} has run. Nothing was changed; add ${choices.filter(Boolean).join(', or ')}`,
  )
}
