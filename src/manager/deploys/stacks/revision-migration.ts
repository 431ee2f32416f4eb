// Adds what the revisions of projects from before 0.7.0 lack (docs/formats.md, "Older versions").
import type { StackRevision } from '#proto'
import { stackRevisions } from '../../objects/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { namedVersions } from '../../volume-model/index.js'
import { derivedJobs, tracksJobs } from './completed-jobs.js'
import { storedRevision } from './revision-specs.js'
import { revisionsOf } from './revisions.js'

const lacksJobs = ({ services, completedJobs }: StackRevision): boolean => !completedJobs && tracksJobs(services)

const isOutdated = (revision: StackRevision): boolean =>
  lacksJobs(revision) ||
  Object.keys(namedVersions(revision.services)).some((name) => !(name in revision.sourceVersions))

/** Returns the stacks for which `migrateRevisions` has something to do. */
export const stacksToMigrate = (view: ReadView): string[] => [
  ...new Set(stackRevisions(view).flatMap((revision) => (isOutdated(revision) ? revision.stack : []))),
]

/** Stores the versions of paths and the completed jobs of a stack's revisions. It can be repeated. */
export function migrateRevisions(tx: Transaction, stack: string): void {
  const earlier: StackRevision[] = []
  for (const revision of revisionsOf(tx, stack)) {
    const next = {
      ...revision,
      sourceVersions: { ...namedVersions(revision.services), ...revision.sourceVersions },
      ...(lacksJobs(revision) && { completedJobs: { jobs: [...derivedJobs(tx, revision, earlier)], dataIds: [] } }),
    }
    if (isOutdated(revision)) tx.update('stackRevision', storedRevision(next))
    earlier.push(next)
  }
}
