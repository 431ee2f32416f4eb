// Finds the variables that the last deploy had in its shell, and that this one lacks (docs/reference/project-record.md,
// "Missing files"). Pure.
import { isDeepStrictEqual } from 'node:util'
import type { ProjectRecordJson } from '../../common/api/project.js'
import { listOf } from '../../common/list-of.js'
import type { Project } from '../../compose/index.js'
import type { StackPlan } from '../../compose/stack/index.js'
import { serviceKey } from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import { nameList } from '../polling.js'
import { EXTENSION } from './path-settings.js'

/**
 * Returns each lost variable with the services that use it without a default. `readWith` reads the project again, with a
 * value for those uses of one variable.
 */
export function findLostVariables(
  {
    project,
    checkout,
  }: { readonly project: Project; readonly checkout: { readonly UnsetVariables: readonly string[] } },
  record: ProjectRecordJson | null,
  readWith: (name: string) => Project,
): Map<string, string[]> {
  const all = Object.keys({ ...project.services, ...project.disabled })
  const usersOf = (name: string): string[] => {
    try {
      const other = readWith(name)
      return all.filter((key) => !isDeepStrictEqual(settingsOf(project, key), settingsOf(other, key)))
    } catch {
      // Only the assumed value can have made the files invalid, so they use the variable somewhere.
      return all
    }
  }
  const lost = (record?.Manifest.Variables ?? []).filter(
    ({ Name, IsFromFile }) => !IsFromFile && checkout.UnsetVariables.includes(Name),
  )
  return new Map(lost.map(({ Name }) => [Name, usersOf(Name)]))
}

/** Returns all that defines a service: its own keys, the resources that it uses, and the settings of its data. */
function settingsOf(project: Project, key: string): unknown[] {
  const service = project.services[key] ?? project.disabled[key]
  const { volumes = [], secrets = [], configs = [], networks = {} } = service ?? {}
  return [
    service,
    volumes.map(({ source = '' }) => [project.volumes[source], project.extensions[EXTENSION]]),
    secrets.map(({ source = '' }) => project.secrets[source]),
    configs.map(({ source = '' }) => project.configs[source]),
    Object.keys(networks).map((name) => project.networks[name]),
  ]
}

/** Checks that no lost variable changes a service. @throws Exit */
export function checkLostVariables(
  {
    project,
    lostVariables,
  }: { readonly project: Project; readonly lostVariables: ReadonlyMap<string, readonly string[]> },
  { services }: StackPlan,
): void {
  const changedBy = (name: string): string[] => {
    const keys = lostVariables.get(name)!.map((user) => serviceKey(project, user))
    return services.flatMap((step) => (step.do !== 'keep' && keys.includes(step.service) ? step.spec.Name : []))
  }
  const names = [...lostVariables.keys()].filter((name) => changedBy(name).length > 0)
  if (names.length === 0) return
  const changed = nameList([...new Set(names.flatMap(changedBy))])
  throw new Exit(
    1,
    `the last deploy had ${listOf(names)} in its environment and this one has not, which would change ${changed}: set the same value again, or an empty one with "export ${names.map((name) => `${name}=`).join(' ')}"`,
  )
}
