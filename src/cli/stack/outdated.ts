import type { Project } from '../../compose/index.js'
import type { Service } from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import { usedByLabels, usedIds } from './references.js'
import type { FileStep, Stored } from './secrets-configs.js'
import { stackFilter } from './watch.js'

/** Removes earlier versions of secrets and configs that no service uses, or would use after a rollback. */
export async function removeOutdated(api: Api, p: Project, files: readonly FileStep[]): Promise<void> {
  const own = files.filter(({ kind, key }) => !p[`${kind}s`][key]?.external)
  if (own.length === 0) return
  const services = await api.get<Service[]>('/services')
  const needed = new Set(services.flatMap((s) => [...usedIds(s.Spec), ...usedIds(s.PreviousSpec)]))
  const named = new Set(services.flatMap((s) => [...usedByLabels(s.Spec), ...usedByLabels(s.PreviousSpec)]))
  for (const kind of ['secret', 'config'] as const) {
    const kept = own.filter((f) => f.kind === kind)
    if (kept.length === 0) continue
    const stored = await api.get<Stored[]>(`/${kind}s`, { filters: stackFilter(p.name) })
    const isOutdated = (s: Stored): boolean =>
      !needed.has(s.ID) &&
      !named.has(`${kind} ${s.Spec.Name}`) &&
      kept.some((f) => {
        const base = p[`${kind}s`][f.key]!.name!
        const isVersion = s.Spec.Name === base || /^\.v\d+$/.test(s.Spec.Name.slice(base.length))
        return f.id !== s.ID && s.Spec.Name.startsWith(base) && isVersion
      })
    await Promise.all(stored.filter(isOutdated).map((s) => api.delete(`/${kind}s/${s.ID}`)))
  }
}
