// What was changed in Shoal after the switch. A revert lists it, and does not carry it back.
import { createHash } from 'node:crypto'
import type { EngineApi } from './engine-api.js'
import type { Versioned } from './objects.js'

type Digests = Readonly<Record<string, string>>

/** By kind and name. A new value gives a secret a new ID, so the ID is part of the digest. */
export async function digestsOf(shoal: EngineApi): Promise<Digests> {
  const digests: Record<string, string> = {}
  for (const kind of ['service', 'secret', 'config'])
    for (const { ID, Spec } of await shoal.get<Versioned<{ Name: string }>[]>(`/${kind}s`))
      digests[`${kind} ${Spec.Name}`] = createHash('sha256')
        .update(JSON.stringify([ID, Spec]))
        .digest('hex')
  return digests
}

export function changesBetween(before: Digests, after: Digests): string[] {
  return [...new Set([...Object.keys(before), ...Object.keys(after)])]
    .filter((key) => before[key] !== after[key])
    .sort()
    .map((key) => `${key} was ${!(key in before) ? 'created' : key in after ? 'changed' : 'removed'}`)
}
