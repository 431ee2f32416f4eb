// What was changed in one engine too late for the other. `switch` and `revert` list it, and do not import it.
import { hash } from 'node:crypto'
import { stringifyJson } from '../../common/exact-json.js'
import type { EngineApi } from './engine-api.js'
import type { Payload, Service } from './objects.js'

type Digests = Readonly<Record<string, string>>

interface Objects {
  readonly services: readonly Service[]
  readonly secrets: readonly Payload[]
  readonly configs: readonly Payload[]
}

/** By kind and name. A new value gives a secret a new ID, so the ID is part of the digest. */
export async function digestsOf(shoal: EngineApi): Promise<Digests> {
  return digestsOfObjects(await readObjects(shoal))
}

/** Leaves out the `node.id` constraints, since the switch adds its own. */
export function digestsOfDocker({ services, secrets, configs }: Objects): Digests {
  const withoutPins = (service: Service): Service => {
    const { Placement, ...task } = service.Spec.TaskTemplate
    const { Constraints, ...placement } = Placement ?? {}
    const own = (Constraints ?? []).filter((constraint) => !constraint.startsWith('node.id'))
    return {
      ...service,
      Spec: { ...service.Spec, TaskTemplate: { ...task, Placement: { ...placement, Constraints: own } } },
    }
  }
  return digestsOfObjects({ services: services.map(withoutPins), secrets, configs })
}

export async function readObjects(api: EngineApi): Promise<Objects> {
  return {
    services: await api.get('/services'),
    secrets: await api.get('/secrets'),
    configs: await api.get('/configs'),
  }
}

function digestsOfObjects(objects: Objects): Digests {
  const digests: Record<string, string> = {}
  for (const kind of ['service', 'secret', 'config'] as const)
    for (const { ID, Spec } of objects[`${kind}s`])
      digests[`${kind} ${Spec.Name}`] = hash('sha256', stringifyJson([ID, Spec]))
  return digests
}

export function changesBetween(before: Digests, after: Digests): string[] {
  return [...new Set([...Object.keys(before), ...Object.keys(after)])]
    .filter((key) => before[key] !== after[key])
    .sort()
    .map((key) => `${key} was ${!(key in before) ? 'created' : key in after ? 'changed' : 'removed'}`)
}
