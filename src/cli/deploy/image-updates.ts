// What x-shoal.updates means for a deploy, and the plan's lines about images that change (docs/reference/updates.md). Pure.
import { ShoalError } from '../../common/errors.js'
import { shortDigest, type UpdateSettings, updateSettings } from '../../common/rules/image-updates.js'
import type { Project } from '../../compose/index.js'
import { STACK, type StackPlan } from '../../compose/stack/index.js'
import { Exit } from '../command.js'
import { nameList } from '../polling.js'
import { EXTENSION } from './path-settings.js'

/** Null if deploys follow the tags. @throws Exit with the line of a mistake */
export function projectUpdates(project: Project): UpdateSettings | null {
  try {
    return updateSettings(project.extensions[EXTENSION])
  } catch (caught) {
    const { message, fields } = ShoalError.from(caught)
    throw new Exit(1, project.withLocation([EXTENSION, String(fields.key)], message))
  }
}

/** A line for each tag that gives services another image than they have. `built` are the names that the deploy builds. */
export function changedImageLines({ services }: StackPlan, built: ReadonlyMap<string, string>): string[] {
  const users = new Map<string, string[]>()
  for (const { spec, old } of services) {
    const [name, digest] = spec.TaskTemplate.ContainerSpec.Image.split('@')
    const [oldName, oldDigest] = old?.Spec.TaskTemplate.ContainerSpec.Image.split('@') ?? []
    if (name !== oldName || !digest || !oldDigest || digest === oldDigest) continue
    if (built.has(spec.Labels[STACK.image] ?? '')) continue
    const line = `Image ${name}: changes from ${shortDigest(oldDigest)} to ${shortDigest(digest)}`
    users.getOrInsert(line, []).push(spec.Name)
  }
  return [...users].map(([line, names]) => `${line} in ${nameList(names)}`)
}
