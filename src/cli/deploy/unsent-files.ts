// Refuses a deploy that would leave out an edit of the checkout (docs/reference/projects.md, "Settings beside data").
import { join } from 'node:path'
import { isPlaceholder, type PlanJson } from '../../common/api/project-plan.js'
import { listOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { shellWord } from '../../common/shell-word.js'
import { Exit } from '../command.js'
import { nameList } from '../polling.js'
import type { Classification } from './classify-mounts.js'
import { resolveSource } from './local-source.js'
import { keptParts } from './replaced-paths.js'
import { isBelow, isTextFile, shownPart } from './source-parts.js'

/** Checks that the plan sends each text file that has changed only here, unless x-shoal.keep_paths has it. @throws Exit */
export function checkUnsentFiles(classified: Classification, { Paths }: PlanJson): void {
  const { project, sources } = classified
  const kept = keptParts(classified)
  const unsent = sources.flatMap((source) => {
    const { UnsentFiles = [] } = Paths.find(({ Source }) => Source === project.volumes[source.volumeKey]!.name) ?? {}
    return UnsentFiles.map((name) => ({ source, name: source.fileName ? '' : name })).filter(
      ({ name }) =>
        !isPlaceholder(name) &&
        !kept.some((part) => part.source === source && isBelow(name, part.name)) &&
        isTextFile(join(resolveSource(source, project.directory), name)),
    )
  })
  if (unsent.length === 0) return
  const files = unsent.map(shownPart)
  const paths = [...new Set(unsent.map(({ source }) => source.displayPath))]
  const command = (flag: string, values: readonly string[]): string =>
    `"shoal protect ${values.map((value) => `${flag} ${shellWord(value)}`).join(' ')}"`
  throw new Exit(
    1,
    printable(
      `the deploy would not send your changes of ${nameList(files)}, since the cluster has other changes in ${listOf(paths)}: run ${command('--follow', files)} to send them from now on, or ${command('--keep', paths)} to keep the cluster's files`,
    ),
  )
}
