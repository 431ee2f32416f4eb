// Names the variables that a deploy or rollback changes, without their values. Pure.
import type { VariableChange } from '../../common/api/project-plan.js'
import type { ServiceSpec, ServiceStep } from '../../compose/stack/index.js'
import { nameList } from '../polling.js'

/** A changed variable, and the services that have it in their environment. It has none if only the Compose files use it. */
export interface ChangedVariable extends VariableChange {
  readonly Services: string[]
}

const PREPOSITIONS = { added: 'to', changed: 'in', removed: 'from' } as const

/** Returns the variables of a service's containers by their names. Of two with one name, the later one counts. */
const environmentOf = ({ TaskTemplate }: ServiceSpec): Map<string, string> =>
  new Map(((TaskTemplate.ContainerSpec.Env ?? []) as string[]).map((entry) => [entry.split('=')[0]!, entry]))

/** Returns the changes in the environments of existing services, and those of `interpolated` that no environment has. */
export function changedVariables(
  steps: readonly Pick<ServiceStep, 'spec' | 'old'>[],
  interpolated: readonly VariableChange[] = [],
): ChangedVariable[] {
  const found = new Map<string, ChangedVariable>()
  for (const { spec, old } of steps) {
    if (!old) continue
    const [before, after] = [environmentOf(old.Spec), environmentOf(spec)]
    for (const Name of new Set([...before.keys(), ...after.keys()])) {
      if (before.get(Name) === after.get(Name)) continue
      const Change = !before.has(Name) ? 'added' : after.has(Name) ? 'changed' : 'removed'
      found.getOrInsert(`${Change} ${Name}`, { Name, Change, Services: [] }).Services.push(spec.Name)
    }
  }
  const named = new Set(found.values().map(({ Name }) => Name))
  const others = interpolated.flatMap((change) => (named.has(change.Name) ? [] : { ...change, Services: [] }))
  return [...found.values(), ...others].sort((a, b) => Number(a.Name > b.Name) - Number(a.Name < b.Name))
}

/** Returns one line for all variables with the same change: "Variables A, B: changed in shop_web". */
export function variableLines(variables: readonly ChangedVariable[]): string[] {
  const groups = Map.groupBy(variables, ({ Change, Services }) =>
    Services.length > 0 ? `${Change} ${PREPOSITIONS[Change]} ${nameList(Services)}` : Change,
  )
  return [...groups].map(
    ([change, group]) =>
      `Variable${group.length > 1 ? 's' : ''} ${group.map(({ Name }) => Name).join(', ')}: ${change}`,
  )
}
