// Gives the texts of all rules the names by which users know their data. Pure.
import type { ReadView } from '../store/index.js'
import type { Problem } from './contract.js'
import { volumeOutage } from './problem-key.js'
import { volumeText, volumeTitle } from './projects.js'

/**
 * Calls a project's data by its path. A service that waits for a volume with a problem of its own only names that volume,
 * since its task's error repeats that problem with all remedies.
 */
export function withVolumeTitles(problems: readonly Problem[], view: ReadView): Problem[] {
  const awaited = new Map<string, string[]>()
  for (const { subject, aliases = [] } of problems)
    for (const alias of subject.type === 'volume' ? aliases : []) awaited.getOrInsert(alias, []).push(subject.name)
  return problems.map((problem) => {
    const { kind, subject, cause } = problem
    const title = subject.type === 'volume' && volumeTitle(view, subject.name)
    if (title) return { ...problem, subject: { ...subject, title } }
    const volumes = kind === 'tasks_missing' ? awaited.get(volumeOutage(subject.name)) : undefined
    const name = volumes?.find((volume) => cause.includes(`volume ${volume} `))
    return name ? { ...problem, cause: `${cause.split(': ')[0]}: ${volumeText(view, name)} is unavailable` } : problem
  })
}
