// The problem of a project that runs on the data of another release. Pure.
import type { ProjectRecord, ServiceSpec } from '#proto'
import { listOf } from '../../common/list-of.js'
import { hasKeepDataSetting } from '../../common/rules/release-choice.js'
import { remedy } from '../../common/rules/remedy.js'
import { isDeploying, specName, stackRevisions } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { dataRollbackAdvice } from '../problems/data-rollback-advice.js'
import { appliedRestores } from '../project-policy/index.js'
import type { ReadView } from '../store/index.js'
import { compareWithData, isAccepted } from './data-fit.js'
import { presentRelease } from './data-releases.js'
import { revisionBeforeMigration, runningRelease } from './release-jobs.js'
import { revisionOfData } from './restore-choice.js'

/** Projects whose data lacks a job of their release, or on which a later release has run. */
export const mismatchProblems: ProblemRule = (view) =>
  view.list('projectRecord').flatMap((record) => mismatchOf(view, record) ?? failedJobsOf(view, record) ?? [])

/** Returns the problem of a project whose running release does not fit its `data`. */
export function mismatchOf(view: ReadView, { id: stack, data, manifest }: ProjectRecord): Problem | null {
  if (!data || appliedRestores(view, stack).length > 0) return null
  if (view.list('deployment').some((deployment) => deployment.stack === stack && isDeploying(deployment))) return null
  const running = runningRelease(view, stack).specs
  const isOpen = (spec: ServiceSpec): boolean => !isAccepted(data, spec, manifest)
  const revisions = stackRevisions(view).filter((revision) => revision.stack === stack)
  const problem = { kind: 'data_release_mismatch', subject: { type: 'stack', name: stack } } as const
  const names = (specs: readonly ServiceSpec[]): string => listOf(specs.map(specName))
  for (const releases of data.volumes.filter(({ volume }) => volume !== '')) {
    const release = presentRelease(releases)
    const found = compareWithData(release, { specs: running, manifest })
    const lacking = found.lacking.filter(isOpen)
    const later = hasKeepDataSetting(manifest) ? [] : found.later.filter(isOpen)
    if (lacking.length + later.length === 0) continue
    const runs = `runs revision ${revisions.at(-1)?.number} on volume ${releases.volume}`
    const accept = 'or, if the release works on this data, deploy it with --keep-data'
    if (lacking.length > 0) {
      const own = revisionOfData(view, release)
      const origin = own ? `, whose data is of revision ${own.number} and` : ', whose data'
      const cause = `${runs}${origin} lacks the run of ${names(lacking)}`
      return { ...problem, cause, ...remedy('deploy the project again, which runs what the data lacks', accept) }
    }
    const own = revisionBeforeMigration(view, stack, { specs: later, manifest })
    return {
      ...problem,
      cause: `${runs}, on which another release's ${names(later)} has run`,
      ...remedy('deploy a corrected release', accept, dataRollbackAdvice(view, own)),
    }
  }
  return null
}

/** A job that has failed in a rolling update may have done a part of its work, and nothing has restored the data. */
function failedJobsOf(view: ReadView, { id: stack, data }: ProjectRecord): Problem | null {
  if (!data?.failedJobs) return null
  const { services, revision: number } = data.failedJobs
  const before = stackRevisions(view).find((revision) => revision.stack === stack && revision.number === number)
  return {
    kind: 'data_release_mismatch',
    subject: { type: 'stack', name: stack },
    cause: `has data that ${listOf(services)} may have changed before it failed in a deploy`,
    ...remedy('deploy a corrected release, or the last one again', dataRollbackAdvice(view, before)),
  }
}
