import type { Project } from '../../../compose/index.js'
import type { Service } from '../../../compose/stack/index.js'
import type { Api } from '../../api.js'
import { usedByLabels, usedIds } from '../../secret/references.js'
import { fetchRevisions } from '../history.js'
import { stackFilter } from '../queries.js'
import type { FileStep, Stored } from '../secrets-configs.js'

/** For daemons without deployments: removes the objects NAME.vN that no service uses, or would use after a rollback. */
export async function removeOutdated(api: Api, p: Project, files: readonly FileStep[]): Promise<void> {
  const own = files.filter(({ kind, key }) => !p[`${kind}s`][key]?.external)
  if (own.length === 0) return
  const services = await api.get<Service[]>('/services')
  // dockerd has no revisions.
  const revisions = await fetchRevisions(api, p.name).catch(() => [])
  const specs = [...services.flatMap((s) => [s.Spec, s.PreviousSpec]), ...revisions.flatMap((r) => r.Services)]
  const needed = new Set(specs.flatMap(usedIds))
  const named = new Set(specs.flatMap(usedByLabels))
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
