// Refuses a deploy that would leave out an edit of the checkout (docs/reference/projects.md, "Settings beside data").
import { join } from 'node:path'
import type { PlanJson } from '../../common/api/project-plan.js'
import { listOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { isPlaceholder } from '../../common/rules/project-files.js'
import { parentsOf } from '../../common/rules/source-files.js'
import { shellWord } from '../../common/shell-word.js'
import { Exit } from '../command.js'
import { nameList } from '../polling.js'
import { resolveSource } from './local-source.js'
import type { ScannedMounts } from './mounts.js'
import { keptParts } from './replaced-paths.js'
import { isBelow, isOmitted, isTextFile, type SourcePart, shownPart, typeAt } from './source-parts.js'

const command = (flag: string, values: readonly string[]): string =>
  `"shoal protect ${[...new Set(values)].map((value) => `${flag} ${shellWord(value)}`).join(' ')}"`

/**
 * Checks that the plan sends each added, changed or deleted text file, and each binary file that has changed only here, unless
 * x-shoal.keep_paths has it. @throws Exit
 */
export function checkUnsentFiles({ classified, sources }: ScannedMounts, { Paths }: PlanJson): void {
  const kept = keptParts(classified)
  const unsent: (SourcePart & { readonly followed: string })[] = []
  const unknown: string[] = []
  let hasFileLists = true
  for (const { source, json, hasAllTextFiles } of sources) {
    const { UnsentFiles, LocalOnlyChanges = [] } = Paths.find(({ Source }) => Source === json.Volume) ?? {}
    const isKept = (name: string): boolean =>
      kept.some((part) => part.source.volumeKey === source.volumeKey && isBelow(name, part.name))
    if (!UnsentFiles || isKept('') || json.Followed.some(({ Name }) => Name === '')) continue
    if (!hasAllTextFiles) unknown.push(source.displayPath)
    const root = resolveSource(source, classified.project.directory)
    const localOnly = new Set(LocalOnlyChanges)
    for (const file of UnsentFiles) {
      const name = source.fileName ? '' : file
      const isDeleted = !typeAt(root, name)
      if (
        isPlaceholder(name) ||
        isKept(name) ||
        isOmitted(source, name) ||
        !(isDeleted || localOnly.has(file) || isTextFile(join(root, name)))
      )
        continue
      // A deploy deletes a file only in a followed directory that exists here.
      const followed = isDeleted ? (parentsOf(name).findLast((parent) => typeAt(root, parent)) ?? '') : name
      unsent.push({ source, name, followed: shownPart({ source, name: followed }) })
      hasFileLists &&= json.HasFileList
    }
  }
  if (unsent.length > 0) {
    const paths = [...new Set(unsent.map(({ source }) => source.displayPath))]
    const followed = unsent.map((part) => part.followed)
    const doubt = hasFileLists
      ? ''
      : ". The cluster has no list of the files that were sent, so some of these may be a container's changes: follow only those that you have edited"
    throw new Exit(
      1,
      printable(
        `the deploy would not send your changes of ${nameList(unsent.map(shownPart))}, since the cluster has other changes in ${listOf(paths)}: run ${command('--follow', followed)} to replace the cluster's files with your changes from now on, or ${command('--keep', paths)} to keep the cluster's files${doubt}`,
      ),
    )
  }
  if (unknown.length > 0)
    throw new Exit(
      1,
      printable(
        `the deploy may leave out your changes in ${listOf(unknown)}, which a container has written to, since the files are too many to compare or cannot be read: run ${command('--keep', unknown)} to keep the cluster's files, and add --follow FILE for each one that deploys should send`,
      ),
    )
}
